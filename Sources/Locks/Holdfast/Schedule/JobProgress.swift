// SPDX-License-Identifier: Apache-2.0

import Synchronization

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Remembers the last success of a scheduled job, and reports its runs to the observer.
final class JobProgress: Sendable {
    private let job: ScheduledJob
    private let state: Mutex<(lastSuccess: Date?, due: Int64?)>

    /// Reports that a schedule starts with the time `due`.
    init(of job: ScheduledJob, due: Int64?) {
        self.job = job
        self.state = Mutex((nil, due))
        self.report(nil)
    }

    /// Reports a run.
    func report(_ run: JobEvent.Run?) {
        let (lastSuccess, due) = self.state.withLock { state in
            if let run, run.outcome.isSuccess {
                state.lastSuccess = Date(timeIntervalSince1970: self.job.clock())
                state.due = self.job.schedule.next(after: Int64(run.time.timeIntervalSince1970))
            }
            return state
        }
        let event = JobEvent(name: self.job.name, run: run, lastSuccess: lastSuccess, due: due.map(Date.init(seconds:)))
        self.job.locks.jobObserver?.observe(job: event)
        self.job.locks.engine.standardErrorLog(for: .background)?.observe(job: event)
    }
}
