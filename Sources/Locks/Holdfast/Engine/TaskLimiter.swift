// SPDX-License-Identifier: Apache-2.0

import DequeModule
import Synchronization

/// Lets a limited number of tasks work at a time, in the order of their arrival.
package final class TaskLimiter: Sendable {
    private let state: Mutex<(free: Int, waiting: Deque<Wakeup>)>

    /// Creates a limiter with a number of slots.
    package init(capacity: Int) { self.state = Mutex((capacity, [])) }

    /// Waits for a slot, and runs work in it.
    ///
    /// - Throws: The error of the work, or `CancellationError`.
    package func run<Result>(_ work: () async throws -> Result) async throws -> Result {
        let admission = Wakeup()
        let mustWait = self.state.withLock { state in
            if state.free > 0 { state.free -= 1 } else { state.waiting.append(admission) }
            return !state.waiting.isEmpty
        }
        if mustWait, await admission.wait() == .cancelled, self.withdraw(admission) { throw CancellationError() }
        defer { self.passOn() }
        return try await work()
    }

    /// - Returns: Whether the task was still waiting.
    private func withdraw(_ admission: Wakeup) -> Bool {
        self.state.withLock { state in
            guard let index = state.waiting.firstIndex(where: { $0 === admission }) else { return false }
            state.waiting.remove(at: index)
            return true
        }
    }

    private func passOn() {
        let next = self.state.withLock { state in
            if state.waiting.isEmpty { state.free += 1 }
            return state.waiting.popFirst()
        }
        next?.wake(.admitted)
    }
}
