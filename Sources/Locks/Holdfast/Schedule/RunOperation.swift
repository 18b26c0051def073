// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// What a process does with the lock of a job: it records the beginning of an attempt, runs it, and records its end.
final class RunOperation: Sendable {
    /// After how many seconds a run records that it still goes on.
    static let heartbeatInterval = 300.0

    /// The end of an attempt.
    struct Ending: Sendable {
        var run: JobRecord.Run
        var error: (any Error)?
        /// Not if the job's transaction has recorded it, or if it has to count as an attempt without an end.
        var isToBeRecorded = true
    }

    private struct State {
        /// The state with the beginning of the attempt.
        var begun = JobState()
        /// An operator's order to end the run.
        var cancellation: CancelledRun?
        var isEnding = false
        var ending: Ending?
        /// Whether the store has the end, or the observer knows that it has not.
        var isSettled = false
        /// Why the end could not be written.
        var failure: (any Error)?
        /// Whether the store has the ``RunOperation/timeoutMarker(of:)``.
        var isMarked = false
    }

    /// The time of the schedule, in seconds since 1970.
    private let time: Int64
    private let lease: Lease
    private let planner: JobPlanner
    private let scheduler: Scheduler
    private let state = Mutex(State())

    private var job: ScheduledJob { self.scheduler.job }
    private var recorder: JobRecorder { self.scheduler.recorder }
    private var background: BackgroundWork { self.scheduler.background }
    private var engine: Engine { self.job.engine }
    private var begun: JobState { self.state.withLock { $0.begun } }
    private var now: Double { self.job.time.now(for: self.begun.record) }
    /// The end of a run that the store does not have yet.
    private var unrecorded: JobRecord.Run? {
        self.state.withLock { $0.isSettled || $0.ending?.isToBeRecorded != true ? nil : $0.ending?.run }
            .flatMap { $0.completion == nil ? nil : $0 }
    }

    init(for time: Int64, under lease: Lease, planner: JobPlanner, by scheduler: Scheduler) {
        self.time = time
        self.lease = lease
        self.planner = planner
        self.scheduler = scheduler
    }

    /// Makes the attempt if it is still owed, and releases the lock.
    ///
    /// - Returns: Its end, or `nil` if the job was not begun.
    /// - Throws: An error of the store from before the job.
    func run() async throws -> Ending? {
        self.lease.core.watch(self)
        defer { self.lease.core.unwatch(self) }
        do {
            try await self.job.locks.holding([self.lease]) {
                if let run = try await self.begin() { await self.work(on: run) }
            }
        } catch is LockError where self.state.withLock({ $0.isEnding }) {
            // The loss of the lock is a part of the ending.
        }
        await self.recordAfterLoss()
        return self.state.withLock { $0.ending }
    }

    /// Reads the record again, because another process may have run the job meanwhile, and records the beginning.
    private func begin() async throws -> JobRecord.Run? {
        var state = try await self.recorder.read(holdingFor: self.time)
        let clocks = self.job.time
        self.planner.reconcile(&state, at: clocks)
        self.scheduler.progress.follow(state.record, by: self.planner)
        let now = clocks.now(for: state.record)
        try Task.checkCancellation()
        self.scheduler.restarts.noteLock(at: state.record, now: now)
        var planner = self.planner
        self.scheduler.restarts.apply(to: &planner)
        guard var run = planner.owedRun(in: state, at: now, awaited: self.time), run.time == self.time,
            !self.background.isStopping
        else { return nil }

        if let ended = try await self.endOfLastAttempt(in: state, at: now) {
            _ = try await self.writeWhileHeld(self.state(state, endedBy: ended.run))
            if let error = ended.error { self.scheduler.progress.report(ended.run, as: .failed, error: error) }
            return nil
        }
        if state.record.openRequest(at: now) != nil {
            state.record.request?.openUntil = nil
            state.record.request?.time = run.time
        }
        run.owner = self.lease.owner
        run.token = self.lease.fencingToken
        run.started = now
        self.planner.begin(run, in: &state, at: clocks)
        let begun = try await self.writeWhileHeld(state)
        self.state.withLock { $0.begun = begun }
        try self.lease.checkValid()
        return run
    }

    /// Returns the end that has to be recorded instead of a new attempt.
    private func endOfLastAttempt(in state: JobState, at now: Double) async throws -> Ending? {
        guard let last = state.record.unfinishedRun else { return nil }
        if last.outcome == nil, try await self.timeoutMarker(of: last)?.read() != nil {
            var ended = last.ending(as: .timedOut, at: now)
            ended.retryAt = self.planner.retryTime(after: ended)
            return Ending(run: ended)
        }
        guard state.record.openRequest(at: now) == nil, let reason = self.planner.reasonToGiveUp(in: state, at: now)
        else {
            return nil
        }
        return Ending(run: last.ending(as: .failed, error: reason, at: now), error: reason)
    }

