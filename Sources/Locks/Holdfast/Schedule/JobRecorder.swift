// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Reads and writes the record of one schedule for a process that has it.
final class JobRecorder: Sendable {
    /// What stands in for a record that the store does not have.
    let fallback: CompletionFallback
    private let job: ScheduledJob
    private let background: BackgroundWork
    private let hasWarned = Atomic(false)
    /// The last state that the store was seen to have, and whether the log knows that it has lost it.
    private let seen = Mutex<JobState?>(nil)
    private let hasWarnedOfLoss = Atomic(false)

    init(of job: ScheduledJob, as background: BackgroundWork) {
        self.job = job
        self.background = background
        self.fallback = CompletionFallback(of: job)
    }

    /// Reads the state, also of the time for which this process holds the lock.
    func read(holdingFor time: Int64? = nil) async throws -> JobState {
        let seen = self.seen.withLock { $0 }
        var state =
            try await self.ifSupported { try await self.job.engine.state(ofJob: self.job.name) }
            ?? JobState(keepsRecords: false)
        if !state.isRecorded {
            state.record = try await self.fallback.read(holdingFor: time)
            if let seen { state.record.forgetOutcomes(until: self.job.time.now(for: seen.record)) }
        } else if let seen, state.hasGoneBack(from: seen, of: self.job.schedule) {
            state.recover(from: seen, of: self.job.schedule, at: self.job.time.now(for: seen.record))
            self.warnOfLoss()
        } else {
            self.remember(state)
        }
        return state
    }

    /// Returns whether a record lacks a run that the store was seen to have, as after a restore.
    func hasSeenLaterRun(than record: JobRecord) -> Bool {
        self.seen.withLock { $0?.record.latest ?? .min > record.latest ?? .min }
    }

    private func remember(_ state: JobState) {
        self.seen.withLock { $0 = state }
        self.hasWarnedOfLoss.store(false, ordering: .relaxed)
        self.fallback.remember(state)
    }

    private func warnOfLoss() {
        guard !self.hasWarnedOfLoss.exchange(true, ordering: .relaxed) else { return }
        let error = LockError(
            .lost,
            "the store has lost writes; check the pause of the job, and run recent times with --force if needed"
        )
        self.background.warn("record of a schedule has gone back", error: error)
    }

    /// Writes a record as the next version, or again as the same one.
    ///
    /// - Returns: The new state, or `nil` if the lock is lost.
    func write(_ state: JobState, under lease: Lease, asNextVersion: Bool = true) async throws -> JobState? {
        var written = state
        let stored = StoredJob(
            state.record.content,
            after: state.stored,
            token: lease.fencingToken,
            steps: asNextVersion ? 1 : 0
        )
        let isHeld = try await self.ifSupported {
            try await self.job.engine.jobStore().write(
                stored,
                under: lease.core.key,
                keptFor: self.retention(of: state)
            )
        }
        guard let isHeld else {
            try await self.fallback.write(state.record)
            return state
        }
        guard isHeld else { return nil }
        written.stored = stored
        written.isRetired = false
        self.remember(written)
        return written
    }

    /// Returns how long the store has to keep a record.
    func retention(of state: JobState) -> Duration {
        state.record.retention(at: self.job.time.now(for: state.record))
    }

    /// Reconciles the record under the lock of the job, if that is free or becomes free within a time.
    ///
    /// - Returns: Whether it was.
    @discardableResult
    func reconcileIfFree(by planner: JobPlanner, within limit: Duration? = nil) async throws -> Bool {
        guard self.job.engine.jobs != nil else { return false }
        var options = LockOptions(waitLimit: limit, lease: self.job.options.lease)
        options.isStandby = limit != nil
        let call = AcquireCall(resource: self.job.name, contention: limit == nil ? .fail : .queue, options: options)
        let lease: Lease?
        do { lease = try await self.job.locks.requestForNewOwner(call) } catch let error as LockError
            where error.code == .timeout
        {
            return false
        }
        guard let lease else { return false }
        return try await self.job.locks.holding([lease]) {
            var state = try await self.read()
            planner.reconcile(&state, at: self.job.time)
            return try await self.write(state, under: lease) != nil
        }
    }

    /// Lets operators see a job that cannot write its first record, because something else holds its lock.
    func announceIfBlocked(_ state: JobState, at now: Double) async throws {
        let known = state.announcement(at: now).flatMap { $0.schedule == self.job.schedule.text ? $0 : nil }
        guard state.keepsRecords, !state.isListed, let first = known?.first ?? state.record.due,
            known?.until ?? 0 < Int64(now) + JobRecord.retention / 2,
            let holder = try await self.job.locks.holders(of: self.job.name).first
        else { return }
        // Another replica may just be writing the record.
        let isReplica = holder.owner?.process.program == self.job.locks.identity.program
        guard !isReplica || holder.heldFor ?? .zero >= JobStatus.shortestBlock else { return }
        let until = Int64(now) + JobRecord.retention
        let announcement = JobNotes.Announcement(
            name: self.job.name,
            schedule: self.job.schedule.text,
            first: first,
            until: until
        )
        do {
            try await JobControl(of: self.job.name, on: self.job.locks).changeNotes { $0.announcement = announcement }
        } catch let error as LockError where error.code == .timeout {
            self.background.warn("schedule is blocked, and cannot tell operators", error: error)
        }
    }

    /// Makes a call, and returns `nil` if the store keeps no records of schedules.
    private func ifSupported<Reply>(_ call: () async throws -> Reply) async throws -> Reply? {
        guard self.job.engine.jobs != nil else { return nil }
        do {
            return try await call()
        } catch let error as LockError where error.code == .unsupported {
            if !self.hasWarned.exchange(true, ordering: .relaxed) {
                self.background.warn("schedule has no record, so a late process cannot restart a run", error: error)
            }
            return nil
        }
    }
}
