// SPDX-License-Identifier: Apache-2.0

import DequeModule
import HoldfastCore
import Synchronization

/// The tasks of a process that wait for something with a name, in order of arrival.
///
/// The first task of a queue acts, and the others wait until it leaves.
final class WaiterQueues: Sendable {
    /// The entry of a task in a queue.
    struct Ticket: Sendable {
        fileprivate let event = Wakeup()

        /// Waits until the task is the first of its queue.
        ///
        /// - Parameters:
        ///   - deadline: When to stop waiting, or `nil` for no limit.
        ///   - clock: The clock of the deadline.
        /// - Returns: Whether the task is the first now.
        /// - Throws: `CancellationError`.
        func waitUntilFirst(until deadline: ContinuousClock.Instant?, on clock: any LeaseClock) async throws -> Bool {
            guard let deadline else { return try Self.isFirst(await self.event.wait()) }
            return try Self.isFirst(await self.event.wait(until: deadline, on: clock))
        }

        private static func isFirst(_ reasons: Wakeup.Reasons) throws -> Bool {
            if reasons.contains(.cancelled) { throw CancellationError() }
            return reasons.contains(.admitted)
        }
    }

    private let queues = Mutex<[Resource: Deque<Ticket>]>([:])

    /// Returns whether any task waits.
    func exists(for name: Resource) -> Bool { self.queues.withLock { $0[name] != nil } }

    /// Adds a task to the end of a queue.
    ///
    /// - Parameter name: The name.
    /// - Returns: Its ticket, which must be passed to ``leave(_:ticket:)``.
    func enter(_ name: Resource) -> Ticket {
        let ticket = Ticket()
        self.queues.withLock { queues in
            if queues[name] == nil { ticket.event.wake(.admitted) }
            queues[name, default: []].append(ticket)
        }
        return ticket
    }

    /// Removes a task from a line.
    ///
    /// If it was the first, the next task is resumed.
    ///
    /// - Parameters:
    ///   - name: The name.
    ///   - ticket: The ticket of the task.
    func leave(_ name: Resource, ticket: Ticket) {
        let next = self.queues.withLock { queues -> Ticket? in
            guard var queue = queues.removeValue(forKey: name) else { return nil }
            let index = queue.firstIndex { $0.event === ticket.event }
            if let index { queue.remove(at: index) }
            if !queue.isEmpty { queues[name] = queue }
            return index == 0 ? queue.first : nil
        }
        next?.event.wake(.admitted)
    }
}