    /// Repeats a write for a short while: one whose reply was lost would otherwise count as an attempt.
    private func writeWhileHeld(_ state: JobState) async throws -> JobState {
        let deadline = self.engine.now.advanced(by: self.engine.configuration.outageTimeout)
        let written = try await self.background.retrying(
            while: { self.engine.now < deadline },
            { try await self.recorder.write(state, under: self.lease) }
        )
        guard let written else { throw LockError(.lost, "the lock on \(self.job.name) was lost before the run") }
        return written
    }

    /// Runs the job, and records its end before the lock is released.
    private func work(on run: JobRecord.Run) async {
        let started = self.engine.now
        let commit = PendingCommit { try self.commitRecord(of: run) }
        let ending = await withDiscardingTaskGroup { group in
            group.addTask {
                await self.sendHeartbeats(until: commit)
                // The lock of a job that ignores its time limit is released without it, so the record cannot wait.
                guard self.lease.core.exceededLimit != nil else { return }
                guard !commit.isSent else { return await self.markTimeout(of: run) }
                await self.finish(self.ending(of: run, error: nil), after: commit, since: started)
            }
            defer { group.cancelAll() }
            do {
                try await self.lease.offering(commit) { try await self.callJob(for: run, completedBy: commit) }
                return self.ending(of: run, error: nil)
            } catch {
                return self.ending(of: run, error: error)
            }
        }
        await self.finish(ending, after: commit, since: started)
    }

