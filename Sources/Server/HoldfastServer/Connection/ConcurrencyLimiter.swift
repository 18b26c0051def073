// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Limits the number of calls that take long.
///
/// One client can have half of the slots, so that others can still make calls.
final class ConcurrencyLimiter: Sendable {
    private struct State {
        var taken = 0
        var byClient: [String: Int] = [:]
    }

    /// The slot of one call, which is free again when it is released or deallocated.
    final class Slot: Sendable {
        private let limiter: ConcurrencyLimiter
        private let client: String
        private let isReleased = Atomic(false)

        fileprivate init(of limiter: ConcurrencyLimiter, client: String) {
            self.limiter = limiter
            self.client = client
        }

        deinit { self.release() }

        /// Frees the slot.
        func release() {
            guard !self.isReleased.exchange(true, ordering: .relaxed) else { return }
            self.limiter.state.withLock { state in
                state.taken -= 1
                let left = (state.byClient[self.client] ?? 1) - 1
                state.byClient[self.client] = left == 0 ? nil : left
            }
        }
    }

    private let capacity: Int
    private let state = Mutex(State())

    init(capacity: Int) { self.capacity = capacity }

    /// Takes a slot.
    ///
    /// - Parameter client: The name of the client.
    /// - Returns: The slot.
    /// - Throws: ``Problem`` with status 429 if the client has half of the slots, or with 503 if none is free.
    func take(for client: String) throws(Problem) -> Slot {
        let (taken, own) = self.state.withLock { state in
            let counts = (state.taken, state.byClient[client] ?? 0)
            if counts.0 < self.capacity, counts.1 < (self.capacity + 1) / 2 {
                state.taken += 1
                state.byClient[client] = counts.1 + 1
                return (-1, 0)
            }
            return counts
        }
        if taken < 0 { return Slot(of: self, client: client) }
        throw taken >= self.capacity
            ? Problem(503, code: "limitReached", detail: "\(taken) calls of this kind are open; try again later")
            : Problem(429, code: "limitReached", detail: "\(own) calls of this client are open; end some of them first")
    }
}
