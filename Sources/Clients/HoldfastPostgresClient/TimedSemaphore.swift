// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import Synchronization

/// A semaphore for tasks, whose wait has a time limit and ignores cancellation.
final class TimedSemaphore: Sendable {
    private typealias Queue = WaiterQueue<CheckedContinuation<Bool, Never>>

    private struct State {
        var permits: Int
        var waiting = Queue()
    }

    private let state: Mutex<State>

    init(permits: Int) { self.state = Mutex(State(permits: permits)) }

    /// Takes a permit, and returns whether there was one in time.
    func wait(atMost limit: Duration) async -> Bool {
        await withCheckedContinuation { caller in
            let ticket = self.state.withLock { state -> Queue.Ticket? in
                guard state.permits > 0 else { return state.waiting.append(caller) }
                state.permits -= 1
                return nil
            }
            guard let ticket else { return caller.resume(returning: true) }
            DispatchQueue.global().asyncAfter(deadline: .now() + .milliseconds(Int(limit.millisecondsRoundedUp))) {
                self.state.withLock { $0.waiting.remove(ticket) }?.resume(returning: false)
            }
        }
    }

    /// Gives a permit to the first caller that waits, or keeps it.
    func signal() {
        let next = self.state.withLock { state in
            if state.waiting.isEmpty { state.permits += 1 }
            return state.waiting.popFirst()
        }
        next?.resume(returning: true)
    }
}
