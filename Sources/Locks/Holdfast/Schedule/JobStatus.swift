// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The state of a schedule, for operators.
package struct JobStatus: Sendable, Hashable {
    /// The name of the job.
    package let name: Resource
    /// Its record.
    package let record: JobRecord
    /// Whether the process that began the last run still holds the lock.
    package let isRunning: Bool
    /// When the state was read, in seconds since 1970.
    package let now: Double
    /// The pause of the job, while it lasts.
    package var pause: JobPause?

    /// When the job runs next, for a retry or a time of its schedule; `nil` during a pause.
    package var next: Int64? {
        self.pause == nil ? self.record.run?.retryAt.map { Int64($0) } ?? self.record.next : nil
    }

    /// What has become of the last run: `running`, or an outcome; `nil` before the first run.
    package var state: String? {
        self.record.run.map { self.isRunning ? "running" : ($0.outcome ?? .interrupted).rawValue }
    }

    /// How long the last run has taken, or has been running; `nil` if that is not known.
    package var duration: Duration? {
        guard let run = self.record.run, let start = run.started, let end = self.isRunning ? self.now : run.ended
        else { return nil }
        return .seconds(max(0, end - start))
    }

    /// For how long the job should have succeeded, in seconds.
    package var lateness: Double {
        guard self.pause == nil, !self.isWithinLimit, let due = self.record.due else { return 0 }
        return max(0, self.now - Double(due))
    }

    /// Whether a run goes on within the job's own time limit, and no earlier time lacks a success.
    private var isWithinLimit: Bool {
        guard self.isRunning, !self.isRunningAfterFailure, let limit = self.record.atMost else { return false }
        return self.duration ?? .zero <= .seconds(limit)
    }

    /// Whether the last run has failed or reached its time limit.
    package var hasFailed: Bool { self.record.run?.completion == .failed }

    /// Whether the last run has committed and then thrown, so that the rest of its work was not done.
    package var hasThrownAfterCommit: Bool { self.record.run?.completion == .done && self.record.run?.error != nil }

    /// Whether a run goes on, and the time before it has had no success.
    package var isRunningAfterFailure: Bool { self.isRunning && self.record.due ?? .max < self.record.run?.time ?? 0 }

    /// Whether a time has passed a minute ago without a success since.
    ///
    /// The run for that time may go on until its `atMost`. Without one it has an hour, but not until the next time is missed.
    package var isOverdue: Bool {
        let grace = Double(MissedRuns.skip.reach)
        guard self.isRunning, self.record.run?.time == self.record.due, self.record.atMost == nil, self.pause == nil
        else { return self.lateness > grace }
        return self.lateness > 3600 || self.record.next.map { self.now > Double($0) + grace } == true
    }
}

extension LockService {
    /// Whether the store is of a kind that keeps records of schedules.
    package var keepsJobs: Bool { self.engine.jobs != nil }

    /// Returns the state of all schedules in the store, by name.
    package func jobs() async throws -> [JobStatus] {
        let store = try self.engine.jobStore()
        let all = try await store.jobs()
        if !all.isEmpty { try await self.engine.jobClock.refresh(in: self.engine) }
        var statuses: [JobStatus] = []
        for (name, stored) in all.sorted(by: { $0.key < $1.key }) where !stored.isRemoved && JobPause(stored) == nil {
            var record = JobRecord(stored)
            var isRunning = false
            if let run = record.run, run.outcome == nil {
                isRunning = try await self.holders(of: name).contains { $0.owner == run.owner }
                // The run may just have ended.
                if !isRunning, let later = try await store.job(named: name) { record = JobRecord(later) }
            }
            let now = self.engine.jobTime.now(for: record)
            var pause = all[try JobPause.name(of: name)].flatMap(JobPause.init)
            if let end = pause?.end(at: now), record.due ?? .max <= end,
                let schedule = record.schedule.flatMap(Schedule.parse)
            {
                record.excuse(through: end, of: schedule)
            }
            if pause?.isPaused == false { pause = nil }
            statuses.append(JobStatus(name: name, record: record, isRunning: isRunning, now: now, pause: pause))
        }
        return statuses
    }
}
