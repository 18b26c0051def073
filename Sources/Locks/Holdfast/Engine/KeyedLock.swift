// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

/// A lock for each key, for the tasks of one process.
///
/// Waiters get it in the order of their calls.
package final class KeyedLock<Key: Hashable & Sendable>: Sendable {
    /// The positions of a task in the queues of its keys.
    package struct Request: Sendable {
        fileprivate let keys: [Key]
        fileprivate let tickets: [WaiterQueue<Wakeup>.Ticket]
        fileprivate let event: Wakeup
        /// Whether all keys were free.
        fileprivate let isImmediate: Bool
    }

    /// The holder of each locked key, and then its waiters.
    private let queues = Mutex<[Key: WaiterQueue<Wakeup>]>([:])

    /// Creates a lock whose keys are all free.
    package init() {}

    package func isLocked(_ key: Key) -> Bool { self.queues.withLock { $0[key] != nil } }

    /// Runs a closure under the locks of different keys.
    ///
    /// - Throws: The error of the closure, or `CancellationError` during the wait; the closure has not run then.
    package func withLock<Result>(for keys: [Key], _ work: () async throws -> Result) async throws -> Result {
        let request = self.request(keys)
        defer { self.release(request) }
        try await self.wait(for: request)
        return try await work()
    }

    /// Joins the queues of different keys at once; call ``release(_:)`` afterwards, whether or not the wait succeeds.
    package func request(_ keys: [Key]) -> Request {
        let event = Wakeup()
        return self.queues.withLock { queues in
            let lockedKeys = queues.count
            let tickets = keys.map { queues[$0, default: WaiterQueue()].append(event) }
            return Request(
                keys: keys,
                tickets: tickets,
                event: event,
                isImmediate: queues.count == lockedKeys + keys.count
            )
        }
    }

    /// Waits until a request has its locks, or until a time, and returns whether it has them.
    ///
    /// - Throws: `CancellationError`.
    @discardableResult
    package func wait(
        for request: Request,
        until deadline: ContinuousClock.Instant? = nil,
        on clock: any LeaseClock = ContinuousClock()
    ) async throws -> Bool {
        var reasons: Wakeup.Reasons = []
        while !request.isImmediate, !self.isHeld(by: request) {
            guard !reasons.contains(.timer) else { return false }
            reasons =
                if let deadline { await request.event.wait(until: deadline, on: clock) } else {
                    await request.event.wait()
                }
            if reasons.contains(.cancelled) { throw CancellationError() }
        }
        return true
    }

    private func isHeld(by request: Request) -> Bool {
        self.queues.withLock { queues in request.keys.allSatisfy { queues[$0]?.first === request.event } }
    }

    /// Frees the locks of a request, or leaves their queues.
    package func release(_ request: Request) {
        let next = self.queues.withLock { queues in
            zip(request.keys, request.tickets).compactMap { key, ticket -> Wakeup? in
                guard var queue = queues.removeValue(forKey: key) else { return nil }
                let wasHeld = queue.first === request.event
                queue.remove(ticket)
                if !queue.isEmpty { queues[key] = queue }
                return wasHeld ? queue.first : nil
            }
        }
        for waiter in next { waiter.wake(.admitted) }
    }
}
