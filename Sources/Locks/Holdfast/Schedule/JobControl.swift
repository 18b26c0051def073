// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// What an operator can do with a job.
///
/// All of it goes through the store, without a connection to any process.
package struct JobControl: Sendable {
    /// Why nothing was done, or why it is not known what was.
    package struct Refusal: Error, CustomStringConvertible {
        /// The reasons, whose names are codes of the HTTP API.
        package enum Reason: String, Sendable {
            case unknownJob, busy, nothingFailed, noProcess, requestLost
            case notScheduled, succeeded, outcomeUnknown, nothingOpen, notRunning, stillRunning
        }

        /// The reason.
        package let reason: Reason
        /// One sentence for people.
        package let description: String
    }

    /// How long the processes have to take a request; more than twice the interval of ``RequestWatch``.
    static let answerTimeout: Duration = .seconds(12)
    /// How long to wait for the lock of a record.
    static let lockTimeout: Duration = .seconds(5)
    private static let pollInterval: Duration = .milliseconds(200)
    /// How long the store keeps a pause, and anything that must outlast every older record.
    private static let longestRetention: Duration = .seconds(10 * 366 * 24 * 60 * 60)
    /// How long a resume counts: the longest window for a missed time.
    private static let resumeRetention: Duration = .seconds(366 * 24 * 60 * 60)

    let name: Resource
    let locks: LockService

    var engine: Engine { self.locks.engine }

    /// Creates the control of a job, without a request to the store.
    package init(of name: Resource, on locks: LockService) {
        self.name = name
        self.locks = locks
    }

    // MARK: - Pauses

    /// Pauses or resumes the job; a run in progress goes on.
    ///
    /// - Returns: Whether that has changed anything.
    @discardableResult
    package func setPaused(_ isPaused: Bool, by actor: String, reason: String?) async throws -> Bool {
        let state = try await self.read()
        let time = self.engine.jobTime
        let now = state.record.trustsStoreClock ? time.store ?? time.host : time.host
        return try await self.changeNotes { notes in
            guard isPaused != (notes.pause != nil) else { return }
            if isPaused {
                notes.pause = JobPause(since: now, actor: actor, reason: reason)
            } else {
                notes.resume(state.record.schedule.flatMap(Schedule.parse), at: now)
            }
        }
    }

    // MARK: - Open times

    /// Returns the oldest open time from one on, unless its run is unfinished.
    package func firstOpenTime(from start: Int64) async throws -> Int64? {
        var state = try await self.read()
        self.engine.settle(&state)
        return state.record.openRanges.firstTime(from: start)
    }

    /// Closes open times without a run.
    ///
    /// - Parameter time: One time; `nil` for all, those that are only counted and an error after a commit too.
    /// - Returns: How many were closed.
    /// - Throws: ``Refusal``, or an error of the store.
    package func dismiss(_ time: Int64?) async throws -> Int {
        try await self.changeRecord(with: self.read().notes) { state, _, now in
            // A time that is overdue can be dismissed, also while it may still run.
            if let schedule = state.record.schedule.flatMap(Schedule.parse), state.notes.pause == nil {
                state.pass(through: Int64(now) - MissedRuns.skip.reach, of: schedule, at: now)
            }
            let before = state.record
            var ranges = before.openRanges
            if let time { ranges = ranges.compactMap { $0.part(from: time)?.part(before: time + 1) } }
            state.record.dismiss(ranges.map(\.times))
            if time == nil { state.record.times.forgotten = 0 }
            if let run = before.run, run.completion == .done, run.time == time ?? run.time {
                state.record.run?.error = nil
            }
            guard state.record != before else {
                throw self.refusal(
                    .nothingOpen,
                    saying: "has no open time" + (time.map { " \(Date(seconds: $0).text)" } ?? "")
                )
            }
            return ranges.total + before.times.forgotten - state.record.times.forgotten
        }
    }

    /// Ends the run in progress or its retries, and waits until it has ended; its time stays open unless it succeeds.
    ///
    /// - Returns: The run with its outcome.
    /// - Throws: ``Refusal``, or an error of the store.
    package func cancel(by actor: String) async throws -> JobRecord.Run {
        let seen = try await self.read().record
        guard let run = seen.unfinishedRun else { throw self.refusal(.notRunning, saying: "has no run in progress") }
        let order = JobNotes.Cancellation(time: run.time, request: seen.request?.id, actor: actor)
        try await self.changeNotes { $0.cancellation = order }
        do { return try await self.awaitEnd(of: run) } catch let error as LockError {
            throw self.refusal(
                .stillRunning,
                saying: "is being cancelled, but its end cannot be read (\(error.message))"
            )
        }
    }

    private func awaitEnd(of run: JobRecord.Run) async throws -> JobRecord.Run {
        let deadline = self.engine.now.advanced(by: Self.answerTimeout)
        while self.engine.now < deadline {
            let state = try await self.read()
            guard state.notes.cancellation(in: state.record) != nil else { return Self.end(of: run, in: state.record) }
            // Without a holder, nobody else would record the end soon.
            if try await self.locks.holders(of: self.name).isEmpty { try await self.endCancelledRun(by: state.notes) }
            try await self.pause()
        }
        throw self.refusal(
            .stillRunning,
            saying: "ignores its cancellation, or runs in a process of 0.4 or one that has died; stop that process"
        )
    }

    private func endCancelledRun(by notes: JobNotes) async throws {
        do {
            try await self.changeRecord(with: notes) { state, _, now in
                if let reason = notes.cancellation(in: state.record) { state.record.giveUp(because: reason, at: now) }
            }
        } catch let refusal as Refusal where refusal.reason == .busy {
            // A process has come first, and finds the order itself.
        }
    }

    /// Returns how a run has ended, although the next one may have begun.
    private static func end(of run: JobRecord.Run, in record: JobRecord) -> JobRecord.Run {
        if let last = record.run, last.time == run.time { return last }
        let open = record.times.open.first { $0.contains(run.time) }
        return JobRecord.Run(time: run.time, outcome: open?.reason ?? .succeeded, error: open?.error)
    }

    func pause() async throws {
        try await self.engine.clock.sleep(until: self.engine.clock.now.advanced(by: Self.pollInterval), tolerance: nil)
    }

    /// Removes the records of a job that no process has any more.
    ///
    /// - Throws: ``Refusal`` if there are none; ``LockError`` with code ``LockError/Code/timeout`` while the job runs.
    package func forget() async throws {
        _ = try await self.read()
        let retention = try self.retention(ofRemoval: .milliseconds(1))
        for name in [self.name, JobNotes.name(of: self.name)] {
            guard try await self.engine.jobStore().job(named: name)?.isRemoved == false else { continue }
            try await self.withRecord(name) { try await self.write("", after: $0, under: $1, keptFor: retention) }
        }
    }

    // MARK: - Records

    func read() async throws -> JobState {
        let state = try await self.engine.state(ofJob: self.name)
        let isAnnounced = state.announcement(at: self.engine.jobTime.host) != nil
        guard state.isListed || state.notes.pause != nil || isAnnounced, state.stored.flatMap(JobNotes.init) == nil
        else {
            throw self.unknownJob
        }
        return state
    }

    /// Changes the notes of the job, and returns whether they are different.
    @discardableResult
    func changeNotes(_ change: @escaping @Sendable (inout JobNotes) -> Void) async throws -> Bool {
        try await self.withRecord(JobNotes.name(of: self.name)) { stored, lease in
            let before = stored.flatMap(JobNotes.init) ?? JobNotes()
            var notes = before
            change(&notes)
            guard notes != before else { return false }
            let usual = notes.endedPauses.isEmpty ? .seconds(JobRecord.retention) : Self.resumeRetention
            let retention = notes.pause == nil ? try self.retention(ofRemoval: usual) : Self.longestRetention
            try await self.write(notes.content, after: stored, under: lease, keptFor: retention)
            return true
        }
    }

    /// Changes the settled record of the schedule; the closure also gets a fencing token and the time.
    func changeRecord<Result: Sendable>(
        with notes: JobNotes,
        _ change: @escaping @Sendable (inout JobState, FencingToken, Double) throws -> Result
    ) async throws -> Result {
        do {
            return try await self.withRecord(self.name) { stored, lease in
                guard let stored, !stored.isRemoved, !JobRecord(stored).isRetired else { throw self.unknownJob }
                var state = JobState(record: JobRecord(stored), notes: notes, stored: stored)
                let now = self.engine.jobTime.now(for: state.record)
                self.engine.settle(&state)
                let result = try change(&state, lease.fencingToken, now)
                let retention = state.record.retention(at: now)
                try await self.write(state.record.content, after: stored, under: lease, keptFor: retention)
                return result
            }
        } catch let error as LockError where error.code == .timeout {
            throw self.busy(because: error.blockers.first)
        }
    }

    func withRecord<Result: Sendable>(
        _ name: Resource,
        waitingAtMost limit: Duration = JobControl.lockTimeout,
        work: @escaping @Sendable (StoredJob?, Lease) async throws -> Result
    ) async throws -> Result {
        try await self.locks.withLock(name, waitingAtMost: limit) { lease in
            try await work(self.engine.jobStore().job(named: name), lease)
        }
    }

    func write(_ content: String, after previous: StoredJob?, under lease: Lease, keptFor retention: Duration)
        async throws
    {
        let stored = StoredJob(content, after: previous, token: lease.fencingToken)
        guard try await self.engine.jobStore().write(stored, under: lease.core.key, keptFor: retention) else {
            throw LockError(.lost, "the lock on \(lease.resource) was lost")
        }
    }

    func retention(ofRemoval usual: Duration) throws -> Duration {
        try self.engine.jobStore().needsTombstones ? Self.longestRetention : usual
    }

    private var unknownJob: Refusal { self.refusal(.unknownJob, saying: "has no record (`holdfast jobs` lists them)") }

    func busy(because holder: Holder?) -> Refusal {
        let process = holder?.owner?.process.name ?? "another process"
        return self.refusal(.busy, saying: "is busy: \(process) is running it, or holds its lock")
    }

    func refusal(_ reason: Refusal.Reason, saying text: String) -> Refusal {
        Refusal(reason: reason, description: "'\(self.name.name)' \(text)")
    }
}
