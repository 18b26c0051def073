// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// What one process does for one time of a schedule: it runs the job, finds that it has run, or is too late.
final class RunOperation: Sendable {
    /// How often a run is begun whose process dies each time.
    static let maximumAttempts = 3
    /// After how long in the queue a process checks whether it is too late, as behind a holder that is no run.
    private static let longestWait: Duration = .seconds(60)
    /// How often a run in progress is looked for; see ``StartWindow``.
    private static let watchInterval: Duration = .seconds(10)
    /// How often a process that stops checks whether another one has copied its completion record.
    private static let handOverInterval: Duration = .milliseconds(20)

    /// The end of an attempt to run the job.
    private struct Ending {
        let outcome: JobEvent.Outcome
        var error: (any Error)?
        /// Whether the error is one of the job in this process.
        var isOwn = true
    }

    private struct State {
        var window: StartWindow
        /// The end of the present attempt, once it is known.
        var ending: Ending?
        /// The token of an attempt that was cut short in this process, which has therefore not died of it.
        var survived: FencingToken?
        /// Whether the record of the schedule has the end of the run.
        var isRecorded = false
        /// Whether the completion record exists.
        var isMarked = false
        /// Why one of the two could not be written.
        var failure: (any Error)?
    }

    /// The time of the schedule, in seconds since 1970.
    let time: Int64
    private let scheduler: Scheduler
    private let completion: CompletionRecord
    private let state: Mutex<State>

    private var job: ScheduledJob { self.scheduler.job }
    private var recorder: JobRecorder { self.scheduler.recorder }
    private var background: BackgroundWork { self.scheduler.background }
    private var engine: Engine { self.job.locks.engine }
    private var date: Date { Date(seconds: self.time) }
    private var isOpen: Bool { self.state.withLock { $0.window.isOpen(at: self.job.clock()) } }
    private var hasEnding: Bool { self.state.withLock { $0.ending != nil } }

    init(for time: Int64, by scheduler: Scheduler, seenWorkingAt seen: Double? = nil) throws {
        let job = scheduler.job
        var window = StartWindow(time: time, next: job.schedule.next(after: time), missed: job.missed)
        if let seen { window.noteRunning(asked: seen, answered: seen, isWorking: true) }
        (self.time, self.scheduler) = (time, scheduler)
        self.completion = try job.completionRecord(of: time)
        self.state = Mutex(State(window: window))
    }

