// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Runs a job in a task of a service after each interval, until it is stopped.
///
/// It costs only a timer if it is stopped within the first interval.
final class RepeatedJob: Sendable {
    private struct State {
        var timer: CacheTimers.ID?
        var isStopped = false
    }

    private let interval: Duration
    private let service: CacheService
    private let job: CacheService.Job
    private let state = Mutex(State())

    init(every interval: Duration, in service: CacheService, job: @escaping CacheService.Job) {
        self.interval = interval
        self.service = service
        self.job = job
        self.schedule()
    }

    /// Begins no further job; one that has begun goes on.
    func stop() {
        let timer = self.state.withLock { state in
            state.isStopped = true
            return state.timer.take()
        }
        if let timer { self.service.timers.cancel(timer) }
    }

    private func schedule() {
        self.state.withLock { state in
            guard !state.isStopped else { return }
            state.timer = self.service.timers.schedule(at: self.service.clock.now.after(self.interval)) { [weak self] in
                guard let self else { return }
                self.service.tasks.add {
                    await self.job()
                    self.schedule()
                }
            }
        }
    }
}
