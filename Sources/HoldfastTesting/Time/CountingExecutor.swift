// SPDX-License-Identifier: Apache-2.0

import Dispatch
import Synchronization

/// An executor that knows when none of its tasks can run.
final class CountingExecutor: TaskExecutor {
    private struct State {
        /// The number of jobs that run or wait for a thread.
        var jobs = 0
        var onIdle: [@Sendable () -> Void] = []
    }

    private let state = Mutex(State())

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        self.submit { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }

    /// Calls a function each time that no job is left, until it returns `false`.
    func wheneverIdle(_ step: @escaping @Sendable () -> Bool) async {
        await withCheckedContinuation { continuation in
            self.whenIdle(step) { continuation.resume() }
            self.submit {}
        }
    }

    private func whenIdle(_ step: @escaping @Sendable () -> Bool, then finish: @escaping @Sendable () -> Void) {
        self.state.withLock { $0.onIdle.append { if step() { self.whenIdle(step, then: finish) } else { finish() } } }
    }

    private func submit(_ work: @escaping @Sendable () -> Void) {
        self.state.withLock { $0.jobs += 1 }
        DispatchQueue.global().async {
            // What waits for the last job counts as a part of it.
            var next: (@Sendable () -> Void)? = work
            while let work = next {
                work()
                next = self.state.withLock { state in
                    if state.jobs == 1, !state.onIdle.isEmpty { return state.onIdle.removeFirst() }
                    state.jobs -= 1
                    return nil
                }
            }
        }
    }
}
