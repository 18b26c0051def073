// SPDX-License-Identifier: Apache-2.0

package import Holdfast
import HoldfastCore
package import HoldfastSupport

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// Shows the state of schedules, for people and for scripts.
package enum JobView {
    /// A table with a row for each schedule.
    package static func table(_ jobs: [JobStatus]) -> TextTable {
        var table = TextTable([
            ("JOB", .left), ("LAST RUN", .left), ("OUTCOME", .left), ("DURATION", .right), ("PROCESS", .left),
            ("LAST SUCCESS", .left), ("NEXT", .left), ("OVERDUE", .left), ("ERROR", .left),
        ])
        for job in jobs {
            let (record, run) = (job.record, job.record.run)
            let cells: [String?] = [
                job.name.name, Self.text(run?.time), job.state, job.duration.map(DurationText.short),
                run?.owner?.process.name, Self.text(record.lastSuccess.map { Int64($0) }), Self.text(record.next),
                job.isOverdue ? DurationText.short(.seconds(job.lateness)) : "no", run?.error ?? "",
            ]
            table.append(cells.map { $0 ?? "-" })
        }
        return table
    }

    /// The numbers of schedules and the first of them, failed and overdue ones first.
    package static func summary(of jobs: [JobStatus], limit: Int) -> JSONObject {
        let isUrgent: (JobStatus) -> Bool = { $0.hasFailed || $0.isOverdue || $0.isRunningAfterFailure }
        return [
            "count": .integer(Int64(jobs.count)), "failed": .integer(Int64(jobs.count(where: \.hasFailed))),
            "overdue": .integer(Int64(jobs.count(where: \.isOverdue))),
            "rows": .array((jobs.filter(isUrgent) + jobs.filter { !isUrgent($0) }).prefix(limit).map(Self.json)),
        ]
    }

    /// A schedule as JSON.
    package static func json(_ job: JobStatus) -> JSONValue {
        let record = job.record
        let run = record.run.map { run in
            JSONValue.object([
                "time": .optional(Self.text(run.time)),
                "outcome": .optional(job.state),
                "attempts": .integer(Int64(run.crashes + 1)),
                "started": .optional(Self.text(run.started.map { Int64($0) })),
                "duration_s": StatusView.seconds(job.duration),
                "process": .optional(run.owner?.process.name),
                "fencing_token": .optional(run.token?.description),
                "error": .optional(run.error),
            ])
        }
        return .object([
            "name": .string(job.name.name),
            "last_run": run ?? .null,
            "last_success": .optional(Self.text(record.lastSuccess.map { Int64($0) })),
            "next": .optional(Self.text(record.next)),
            "overdue": .bool(job.isOverdue),
        ])
    }

    private static func text(_ seconds: Int64?) -> String? {
        seconds.map { Date(timeIntervalSince1970: Double($0)).formatted(.iso8601) }
    }
}
