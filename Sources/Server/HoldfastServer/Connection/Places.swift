// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Places for calls that take long, so that their number is limited.
///
/// One client can have half of them, so that there is always room for others.
final class Places: Sendable {
    private struct State {
        var taken = 0
        var byClient: [String: Int] = [:]
    }

    /// A place, which is free again when it is released or forgotten.
    final class Place: Sendable {
        private let places: Places
        private let client: String
        private let isReleased = Atomic(false)

        fileprivate init(in places: Places, client: String) {
            self.places = places
            self.client = client
        }

        deinit { self.release() }

        /// Gives the place back.
        func release() {
            guard !self.isReleased.exchange(true, ordering: .relaxed) else { return }
            self.places.state.withLock { state in
                state.taken -= 1
                let left = (state.byClient[self.client] ?? 1) - 1
                state.byClient[self.client] = left == 0 ? nil : left
            }
        }
    }

    private let capacity: Int
    private let state = Mutex(State())

    init(capacity: Int) { self.capacity = capacity }

    /// Takes a place.
    ///
    /// - Parameter client: The name of the client.
    /// - Returns: The place.
    /// - Throws: ``Problem`` with status 429 if the client has half of the places, or with 503 if there is none.
    func take(for client: String) throws(Problem) -> Place {
        let (taken, own) = self.state.withLock { state in
            let counts = (state.taken, state.byClient[client] ?? 0)
            if counts.0 < self.capacity, counts.1 < (self.capacity + 1) / 2 {
                state.taken += 1
                state.byClient[client] = counts.1 + 1
                return (-1, 0)
            }
            return counts
        }
        if taken < 0 { return Place(in: self, client: client) }
        throw taken >= self.capacity
            ? Problem(503, code: "limitReached", detail: "\(taken) calls of this kind are open; try again later")
            : Problem(429, code: "limitReached", detail: "\(own) calls of this client are open; end some of them first")
    }
}
