// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// Tells the observer what becomes of the times of a schedule, each outcome once.
final class JobProgress: Sendable {
    private struct State {
        var lastSuccess: Date?
        var due: Int64?
        /// The last attempt whose end was reported.
        var reported: JobRecord.Run?
        /// The time after which missed times are still to be reported.
        var cursor: Int64?
        var hasSeenRecord = false
    }

    private let job: ScheduledJob
    private let state: Mutex<State>

    /// Reports that a schedule starts.
    init(of job: ScheduledJob) {
        let now = Int64(job.clock())
        let first =
            job.schedule.last(after: now - job.options.windowOfNewJob, through: now)
            ?? job.schedule.next(after: now)
        self.job = job
        self.state = Mutex(State(due: first))
        self.send(nil)
    }

    /// Reports the outcome of an attempt.
    func report(
        _ run: JobRecord.Run,
        as outcome: JobEvent.Outcome,
        after duration: Duration? = nil,
        error: (any Error)? = nil
    ) {
        self.state.withLock { state in
            if run.completion != nil { state.reported = run }
            guard outcome.isSuccess else { return }
            state.lastSuccess = Date(timeIntervalSince1970: self.job.clock())
            state.due = self.job.schedule.next(after: run.time)
        }
        self.send(JobEvent.Run(time: Date(seconds: run.time), outcome: outcome, duration: duration, error: error))
    }

    /// Reports a run that another process has ended, and that nothing is due because of a pause or a new schedule.
    func follow(_ record: JobRecord, by planner: JobPlanner) {
        let reported = self.state.withLock { $0.reported }
        if let run = record.run, let completion = run.completion,
            run.time != reported?.time || run.token != reported?.token,
            run.time > planner.start - planner.options.window || run.ended ?? 0 > Double(planner.start)
        {
            self.report(run, as: completion == .done ? .succeededElsewhere : .failedElsewhere)
        }
        guard self.state.withLock({ record.due ?? .min > $0.due ?? .max }) else { return }
        self.state.withLock { $0.due = record.due }
        self.send(nil)
    }

    /// Reports the first of the times that have passed while this process was busy, cut off or not there.
    func reportMissed(in job: JobState, by planner: JobPlanner, at now: Double, error: (any Error)?) {
        let due = planner.dueTime(in: job, at: now)
        let end = due.map { $0 - 1 } ?? Int64(now) - planner.window(in: job)
        let start = self.state.withLock { state in
            var start = min(state.cursor ?? planner.start, Int64(now))
            if job.isRecorded, !state.hasSeenRecord { start = min(start, (job.record.next ?? .max) - 1) }
            state.hasSeenRecord = state.hasSeenRecord || job.isRecorded
            state.cursor = due == nil ? max(start, end) : end
            return start
        }
        guard let time = job.firstTime(of: planner.schedule, after: start, at: now), time <= end else { return }
        self.report(JobRecord.Run(time: time), as: .missed, error: error)
    }

    /// Reports that the job is unscheduled, so that nothing is due any more.
    func reportEnd() {
        self.state.withLock { $0.due = nil }
        self.send(nil)
    }

    private func send(_ run: JobEvent.Run?) {
        let state = self.state.withLock { $0 }
        let due = state.due.map(Date.init(seconds:))
        let event = JobEvent(name: self.job.name, run: run, lastSuccess: state.lastSuccess, due: due)
        self.job.locks.jobObserver?.observe(job: event)
        self.job.engine.standardErrorLog(for: .background)?.observe(job: event)
    }
}