    /// Runs the job unless another process does, and waits for a store that fails.
    ///
    /// - Returns: Whether the time is dealt with; not if the run for an earlier one has to be finished first.
    /// - Throws: The error that ends the schedule.
    @discardableResult
    func run() async throws -> Bool {
        let ending = try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await self.watchRunInProgress() }
            defer { group.cancelAll() }
            return try await self.attemptUntilEnded()
        }
        guard let ending else { return false }
        let isFatal = ending.outcome.completion == .failed && ending.isOwn && !self.job.continuesAfterFailure
        await self.completeRecords(of: ending, isLeaving: isFatal || Task.isCancelled)
        if let error = ending.error {
            if isFatal { throw error }
            if ending.outcome == .interrupted, Task.isCancelled, (error as? LockError)?.code != .lost { throw error }
        }
        return true
    }

    private func attemptUntilEnded() async throws -> Ending? {
        while true {
            try Task.checkCancellation()
            do {
                try await self.background.retrying(while: self.isOpenAfterOutage) {
                    // The loss of the lock is a part of the ending.
                    do { try await self.attempt() } catch is LockError where self.hasEnding {}
                }
            } catch  where self.background.waitsOut(error) {
                self.end(Ending(outcome: .missed, error: error))
            }
            // A run that lost its lock was cancelled. The next process that gets the lock starts it again.
            guard let ending = self.state.withLock({ $0.ending.take() }) else { return nil }
            if ending.outcome != .interrupted || Task.isCancelled { return ending }
        }
    }

    private func isOpenAfterOutage() -> Bool {
        self.state.withLock { $0.window.noteOutage() }
        return self.isOpen
    }

    /// Acquires the lock and runs the job; without an ending afterwards, the run is postponed.
    private func attempt() async throws {
        guard let lease = try await self.acquireWhileDue() else { return }
        try await self.job.locks.holding([lease]) {
            // Another process may have run the job while this one waited for the lock.
            let reading = try await self.recorder.read()
            guard try await self.isDue(by: reading, under: lease) else { return }
            try await self.runJob(after: reading, under: lease)
        }
    }

    private func acquireWhileDue() async throws -> Lease? {
        var options = self.job.lockOptions
        // The label tells other processes the time that the lock is held for.
        (options.label, options.waitLimit) = (self.date.text, Self.longestWait)
        while try await self.isDue(by: self.recorder.read(), under: nil) {
            do {
                return try await self.job.locks.standBy(for: self.job.name, options: options, as: self.background)
            } catch let error as LockError where error.code == .timeout {
                guard self.isOpen else {
                    self.end(Ending(outcome: .missed, error: error))
                    return nil
                }
            }
        }
        return nil
    }

    /// Returns whether the job has to run now, and otherwise ends the attempt.
    private func isDue(by reading: JobRecorder.Reading, under lease: Lease?) async throws -> Bool {
        let marker = try await self.completion.read()
        // Decided after the replies, which can have taken any time.
        let verdict = self.state.withLock { state in
            state.window.record = reading.record
            return state.window.verdict(completion: marker, at: self.job.clock())
        }
        switch verdict {
        case .run:
            try Task.checkCancellation()
            return true
        case .postponed: break
        case .missed: self.end(Ending(outcome: .missed))
        case .adopt(let completion):
            let change = self.recordEnd(Ending(outcome: completion == .done ? .succeeded : .failed))
            // If this fails, the next look at the record finds the run again.
            await self.writeOnce {
                guard let lease else { return try await self.recorder.changeIfFree(change) }
                return try await self.recorder.write(after: reading, under: lease, change: change) != nil
            }
            fallthrough
        case .ended(let completion):
            self.end(Ending(outcome: completion == .done ? .succeededElsewhere : .failedElsewhere))
        }
        return false
    }

    /// Records the beginning, runs the job, and records its end before the lock is released.
    private func runJob(after reading: JobRecorder.Reading, under lease: Lease) async throws {
        let now = self.job.clock()
        var run = JobRecord.Run(time: self.time, owner: lease.owner, token: lease.fencingToken, started: now)
        if let last = reading.record.run, last.time == self.time {
            let hasCrashed = last.outcome == nil && last.token != self.state.withLock { $0.survived }
            run.crashes = last.crashes + (hasCrashed ? 1 : 0)
        }
        guard run.crashes < Self.maximumAttempts else {
            let message = "the run was begun \(run.crashes) times, and each time its process died or lost the lock"
            let ending = Ending(outcome: .failed, error: LockError(.limitReached, message), isOwn: false)
            return await self.record(self.end(ending), after: reading, under: lease)
        }
        self.state.withLock { $0.survived = lease.fencingToken }
        guard let begun = try await self.recorder.write(after: reading, under: lease, change: { $0.begin(run) }) else {
            throw LockError(.lost, "the lock on \(self.job.name) was lost before the run")
        }
        try lease.checkValid()
        self.background.noteSuccess()
        self.state.withLock { state in
            if self.recorder.isKept { state.window.record = begun.record }
            state.window.noteRunning(asked: now, answered: now)
        }
        let started = self.engine.now
        // The lock of a job that ignores its time limit is released without it, so the record cannot wait for its end.
        async let _: Void = self.recordTimeLimit(of: lease, after: begun, since: started)
        var error: (any Error)?
        do { try await self.scheduler.work(ScheduledRun(time: self.date, lease: lease)) } catch let thrown {
            error = thrown
        }
        let ending = self.end(self.ending(under: lease, error: error), after: started.duration(to: self.engine.now))
        await self.record(ending, after: begun, under: lease)
    }

    private func ending(under lease: Lease, error: (any Error)?) -> Ending {
        guard self.engine.isStillHeld(lease) else {
            let loss = self.engine.lossError(of: lease.core)
            if lease.core.exceededLimit != nil { return Ending(outcome: .timedOut, error: loss) }
            // A job that always outlasts its lock must not be repeated for ever.
            if error == nil { self.state.withLock { $0.survived = nil } }
            return Ending(outcome: .interrupted, error: error is CancellationError ? loss : error ?? loss)
        }
        guard let error else { return Ending(outcome: .succeeded) }
        // A job that failed has run; one that was cut short has not.
        return Ending(outcome: Task.isCancelled ? .interrupted : .failed, error: error)
    }

    /// Ends the attempt and reports it, unless it has ended.
    ///
    /// - Returns: The ending that counts.
    @discardableResult
    private func end(_ ending: Ending, after duration: Duration? = nil) -> Ending {
        let earlier = self.state.withLock { state in
            defer { state.ending = state.ending ?? ending }
            return state.ending
        }
        if let earlier { return earlier }
        let run = JobEvent.Run(time: self.date, outcome: ending.outcome, duration: duration, error: ending.error)
        self.scheduler.progress.report(run)
        return ending
    }

    // MARK: - Records

    /// Returns the change of the record for an ending; it undoes neither an end nor a later run.
    private func recordEnd(_ ending: Ending) -> @Sendable (inout JobRecord) -> Void {
        let (time, outcome, now) = (self.time, ending.outcome, self.job.clock())
        let error = ending.error.map { "\($0)" }
        return { record in
            if let run = record.run, run.completion == nil ? run.time > time : run.time == time { return }
            guard !record.isPast(time) else { return }
            record.end(time, as: outcome, error: error, at: now)
        }
    }

    /// Writes both records of a run, and keeps the lock while the store refuses them.
    private func record(_ ending: Ending, after reading: JobRecorder.Reading, under lease: Lease) async {
        let change = self.recordEnd(ending)
        guard let completion = ending.outcome.completion else {
            // Without this record, the attempt counts as one whose process has died.
            if self.engine.isStillHeld(lease) {
                await self.writeOnce { try await self.recorder.write(after: reading, under: lease, change: change) }
            }
            return
        }
        await self.insist {
            guard !self.state.withLock({ $0.isRecorded }) else { return }
            let written = try await self.recorder.write(after: reading, under: lease, change: change)
            if written != nil, self.recorder.isKept { self.state.withLock { $0.isRecorded = true } }
        }
        await self.mark(completion)
    }

    /// Writes the completion record, which needs no lock, and which earlier versions look for.
    private func mark(_ completion: Completion) async {
        guard !self.state.withLock({ $0.isMarked }) else { return }
        await self.insist {
            try await self.completion.write(completion)
            self.state.withLock { $0.isMarked = true }
        }
    }

    /// Makes a write without which the schedule can go on, and logs its failure.
    private func writeOnce<Reply>(_ write: () async throws -> Reply) async {
        do { _ = try await write() } catch {
            if !(error is CancellationError) { self.background.warn("record of a run was not written", error: error) }
        }
    }

    private func insist(_ write: () async throws -> Void) async {
        // Once the schedule has its record, the other one must not keep the next run from starting.
        let next = self.job.schedule.next(after: Int64(self.job.clock())) ?? .min
        do {
            try await self.background.insisting(
                while: { self.state.withLock { $0.isRecorded } ? self.job.clock() < Double(next) : self.isOpen },
                write
            )
        } catch {
            self.state.withLock { $0.failure = error }
        }
    }

    private func recordTimeLimit(of lease: Lease, after begun: JobRecorder.Reading, since started: Engine.Instant) async
    {
        guard self.job.atMost != nil else { return }
        // The loss of the lock cancels this task, and so does the end of the job.
        _ = await Wakeup().wait()
        guard lease.core.exceededLimit != nil, !self.hasEnding else { return }
        let ending = self.end(self.ending(under: lease, error: nil), after: started.duration(to: self.engine.now))
        await self.record(ending, after: begun, under: lease)
    }

    /// Writes what could not be written while the lock was held.
    private func completeRecords(of ending: Ending, isLeaving: Bool) async {
        guard let completion = ending.outcome.completion else { return }
        // A task that is cancelled has already waited for the store.
        if !Task.isCancelled {
            await self.mark(completion)
            // If the lock is not free, its holder adopts the completion record.
            if !self.state.withLock({ $0.isRecorded }) {
                await self.writeOnce { try await self.recorder.changeIfFree(self.recordEnd(ending)) }
            }
        }
        let state = self.state.withLock { $0 }
        if !state.isMarked, !state.isRecorded {
            let run = JobEvent.Run(time: self.date, outcome: .unrecorded, duration: nil, error: state.failure)
            self.scheduler.progress.report(run)
        }
        if isLeaving, state.isMarked, self.completion.endsWithProcess { await self.awaitCopy() }
    }

    // MARK: - Long runs, and earlier versions

    /// Keeps the start window open while a process runs the job, so that this one can take over at any time.
    private func watchRunInProgress() async throws {
        while true {
            try await self.job.sleep(for: Self.watchInterval)
            let asked = self.job.clock()
            do {
                let holders = try await self.job.locks.holders(of: self.job.name)
                guard holders.contains(where: { $0.owner?.label == self.date.text }) else { continue }
                guard try await self.completion.read() == nil else { return }
                self.state.withLock { $0.window.noteRunning(asked: asked, answered: self.job.clock()) }
            } catch {
                self.state.withLock { $0.window.noteOutage() }
            }
        }
    }

    /// Waits until a process that waited for the lock has copied the completion record, for the outage timeout at most.
    private func awaitCopy() async {
        let deadline = self.engine.now.advanced(by: self.engine.configuration.outageTimeout)
        while (try? await self.job.locks.status(of: self.job.name).isFree) == false,
            (try? await self.job.locks.holders(of: self.completion.resource).count) == 1,
            self.engine.now < deadline
        {
            guard await self.engine.pauseUncancelled(for: Self.handOverInterval) else { return }
        }
    }
}
