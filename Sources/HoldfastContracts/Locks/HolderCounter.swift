// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Counts how many tasks are in a critical section at the same time.
final class HolderCounter: Sendable {
    private let state = Mutex((inside: 0, total: 0))

    /// The number of tasks that have entered so far.
    var total: Int { self.state.withLock { $0.total } }

    /// Enters the section and returns the number of tasks inside.
    func enter() -> Int {
        self.state.withLock { state in
            state.inside += 1
            state.total += 1
            return state.inside
        }
    }

    func leave() { self.state.withLock { $0.inside -= 1 } }
}