    /// Calls the job, and cancels it when an operator says so.
    private func callJob(for run: JobRecord.Run, completedBy commit: PendingCommit) async throws {
        let scheduled = ScheduledRun(time: Date(seconds: run.time), attempt: run.earlierAttempts + 1, lease: self.lease)
        let record = self.begun.record
        let ordered = Wakeup()
        do {
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    try await self.scheduler.work(scheduled)
                    // A cancelled stream ends early without an error, so only a completion shows that the work is whole.
                    if !commit.isCompletedInMemory { try Task.checkCancellation() }
                }
                group.addTask { _ = await ordered.wait() }
                group.addTask {
                    try? await self.engine.jobRequests.watch(JobNotes.name(of: self.job.name), in: self.engine) {
                        stored in
                        guard let found = JobNotes(stored)?.cancellation(in: record) else { return }
                        self.state.withLock { $0.cancellation = found }
                        ordered.wake(.signal)
                    }
                }
                while try await group.next() != nil { group.cancelAll() }
            }
        } catch {
            throw self.state.withLock { $0.cancellation } ?? error
        }
    }

    /// Records that the run goes on, until the job ends or loses its lock.
    private func sendHeartbeats(until commit: PendingCommit) async {
        var last = self.now
        while (try? await self.job.sleep(for: Scheduler.lookInterval)) != nil {
            // The job's transaction locks the record.
            guard abs(self.now - last) >= Self.heartbeatInterval, !commit.isSent else { continue }
            var state = self.begun
            state.record.run?.heartbeat = self.now
            let written = try? await self.background.attempt {
                try await self.recorder.write(state, under: self.lease, asNextVersion: false)
            }
            if written != nil { last = self.now }
        }
    }

    private func ending(of run: JobRecord.Run, error: (any Error)?) -> Ending {
        func ending(_ outcome: JobEvent.Outcome, because error: (any Error)?, isToBeRecorded: Bool = true) -> Ending {
            var ended = run.ending(as: outcome, error: error, at: self.now)
            ended.retryAt = self.planner.retryTime(after: ended, error: error)
            return Ending(run: ended, error: error, isToBeRecorded: isToBeRecorded)
        }
        guard self.engine.isStillHeld(self.lease) else {
            let loss = self.engine.lossError(of: self.lease.core)
            if self.lease.core.exceededLimit != nil { return ending(.timedOut, because: loss) }
            return ending(
                .interrupted,
                because: error is CancellationError ? loss : error ?? loss,
                isToBeRecorded: false
            )
        }
        guard let error else { return ending(.succeeded, because: nil) }
        // During a shutdown, an error can also come from what has stopped before the job.
        let isInterrupted = (Task.isCancelled || self.background.isStopping) && !(error is CancelledRun)
        return ending(isInterrupted ? .interrupted : .failed, because: error)
    }

    /// Reports the first ending, and keeps the lock while the store refuses its record.
    private func finish(_ seen: Ending, after commit: PendingCommit, since started: Engine.Instant) async {
        guard !self.state.withLock({ exchange(&$0.isEnding, with: true) }) else { return }
        let duration = started.duration(to: self.engine.now)
        var ending = commit.isSent ? await self.decideByCommit(seen) : seen
        if commit.isCommittedInMemory { ending = self.success(despite: seen) }
        self.state.withLock { $0.ending = ending }
        self.scheduler.progress.report(
            ending.run,
            as: ending.run.outcome ?? .failed,
            after: duration,
            error: ending.error
        )
        guard ending.isToBeRecorded else { return }
        let ended = self.state(self.begun, endedBy: ending.run)
        let write = { try await self.recorder.write(ended, under: self.lease) != nil }
        guard ending.run.completion == nil else { return await self.insist(on: write) }
        // Without this record, the attempt counts as one whose process has died.
        do { _ = try await write() } catch { self.scheduler.progress.report(ending.run, as: .unrecorded, error: error) }
    }

    private func state(_ state: JobState, endedBy run: JobRecord.Run) -> JobState {
        var state = state
        var planner = self.planner
        planner.lastEnded = run
        planner.reconcile(&state, at: self.job.time)
        return state
    }

    /// Repeats a write that returns whether the store has the end.
    private func insist(on write: () async throws -> Bool, while isWanted: () -> Bool = { true }) async {
        do {
            guard try await self.background.insisting(while: isWanted, write) else { return }
            self.state.withLock { $0.isSettled = true }
        } catch {
            self.state.withLock { $0.failure = error }
        }
    }

    // MARK: - A commit by the job

    /// Returns what tells the next holder of the lock that an attempt without an end has reached its time limit.
    ///
    /// The record cannot: the job's transaction locks it, and may still commit.
    private func timeoutMarker(of run: JobRecord.Run) throws -> CompletionRecord? {
        guard self.engine.transactions != nil, self.job.options.atMost != nil, let token = run.token else { return nil }
        return try CompletionRecord(
            of: self.job.name,
            suffix: "timeout-\(token.rawValue)/done",
            retention: Limits.maximumLease,
            on: self.job.locks
        )
    }

    private func markTimeout(of run: JobRecord.Run) async {
        do {
            try await self.timeoutMarker(of: run)?.write(.failed)
            self.state.withLock { $0.isMarked = true }
        } catch {
            self.background.warn("record of a run was not written", error: error)
        }
    }

    /// Returns the record of a success, with a version that no other write of this attempt replaces.
    private func commitRecord(of run: JobRecord.Run) throws -> CommitRecord {
        guard self.begun.isRecorded else {
            throw LockError(
                .unsupported,
                "the store keeps no record of \(self.job.name); run the output of `holdfast sql`"
            )
        }
        let state = self.state(self.begun, endedBy: run.ending(as: .succeeded, at: self.now))
        let stored = StoredJob(state.record.content, after: state.stored, token: self.lease.fencingToken, steps: 2)
        return .job(stored, retention: self.recorder.retention(of: state))
    }

    /// Returns the ending of a job whose transaction has the record: it has succeeded if and only if that has committed.
    private func decideByCommit(_ seen: Ending) async -> Ending {
        var begun = self.begun
        begun.record.run?.heartbeat = self.now
        let found = try? await self.background.insisting {
            // The write waits for a commit that is still on its way.
            _ = try await self.recorder.write(begun, under: self.lease, asNextVersion: false)
            return try await self.recorder.read()
        }
        var ending = seen
        if var found, found.record.run?.token == seen.run.token, found.record.run?.outcome == .succeeded {
            ending = self.success(despite: seen)
            found.record.amend(ending.run)
            let write = { [found] in try await self.recorder.write(found, under: self.lease) }
            // Without an error, only the duration is missing.
            _ = try? await ending.run.error == nil ? write() : self.background.insisting(write)
        } else if seen.run.outcome != .succeeded {
            return seen
        } else if found?.record.run?.time == self.time {
            ending.error = LockError.uncommittedRun
            ending.run.outcome = .interrupted
        }
        ending.isToBeRecorded = false
        return ending
    }

    /// Returns the ending of a job whose transaction has committed.
    private func success(despite seen: Ending) -> Ending {
        // The cancellation of a job that has committed is a part of any deployment.
        let error = seen.run.outcome == .interrupted ? nil : seen.error
        return Ending(run: seen.run.ending(as: .succeeded, error: error, at: self.now), error: seen.error)
    }

    // MARK: - An end without the lock

    /// Writes an end that could not be written before the lock was lost, unless another process runs the job by now.
    private func recordAfterLoss() async {
        guard let run = self.unrecorded else { return }
        defer { self.reportIfUnrecorded() }
        // A task that is cancelled has already waited for the store.
        guard !Task.isCancelled || self.state.withLock({ $0.failure == nil }) else { return }
        let deadline = self.now + Double(JobPlanner.outageAllowance)
        let ended = self.state(self.begun, endedBy: run)
        var planner = self.planner
        planner.lastEnded = run
        await self.insist {
            if try await self.recorder.write(ended, under: self.lease) != nil { return true }
            return try await self.recorder.reconcileIfFree(by: planner, within: RestartGuard.delay)
        } while: {
            self.now < deadline
        }
    }

    private func reportIfUnrecorded() {
        guard let run = self.unrecorded, !self.state.withLock({ exchange(&$0.isSettled, with: true) || $0.isMarked })
        else { return }
        self.scheduler.progress.report(run, as: .unrecorded, error: self.state.withLock { $0.failure })
    }
}

extension RunOperation: LeaseWatcher {
    /// The end of the service is the deadline of the record: the process may exit before the store answers.
    func leaseWasLost() {
        if self.lease.core.loss == .stopped { self.reportIfUnrecorded() }
    }
}
