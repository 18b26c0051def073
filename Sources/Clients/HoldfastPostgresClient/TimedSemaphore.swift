// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import Synchronization

/// A semaphore for tasks, whose wait has a time limit and ignores cancellation.
final class TimedSemaphore: Sendable {
    private struct State {
        var permits: Int
        var waiting: [(number: Int, caller: CheckedContinuation<Bool, Never>)] = []
        var lastNumber = 0
    }

    private let state: Mutex<State>

    init(permits: Int) { self.state = Mutex(State(permits: permits)) }

    /// Takes a permit, and returns whether there was one in time.
    func wait(atMost limit: Duration) async -> Bool {
        await withCheckedContinuation { caller in
            let number = self.state.withLock { state -> Int? in
                guard state.permits == 0 else {
                    state.permits -= 1
                    return nil
                }
                state.lastNumber += 1
                state.waiting.append((state.lastNumber, caller))
                return state.lastNumber
            }
            guard let number else { return caller.resume(returning: true) }
            DispatchQueue.global().asyncAfter(deadline: .now() + .milliseconds(Int(limit.millisecondsRoundedUp))) {
                self.state.withLock { state in
                    state.waiting.firstIndex { $0.number == number }.map { state.waiting.remove(at: $0).caller }
                }?.resume(returning: false)
            }
        }
    }

    /// Gives a permit to the first caller that waits, or keeps it.
    func signal() {
        self.state.withLock { state -> CheckedContinuation<Bool, Never>? in
            guard state.waiting.isEmpty else { return state.waiting.removeFirst().caller }
            state.permits += 1
            return nil
        }?.resume(returning: true)
    }
}
