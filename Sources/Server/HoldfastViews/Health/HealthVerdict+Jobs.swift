// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem

/// The problems of scheduled jobs; a job has one, with the step that has to come first.
extension HealthVerdict {
    mutating func judge(_ job: JobStatus) {
        let found = [self.blockage(of: job), Self.failure(of: job), Self.openTimes(of: job), Self.absence(of: job)]
            .compactMap(\.self)
        // A problem that sends no alert must not hide one that does.
        guard let first = found.first(where: { $0.failures > 0 }) ?? found.first else { return }
        let name = job.name.name
        let lateness = job.isOverdue ? "is overdue by \(DurationText.short(.seconds(job.lateness.rounded())))" : nil
        let facts = [lateness].compactMap(\.self) + found.compactMap(\.fact)
        let summary = "The job '\(name)' \(facts.joined(separator: ", and "))"
        var problem = HealthProblem(first.kind, of: .job(name), saying: summary, next: found[0].nextStep)
        problem.failures = first.failures
        if job.isOverdue {
            problem.status = .critical
            self.remove(.holderBlocks, of: .lock(name))
        }
        self.add(problem)
    }

    /// One thing that is wrong with a job.
    private struct JobFinding {
        let kind: HealthProblem.Kind
        /// What to say beyond that the job is overdue.
        var fact: String?
        let nextStep: String
        var failures = 1
    }

    /// Finds a run that hangs, or another holder of the lock; that alerts as soon as it has cost a further time.
    private func blockage(of job: JobStatus) -> JobFinding? {
        guard job.isOverdue, job.isRunning || job.blocker != nil else { return nil }
        guard job.hasCostLaterTime || !job.isRunningAfterFailure else { return nil }
        let holder = job.blocker.map { "\($0) holds its lock; " } ?? ""
        return JobFinding(
            kind: .jobOverdue,
            nextStep: holder + self.advice(onLock: job.name.name),
            failures: job.hasCostLaterTime ? 1 : 0
        )
    }

    private static func failure(of job: JobStatus) -> JobFinding? {
        guard let run = job.record.run else { return nil }
        let log = "read the log of \(run.owner?.process.name ?? "its process")"
        if job.hasThrownAfterCommit {
            let nextStep =
                "\(log), and do the rest of its work by hand: a run that has committed is not repeated; "
                + "\(Self.command("--dismiss", of: job, for: run.time)) ends this warning"
            return JobFinding(kind: .jobFailed, fact: "has thrown \(run.error ?? "")", nextStep: nextStep)
        }
        if job.hasFailed {
            let isRetried = run.retryAt != nil
            let remedy =
                isRetried ? "it is retried" : "\(Self.command("--retry", of: job, for: run.time)) repeats the run"
            let fact = "has failed: \(run.error ?? "it reached its time limit")"
            let keepsFailing = job.hasCostLaterTime && run.earlierAttempts + 1 >= CallRules.several
            let failures = isRetried && !keepsFailing ? 0 : 1
            return JobFinding(kind: .jobFailed, fact: fact, nextStep: "\(log); \(remedy)", failures: failures)
        }
        guard job.isRunningAfterFailure else { return nil }
        return JobFinding(kind: .jobFailed, fact: "had no success at its last time: it runs again now", nextStep: log)
    }

    private static func openTimes(of job: JobStatus) -> JobFinding? {
        let last = job.openTimes.last?.time
        guard job.owesTimes, job.openCount > 1 || last == nil || last != job.record.run?.time else { return nil }
        let only = job.openCount == 1 ? last : nil
        let run = only == nil ? Self.command("--catch-up", of: job) : Self.command("--run", of: job, for: only)
        // A record that 0.5 has written can count times that it does not name.
        let remedy = last == nil ? "check their results, and use" : "while a process has the job, use \(run), or else"
        let count = job.openCount == 1 ? "1 open time" : "\(job.openCount) open times"
        return JobFinding(
            kind: .jobOpenTimes,
            fact: "has \(count)" + (JobView.text(last).map { ", the last for \($0)" } ?? ""),
            nextStep: "\(remedy) \(Self.command("--dismiss", of: job, for: only))",
            failures: job.hasOnlySkippedTimes ? 0 : 1
        )
    }

    /// Finds that no process has run the job, which is left to `HoldfastJobNotRun`.
    private static func absence(of job: JobStatus) -> JobFinding? {
        guard job.isOverdue else { return nil }
        let run = Self.command("--run", of: job, for: job.openTimes.last?.time ?? job.record.due)
        let nextStep =
            "start a process that has the job and use \(run), or retire it with \(Self.command("--forget", of: job))"
        return JobFinding(kind: .jobOverdue, nextStep: nextStep, failures: 0)
    }

    private static func command(_ option: String, of job: JobStatus, for time: Int64? = nil) -> String {
        "`holdfast jobs \(option) \(ShellText.quoted(job.name.name))\(JobView.text(time).map { " --for \($0)" } ?? "")`"
    }
}

extension JobStatus {
    /// Whether a time after that of the last run has been missed.
    ///
    /// On a store without a clock, an operator lists such a time as open only ten minutes later.
    fileprivate var hasCostLaterTime: Bool {
        let last = self.record.run?.time ?? .min
        return self.openTimes.contains { $0.time > last } || self.hasMissedNextTime && self.record.next ?? .min > last
    }
}
