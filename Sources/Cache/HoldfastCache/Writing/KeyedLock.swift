// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// A lock for each key.
///
/// Waiters get it in the order of their calls.
final class KeyedLock<Key: Hashable & Sendable>: Sendable {
    /// The holder of each locked key, and then its waiters.
    private let queues = Mutex<[Key: [Wakeup]]>([:])

    /// Runs a closure under the locks of different keys, whose queues it joins at once.
    ///
    /// - Throws: The error of the closure, or `CancellationError` during the wait; the closure has not run then.
    func withLock<Result>(for keys: [Key], _ work: () async throws -> Result) async throws -> Result {
        let turn = Wakeup()
        self.queues.withLock { queues in for key in keys { queues[key, default: []].append(turn) } }
        defer { self.leave(keys, as: turn) }
        while self.queues.withLock({ queues in keys.contains { queues[$0]?.first !== turn } }) {
            if await turn.wait().contains(.cancelled) { throw CancellationError() }
        }
        return try await work()
    }

    private func leave(_ keys: [Key], as turn: Wakeup) {
        let next = self.queues.withLock { queues in
            keys.compactMap { key in
                if let index = queues[key]?.firstIndex(where: { $0 === turn }) { queues[key]?.remove(at: index) }
                if queues[key]?.isEmpty == true { queues[key] = nil }
                return queues[key]?.first
            }
        }
        for waiter in next { waiter.wake(.admitted) }
    }
}
