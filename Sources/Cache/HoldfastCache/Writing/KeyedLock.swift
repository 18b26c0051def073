// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Synchronization

/// A lock for each key.
///
/// Waiters get it in the order of their calls.
final class KeyedLock<Key: Hashable & Sendable>: Sendable {
    /// The holder of each locked key, and then its waiters.
    private let queues = Mutex<[Key: WaiterQueue]>([:])

    /// Runs a closure under the locks of different keys, whose queues it joins at once.
    ///
    /// - Throws: The error of the closure, or `CancellationError` during the wait; the closure has not run then.
    func withLock<Result>(for keys: [Key], _ work: () async throws -> Result) async throws -> Result {
        let turn = Wakeup()
        let tickets = self.queues.withLock { queues in keys.map { queues[$0, default: WaiterQueue()].append(turn) } }
        defer { self.leave(keys, with: tickets) }
        while self.queues.withLock({ queues in keys.contains { queues[$0]?.first !== turn } }) {
            if await turn.wait().contains(.cancelled) { throw CancellationError() }
        }
        return try await work()
    }

    private func leave(_ keys: [Key], with tickets: [WaiterQueue.Ticket]) {
        let next = self.queues.withLock { queues in
            zip(keys, tickets).compactMap { key, ticket in
                queues[key]?.remove(ticket)
                if queues[key]?.isEmpty == true { queues[key] = nil }
                return queues[key]?.first
            }
        }
        for waiter in next { waiter.wake(.admitted) }
    }
}
