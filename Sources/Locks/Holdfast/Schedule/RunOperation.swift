// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// What one process does for one time of a schedule: it runs the job, finds its record, or is too late.
final class RunOperation: Sendable {
    /// The pause after the store did not answer.
    private static let pauseAfterOutage: Duration = .seconds(1)
    /// How often a run in progress is looked for; see ``StartWindow``.
    private static let watchInterval: Duration = .seconds(10)
    /// How often a process that stops checks whether another one has copied its record.
    private static let handOverInterval: Duration = .milliseconds(20)

    /// The end of an attempt to run the job.
    private struct Ending {
        let outcome: JobEvent.Outcome
        var error: (any Error)?
        /// Whether the job returned without an error, possibly after the loss of its lock.
        var hasReturned = false

        /// The record that this process has to write.
        var record: CompletionRecord.Kind? {
            switch self.outcome {
            case .succeeded: .done
            case .failed, .timedOut: .failed
            case .interrupted, .succeededElsewhere, .failedElsewhere, .missed, .unrecorded: nil
            }
        }
    }

    private let job: ScheduledJob
    private let time: Date
    private let progress: JobProgress
    private let work: ScheduledJob.Work
    private let completion: CompletionRecord
    private let window: Mutex<StartWindow>
    /// The end of the present attempt, once it is known.
    private let ending = Mutex<Ending?>(nil)
    /// The result of writing the record under the lock.
    private let recording = Mutex<Result<Void, any Error>?>(nil)

    private var locks: LockService { self.job.locks }
    private var engine: Engine { self.job.locks.engine }
    private var isOpen: Bool { self.window.withLock { $0.isOpen(at: self.job.clock()) } }
    /// The label of the job's lock, which tells other processes the time that it is held for.
    private var label: String { self.time.formatted(.iso8601) }

    init(job: ScheduledJob, time: Int64, progress: JobProgress, work: @escaping ScheduledJob.Work) throws {
        self.job = job
        self.time = Date(seconds: time)
        self.progress = progress
        self.work = work
        self.completion = try job.completionRecord(of: time)
        self.window = Mutex(StartWindow(time: time, next: job.schedule.next(after: time), missed: job.missed))
    }

