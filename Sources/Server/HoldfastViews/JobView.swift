// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCore
package import HoldfastSystem

/// Shows the state of schedules, for people and for scripts.
package enum JobView {
    /// A table with a row for each schedule.
    package static func table(_ jobs: [JobStatus]) -> TextTable {
        var table = TextTable([
            ("JOB", .left), ("LAST RUN", .left), ("OUTCOME", .left), ("DURATION", .right), ("PROCESS", .left),
            ("LAST SUCCESS", .left), ("NEXT", .left), ("OVERDUE", .left), ("OPEN", .right), ("SCHEDULE", .left),
            ("ERROR", .left),
        ])
        for job in jobs {
            let (record, run) = (job.record, job.record.run)
            let cells: [String?] = [
                job.name.name, Self.text(run?.time), job.state, job.duration.map(DurationText.short),
                run?.owner?.process.name, Self.text(record.lastSuccess.map { Int64($0) }),
                job.pause == nil ? Self.text(job.next) : "paused",
                job.isOverdue ? DurationText.short(.seconds(job.lateness)) : "no",
                "\(job.openCount)", record.schedule, run?.error ?? "",
            ]
            table.append(cells.map { $0 ?? "-" })
        }
        return table
    }

    /// A line that says who has paused a job and why; `nil` unless it is paused.
    package static func pauseNote(of job: JobStatus) -> String? {
        job.pause.map {
            "'\(job.name.name)' was paused at \(Self.text(Int64($0.since)) ?? "") by \($0.actor): \($0.reason ?? "")"
        }
    }

    /// Lines with the latest open times of a job, singly if they fit and otherwise as ranges, and a count of the others.
    package static func openNotes(of job: JobStatus, limit: Int) -> [String] {
        func line(_ times: String?, reason: JobEvent.Outcome, error: String?) -> String {
            "'\(job.name.name)' is open for \(times ?? ""): \(reason.rawValue)" + (error.map { ", \($0)" } ?? "")
        }
        let listed = job.openTimes
        if listed.count == job.openCount, listed.count <= limit {
            return listed.map { line(Self.text($0.time), reason: $0.reason, error: $0.error) }
        }
        let ranges = job.openRanges.suffix(limit)
        let more = ranges.reduce(job.openCount) { $0 - $1.count }
        let lines = ranges.map { range in
            let first = Self.text(range.times.lowerBound) ?? ""
            let times = "\(range.count) times from \(first) to \(Self.text(range.times.upperBound) ?? "")"
            return line(range.count == 1 ? first : times, reason: range.reason, error: range.error)
        }
        return (more > 0 ? ["'\(job.name.name)' has \(more) earlier open times"] : []) + lines
    }

    /// The numbers of schedules and the first of them, failed and overdue ones first.
    package static func summary(of jobs: [JobStatus], limit: Int, isOperable: (Resource) -> Bool) -> JSONObject {
        let isUrgent: (JobStatus) -> Bool = {
            $0.hasFailed || $0.hasThrownAfterCommit || $0.isOverdue || $0.isRunningAfterFailure || $0.owesTimes
        }
        let shown = (jobs.filter(isUrgent) + jobs.filter { !isUrgent($0) }).prefix(limit)
        return [
            "count": .integer(Int64(jobs.count)), "failed": .integer(Int64(jobs.count(where: \.hasFailed))),
            "overdue": .integer(Int64(jobs.count(where: \.isOverdue))),
            "paused": .integer(Int64(jobs.count { $0.pause != nil })),
            "rows": .array(shown.map { .object(Self.members(of: $0) + ["operable": .bool(isOperable($0.name))]) }),
        ]
    }

    /// A schedule as JSON.
    package static func json(_ job: JobStatus) -> JSONValue { .object(Self.members(of: job)) }

    /// A run on request as JSON.
    package static func json(_ request: JobRecord.Request, of name: Resource) -> JSONValue {
        Self.json(time: request.time, outcome: request.outcome, error: request.error, of: name)
    }

    /// A run that an operator has cancelled as JSON.
    package static func json(_ run: JobRecord.Run, of name: Resource) -> JSONValue {
        Self.json(time: run.time, outcome: run.outcome, error: run.error, of: name)
    }

    private static func json(time: Int64?, outcome: JobEvent.Outcome?, error: String?, of name: Resource) -> JSONValue {
        .object([
            "name": .string(name.name), "time": .optional(Self.text(time)),
            "outcome": .string(outcome?.rawValue ?? "running"), "error": .optional(error),
        ])
    }

    /// The result of a dismissal as JSON.
    package static func json(dismissed count: Int, for time: Int64?, of name: Resource) -> JSONValue {
        .object(["name": .string(name.name), "dismissed": .integer(Int64(count)), "time": .optional(Self.text(time))])
    }

    /// The result of a pause or a resume as JSON.
    package static func json(isPaused: Bool, hasChanged: Bool, of name: Resource) -> JSONValue {
        .object(["name": .string(name.name), "paused": .bool(isPaused), "changed": .bool(hasChanged)])
    }

    private static func members(of job: JobStatus) -> JSONObject {
        let record = job.record
        let run = record.run.map { run in
            JSONValue.object([
                "time": .optional(Self.text(run.time)),
                "outcome": .optional(job.state),
                "attempts": .integer(Int64(run.earlierAttempts + 1)),
                "started": .optional(Self.text(run.started.map { Int64($0) })),
                "duration_s": StatusView.seconds(job.duration),
                "process": .optional(run.owner?.process.name),
                "fencing_token": .optional(run.token?.description),
                "error": .optional(run.error),
                "retry_at": .optional(Self.text(run.retryAt.map { Int64($0) })),
            ])
        }
        let open = job.openTimes.map {
            JSONValue.object([
                "time": .optional(Self.text($0.time)), "reason": .string($0.reason.rawValue),
                "error": .optional($0.error),
            ])
        }
        let pause = job.pause.map {
            JSONValue.object([
                "since": .optional(Self.text(Int64($0.since))), "by": .string($0.actor), "reason": .optional($0.reason),
            ])
        }
        return [
            "name": .string(job.name.name),
            "last_run": run ?? .null,
            "last_success": .optional(Self.text(record.lastSuccess.map { Int64($0) })),
            "next": .optional(Self.text(job.next)),
            "overdue": .bool(job.isOverdue),
            "schedule": .optional(record.schedule),
            "at_most_s": StatusView.seconds(record.atMost.map { .seconds($0) }),
            "failed_time": .optional(Self.text(record.times.lastFailed)),
            "open_times": .array(open),
            "unlisted_open_times": .integer(Int64(job.openCount - open.count)),
            "makes_up": .bool(record.makesUp),
            "paused": pause ?? .null,
        ]
    }

    /// How to write a time, for errors.
    package static let timeForm = "a time such as 2027-04-30T22:00:00Z, or 2027-04-30 22:00 in UTC"

    /// Reads a time as people write it: with or without seconds, and in UTC unless it has an offset.
    package static func time(in text: String) -> Int64? {
        let form = /\s*(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(:\d\d)?(?:\.0+)? ?(?:Z|UTC|([+-])(\d\d)(?::?(\d\d))?)?\s*/
        guard let match = text.uppercased().wholeMatch(of: form) else { return nil }
        let utc = "\(match.1)T\(match.2)\(match.3 ?? ":00")Z"
        guard let date = try? Date(utc, strategy: .iso8601), date.formatted(.iso8601) == utc else { return nil }
        let offset = (Int64(match.5 ?? "") ?? 0) * 3600 + (Int64(match.6 ?? "") ?? 0) * 60
        return Int64(date.timeIntervalSince1970) + (match.4 == "-" ? offset : -offset)
    }

    /// A time in UTC.
    package static func text(_ seconds: Int64?) -> String? {
        seconds.map { Date(timeIntervalSince1970: Double($0)).formatted(.iso8601) }
    }
}
