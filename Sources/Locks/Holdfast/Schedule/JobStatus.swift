// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The state of a schedule, for operators.
package struct JobStatus: Sendable, Hashable {
    /// A holder that has the lock of a job for a shorter time may only be writing its record.
    static let shortestBlock: Duration = .seconds(2)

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
    /// Who holds the lock of an overdue job without running it.
    package var blocker: String?

    /// The times that have failed or were missed, and wait for an operator; the oldest first.
    package var openRanges: [OpenRange] {
        // A host whose clock is behind can still begin a time that another one has passed over.
        let firstPending = Int64(self.now) - MissedRuns.skip.reach + 1
        return self.record.openRanges.compactMap { $0.reason == .missed ? $0.part(before: firstPending) : $0 }
    }

    /// Some of the open times, the oldest first.
    package var openTimes: [TimeAccount.OpenTime] { self.openRanges.listed() }

    /// The number of all open times.
    package var openCount: Int { self.openRanges.total + self.record.times.forgotten }

    /// Whether the job has open times, and has asked that they are made up for.
    package var owesTimes: Bool { self.record.makesUp && self.openCount > 0 }

    /// Whether all open times have passed while an earlier run was in progress.
    package var hasOnlySkippedTimes: Bool {
        let ranges = self.openRanges
        return !ranges.isEmpty && ranges.allSatisfy(\.isSkipped)
    }

    /// Whether a run goes on, or waits for a retry that is not late.
    package var isInProgress: Bool {
        self.isRunning || self.record.run?.retryAt.map { self.now <= $0 + Double(MissedRuns.skip.reach) } == true
    }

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
        guard self.isInProgress, self.record.due ?? .max >= self.record.run?.time ?? 0, let limit = self.record.atMost
        else { return false }
        return !self.isRunning || self.duration ?? .zero <= .seconds(limit)
    }

    /// Whether the last run has failed or reached its time limit, and was not dismissed.
    package var hasFailed: Bool {
        self.record.run.map { $0.completion == .failed && !self.record.times.isExcused($0.time) } ?? false
    }

    /// Whether the last run has committed and then thrown, so that the rest of its work was not done.
    package var hasThrownAfterCommit: Bool { self.record.run?.completion == .done && self.record.run?.error != nil }

    /// Whether a run goes on, and the time before it has had no success.
    package var isRunningAfterFailure: Bool { self.isRunning && self.record.due ?? .max < self.record.run?.time ?? 0 }

    /// Whether a time has passed a minute ago without a success since.
    ///
    /// The run for that time may go on until its `atMost`. Without one it has an hour, but not until the next time is missed.
    package var isOverdue: Bool {
        let grace = Double(MissedRuns.skip.reach)
        guard self.isInProgress, self.record.run?.time == self.record.due, self.record.atMost == nil, self.pause == nil
        else { return self.lateness > grace }
        return self.lateness > 3600 || self.hasMissedNextTime
    }

    /// Whether the next time of the schedule has passed a minute ago, outside of a pause.
    package var hasMissedNextTime: Bool {
        self.pause == nil && self.record.next.map { self.now > Double($0) + Double(MissedRuns.skip.reach) } == true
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
        var names = Set(all.filter { !$0.value.isRemoved && JobNotes($0.value) == nil }.keys)
        names.formUnion(all.values.compactMap { JobNotes($0)?.announcement?.name })
        var statuses: [JobStatus] = []
        for name in names.sorted() {
            let state = JobState(of: name, notes: JobNotes.name(of: name), in: all)
            if let status = try await self.status(ofJob: name, in: state) { statuses.append(status) }
        }
        return statuses
    }

    private func status(ofJob name: Resource, in read: JobState) async throws -> JobStatus? {
        var state = read
        var isRunning = false
        if let run = state.record.run, run.outcome == nil {
            isRunning = try await self.holders(of: name).contains { $0.owner == run.owner }
            // The run may just have ended.
            if !isRunning, let later = try await self.engine.jobStore().job(named: name) {
                state.record = JobRecord(later)
            }
        }
        let now = self.engine.jobTime.now(for: state.record)
        if !state.isListed {
            guard let announced = state.announcement(at: now) else { return nil }
            state.record = JobRecord(due: announced.first, next: announced.first, schedule: announced.schedule)
        }
        self.engine.settle(&state)
        var status = JobStatus(
            name: name,
            record: state.record,
            isRunning: isRunning,
            now: now,
            pause: state.notes.pause
        )
        if status.isOverdue, !isRunning {
            let holders = try await self.holders(of: name)
            status.blocker = holders.first { $0.heldFor ?? JobStatus.shortestBlock >= JobStatus.shortestBlock }?.name
        }
        return status
    }
}
