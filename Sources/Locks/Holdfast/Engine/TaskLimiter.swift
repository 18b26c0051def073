// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Lets a limited number of tasks work at a time, in the order of their arrival.
package final class TaskLimiter: Sendable {
    private struct State {
        var free: Int
        var urgent = WaiterQueue<Wakeup>()
        var others = WaiterQueue<Wakeup>()
    }

    private let state: Mutex<State>

    /// Creates a limiter with a number of slots.
    package init(capacity: Int) { self.state = Mutex(State(free: capacity)) }

    /// Waits for a slot, and runs work in it; urgent work goes before all other that waits.
    ///
    /// - Throws: The error of the work, or `CancellationError`.
    package func run<Result>(isUrgent: Bool = false, _ work: () async throws -> Result) async throws -> Result {
        let admission = Wakeup()
        let ticket = self.state.withLock { state -> WaiterQueue<Wakeup>.Ticket? in
            guard state.free > 0 else {
                return isUrgent ? state.urgent.append(admission) : state.others.append(admission)
            }
            state.free -= 1
            return nil
        }
        if let ticket, await admission.wait() == .cancelled {
            let left = self.state.withLock { isUrgent ? $0.urgent.remove(ticket) : $0.others.remove(ticket) }
            if left != nil { throw CancellationError() }
        }
        defer { self.passOn() }
        return try await work()
    }

    private func passOn() {
        let next = self.state.withLock { state in
            let next = state.urgent.popFirst() ?? state.others.popFirst()
            if next == nil { state.free += 1 }
            return next
        }
        next?.wake(.admitted)
    }
}
