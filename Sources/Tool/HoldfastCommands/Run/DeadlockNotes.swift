// SPDX-License-Identifier: Apache-2.0

package import Holdfast
import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// Reports deadlocks on stderr, for `--deadlocks report`.
package struct DeadlockNotes: LockObserver {
    /// Creates an observer.
    package init() {}

    /// Prints a message for a deadlock.
    package func observe(_ event: LockEvent) {
        if case .deadlock(let deadlock) = event {
            Output.note("deadlock, still waiting: \(TerminalText.escaped(deadlock.description)) (see `holdfast graph`)")
        }
    }
}
