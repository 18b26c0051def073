// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
import Synchronization

/// Forwards signals to a command that is about to start, and keeps those that arrive before it has started.
final class SignalTarget: Sendable {
    private enum State {
        case waiting([Int32])
        case started(GuardedChild)
    }

    private let state = Mutex(State.waiting([]))

    init() {}

    /// Forwards a signal, or keeps it until the command has started.
    func signal(_ number: Int32) {
        let child = self.state.withLock { state -> GuardedChild? in
            switch state {
            case .waiting(let kept):
                state = .waiting(kept + [number])
                return nil
            case .started(let child): return child
            }
        }
        child?.pass(number)
    }

    /// Sends the kept signals to the command, which has started.
    func start(_ child: GuardedChild) {
        let kept = self.state.withLock { state -> [Int32] in
            defer { state = .started(child) }
            if case .waiting(let kept) = state { return kept }
            return []
        }
        for number in kept { child.pass(number) }
    }
}
