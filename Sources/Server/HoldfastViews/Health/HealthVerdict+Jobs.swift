// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSupport

/// The problems of scheduled jobs.
extension HealthVerdict {
    mutating func judge(_ job: JobStatus) {
        let name = job.name.name
        if job.hasFailed || job.isRunningAfterFailure {
            let error = job.record.run?.error ?? (job.isRunning ? "it runs again now" : "it reached its time limit")
            let what = job.hasFailed ? "has failed" : "had no success at its last time"
            let remedy =
                job.record.run?.retryAt == nil ? "`holdfast jobs --retry` repeats a failed run" : "it is retried"
            let next = "read the log of \(job.record.run?.owner?.process.name ?? "its process"); \(remedy)"
            let failures = job.record.run?.retryAt == nil ? 1 : 0
            self.add(
                .jobFailed,
                of: .job(name),
                saying: "The job '\(name)' \(what): \(error)",
                next: next,
                failures: failures
            )
        }
        if job.hasThrownAfterCommit, let run = job.record.run {
            self.add(
                .jobFailed,
                of: .job(name),
                saying: "The job '\(name)' has thrown \(run.error ?? "")",
                next:
                    "read the log of \(run.owner?.process.name ?? "its process"), and do the rest of its work by hand: "
                    + "a run that has committed is not repeated; `holdfast jobs --dismiss` ends this warning"
            )
        }
        let earlier = job.openTimes.filter { $0.time != job.record.run?.time }
        if job.owesTimes, !earlier.isEmpty || job.record.times.unlisted > 0 {
            let count = job.openTimes.count + job.record.times.unlisted
            let last = JobView.text(job.openTimes.last?.time).map { ", the last for \($0)" } ?? ""
            self.add(
                .jobOpenTimes,
                of: .job(name),
                saying: "The job '\(name)' has \(count) open time\(count == 1 ? "" : "s")\(last)",
                next: "run each with `holdfast jobs --run NAME --for TIME`, or close it with `--dismiss`"
            )
        }
        guard job.isOverdue else { return }
        let next =
            if job.isRunning {
                Self.adviceOnRun
            } else if let blocker = job.blocker {
                "\(blocker) holds its lock; \(Self.adviceOnHolder)"
            } else if job.hasFailed {
                "mend the cause of its error, and run it again with `holdfast jobs --retry`"
            } else {
                "start a process that has the job and use `holdfast jobs --run NAME --for TIME`, or retire it with `--forget`"
            }
        let lateness = DurationText.short(.seconds(job.lateness.rounded()))
        self.add(.jobOverdue, of: .job(name), saying: "The job '\(name)' is overdue by \(lateness)", next: next)
    }
}