    /// Runs the job unless another process does, and waits for a store that does not answer.
    ///
    /// - Throws: The error that ends the schedule.
    func run() async throws {
        let ending = try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await self.watchRunInProgress() }
            defer { group.cancelAll() }
            return try await self.attemptUntilEnded()
        }
        let refusal = if let record = ending.record { await self.completeRecord(record) } else { (any Error)?.none }
        if let error = ending.error {
            if ending.record == .failed, !self.job.continuesAfterFailure { throw error }
            if ending.outcome == .interrupted, Task.isCancelled, (error as? LockError)?.code != .lost { throw error }
        }
        if let refusal { throw refusal }
    }

    private func attemptUntilEnded() async throws -> Ending {
        while true {
            try Task.checkCancellation()
            do {
                try await self.attempt()
            } catch let error as LockError where error.isOutage || error.code == .lost {
                if self.ending.withLock({ $0 == nil }) {
                    guard self.engine.state.withLock({ $0.phase != .stopped }) else { throw self.engine.stoppedError }
                    self.window.withLock { $0.noteOutage() }
                    guard self.isOpen else { return self.end(Ending(outcome: .missed, error: error)) }
                    try await self.job.sleep(for: Self.pauseAfterOutage)
                }
            }
            guard let ending = self.ending.withLock({ $0.take() }) else { continue }
            // A run that lost its lock was cancelled. The next process that gets the lock starts it again.
            if ending.outcome != .interrupted || ending.hasReturned || Task.isCancelled { return ending }
        }
    }

    /// Acquires the lock and runs the job; ``ending`` has the result.
    private func attempt() async throws {
        guard try await self.isDue() else { return }
        var options = self.job.lockOptions
        options.label = self.label
        let lease = try await self.locks.acquireForNewOwner(AcquireCall(resource: self.job.name, options: options))
        try await self.locks.holding([lease]) {
            // Another process may have run the job while this one waited for the lock.
            guard try await self.isDue() else { return }
            try lease.checkValid()
            await self.runJob(under: lease)
        }
    }

    /// Returns whether the job still has to run, and otherwise ends the attempt.
    private func isDue() async throws -> Bool {
        if let record = try await self.completion.read() {
            self.end(Ending(outcome: record == .done ? .succeededElsewhere : .failedElsewhere))
            return false
        }
        // Checked after the reply, which can have taken any time.
        guard self.isOpen else {
            self.end(Ending(outcome: .missed))
            return false
        }
        try Task.checkCancellation()
        return true
    }

    /// Runs the job, and writes its record before the lock is released.
    private func runJob(under lease: Lease) async {
        let (started, now) = (self.engine.now, self.job.clock())
        self.window.withLock { $0.noteRunning(asked: now, answered: now) }
        // The lock of a job that ignores its time limit is released without it, so the record cannot wait for its end.
        async let _: Void = self.recordTimeLimit(of: lease, since: started)
        var error: (any Error)?
        do {
            try await self.work(ScheduledRun(time: self.time, lease: lease))
        } catch let thrown {
            error = thrown
        }
        await self.record(self.ending(under: lease, error: error), since: started)
    }

    private func ending(under lease: Lease, error: (any Error)?) -> Ending {
        guard self.engine.isStillHeld(lease) else {
            let loss = self.engine.lossError(of: lease.core)
            if lease.core.exceededLimit != nil { return Ending(outcome: .timedOut, error: loss) }
            let cause = error is CancellationError ? loss : error ?? loss
            return Ending(outcome: .interrupted, error: cause, hasReturned: error == nil)
        }
        guard let error else { return Ending(outcome: .succeeded) }
        // A job that failed has run; one that was cut short has not.
        return Ending(outcome: Task.isCancelled ? .interrupted : .failed, error: error)
    }

    private func recordTimeLimit(of lease: Lease, since started: Engine.Instant) async {
        guard self.job.atMost != nil else { return }
        // The loss of the lock cancels this task, and so does the end of the job.
        _ = await Wakeup().wait()
        guard lease.core.exceededLimit != nil, self.ending.withLock({ $0 == nil }) else { return }
        await self.record(self.ending(under: lease, error: nil), since: started)
    }

    private func record(_ ending: Ending, since started: Engine.Instant) async {
        let ending = self.end(ending, after: started.duration(to: self.engine.now))
        guard let record = ending.record else { return }
        let result = await self.write(record)
        self.recording.withLock { if case .success? = $0 {} else { $0 = result } }
    }

    private func write(_ record: CompletionRecord.Kind) async -> Result<Void, any Error> {
        do {
            try await self.completion.set(record) { self.isOpen }
            return .success(())
        } catch {
            return .failure(error)
        }
    }

    /// Ends the attempt and reports it, unless it has ended.
    ///
    /// - Returns: The ending that counts.
    @discardableResult
    private func end(_ ending: Ending, after duration: Duration? = nil) -> Ending {
        let earlier = self.ending.withLock { known in
            defer { known = known ?? ending }
            return known
        }
        if let earlier { return earlier }
        let run = JobEvent.Run(time: self.time, outcome: ending.outcome, duration: duration, error: ending.error)
        self.progress.report(run)
        return ending
    }

    // MARK: - Outages and long runs

    /// Keeps the start window open while a process runs the job, so that this one can take over at any time.
    private func watchRunInProgress() async throws {
        while true {
            try await self.job.sleep(for: Self.watchInterval)
            let asked = self.job.clock()
            do {
                let holders = try await self.locks.holders(of: self.job.name)
                guard holders.contains(where: { $0.owner?.label == self.label }) else { continue }
                guard try await self.completion.read() == nil else { return }
                self.window.withLock { $0.noteRunning(asked: asked, answered: self.job.clock()) }
            } catch {
                self.window.withLock { $0.noteOutage() }
            }
        }
    }

    /// Makes sure that other processes find the record of a run, after its lock is gone.
    ///
    /// - Returns: The error of a store that refuses the record.
    private func completeRecord(_ record: CompletionRecord.Kind) async -> (any Error)? {
        var result = self.recording.withLock { $0 }
        // A task that is cancelled has already waited for the store.
        if case .failure? = result, !Task.isCancelled { result = await self.write(record) }
        if case .failure(let error)? = result {
            self.progress.report(JobEvent.Run(time: self.time, outcome: .unrecorded, duration: nil, error: error))
            return (error as? LockError)?.isOutage == true ? nil : error
        }
        let isLeaving = Task.isCancelled || (record == .failed && !self.job.continuesAfterFailure)
        if isLeaving, self.completion.endsWithProcess { await self.awaitCopy() }
        return nil
    }

    /// Waits until a process that waited for the lock has copied the record, for the outage timeout at most.
    private func awaitCopy() async {
        let deadline = self.engine.now.advanced(by: self.engine.configuration.outageTimeout)
        while (try? await self.locks.status(of: self.job.name).isFree) == false,
            (try? await self.locks.holders(of: self.completion.resource).count) == 1,
            self.engine.now < deadline
        {
            guard await self.engine.pauseUncancelled(for: Self.handOverInterval) else { return }
        }
    }
}
