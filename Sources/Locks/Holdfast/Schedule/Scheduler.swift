// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// The loop of one process for one schedule.
///
/// At each time, and every 30 s in between, a process reads the record and asks its ``JobPlanner`` what is owed. For a run,
/// all processes queue for the lock of the job, and each reads the record again when it has the lock. So the clocks decide
/// only when a run starts; the store decides which process runs it, and the others stand by to restart it.
final class Scheduler: Sendable {
    /// The longest sleep, because the clock can be set and the record can change in the meantime.
    static let lookInterval: Duration = .seconds(30)
    /// After how long in the queue a process looks again.
    private static let longestWait: Duration = .seconds(60)
    /// The pauses while the store fails.
    private static let backoff = RetrySchedule(base: .milliseconds(500), cap: .seconds(5))

    /// What the loop remembers.
    private struct Memory {
        var planner: JobPlanner
        /// What was last read.
        var state: JobState?
        /// Why the last look has run nothing.
        var obstacle: (any Error)?
        var hasWarnedOfClock = false
    }

    /// What follows a look.
    private enum Step {
        case look
        case sleep(until: Double)
        case end((any Error)?)
    }

    let job: ScheduledJob
    let work: ScheduledJob.Work
    let background: BackgroundWork
    let recorder: JobRecorder
    let progress: JobProgress
    let restarts: RestartGuard
    /// Whether this process holds the lock for a run.
    private let isWorking = Atomic(false)
    private let request = Wakeup()

    private var engine: Engine { self.job.engine }

    init(of job: ScheduledJob, as background: BackgroundWork, work: @escaping ScheduledJob.Work) {
        self.job = job
        self.work = work
        self.background = background
        self.recorder = JobRecorder(of: job, as: background)
        self.progress = JobProgress(of: job)
        self.restarts = RestartGuard(of: job)
    }

    /// Runs the job whenever it is owed, until the task is cancelled, the work is stopped or no time is left.
    func run() async throws {
        let failure = await withTaskGroup(of: (any Error)?.self) { group in
            group.addTask {
                do { try await self.loop() } catch {
                    return error is CancellationError && Task.isCancelled ? nil : error
                }
                return nil
            }
            group.addTask {
                try? await self.engine.jobRequests.watch(self.job.name, in: self.engine) {
                    let record = JobRecord($0)
                    if record.request?.openUntil != nil || record.isRetired
                        || self.recorder.hasSeenLaterRun(than: record)
                    {
                        self.request.wake(.signal)
                    }
                }
                return nil
            }
            group.addTask {
                await self.awaitEndOfGracePeriod()
                return nil
            }
            var failure: (any Error)?
            for await error in group {
                failure = failure ?? error
                group.cancelAll()
            }
            return failure
        }
        if self.background.isUnscheduled { self.progress.reportEnd() }
        await self.recorder.fallback.awaitCopy()
        if let failure { throw failure }
    }

    private func awaitEndOfGracePeriod() async {
        var reasons = await self.background.stopRequest.wait()
        guard self.isWorking.load(ordering: .sequentiallyConsistent) else { return }
        let clock = self.engine.clock
        let end = clock.now + self.job.options.gracePeriod
        while reasons == .stopped { reasons = await self.background.stopRequest.wait(until: end, on: clock) }
    }

    private func loop() async throws {
        let planner = JobPlanner(schedule: self.job.schedule, options: self.job.options, start: Int64(self.job.clock()))
        var memory = Memory(planner: planner)
        var backoff = Self.backoff
        while !self.background.isStopping {
            try Task.checkCancellation()
            try self.engine.checkNotStopped()
            let step: Step
            do {
                step = try await self.background.attempt { try await self.look(&memory) }
                backoff.reset()
            } catch  where self.background.waitsOut(error) {
                self.noteOutage(error, in: &memory)
                try await self.job.sleep(for: self.engine.identifiers.pause(&backoff))
                continue
            }
            switch step {
            case .look: continue
            case .sleep(let time):
                await self.sleep(for: .seconds(min(max(0, time - self.now(in: memory)), Limits.maximumLease.inSeconds)))
            case .end(let error?): throw error
            case .end(nil): return
            }
        }
    }

    /// Reads the record, and runs what it owes or else reconciles it.
    private func look(_ memory: inout Memory) async throws -> Step {
        let read = try await self.read(into: &memory)
        let time = self.job.time
        var state = read
        memory.planner.reconcile(&state, at: time)
        let now = time.now(for: state.record)
        self.progress.follow(state.record, by: memory.planner)
        self.progress.reportMissed(in: read, by: memory.planner, at: now, error: memory.obstacle.take())
        try await self.recorder.announceIfBlocked(state, at: now)

        self.restarts.apply(to: &memory.planner)
        if let run = memory.planner.owedRun(in: state, at: now) {
            return try await self.standBy(for: run.time, with: &memory)
        }
        if state.record.content != read.stored?.content {
            // The others are about to restart a run of which only this process knows the end.
            let hasUnrecordedEnd = read.record.unfinishedRun != nil && state.record.unfinishedRun == nil
            let isWritten = try await self.recorder.reconcileIfFree(
                by: memory.planner,
                within: hasUnrecordedEnd ? RestartGuard.delay : nil
            )
            if isWritten { memory.planner.hasSeenListed = true }
        }
        return memory.planner.nextLook(in: state, after: now).map(Step.sleep) ?? .end(nil)
    }

    private func read(into memory: inout Memory) async throws -> JobState {
        let asked = self.engine.now
        let state = try await self.engine.jobLooks.run { try await self.recorder.read() }
        if memory.state == nil { try await self.restarts.noteFirstLook(at: state) }
        let time = self.job.time
        let now = time.now(for: state.record)
        if memory.state == nil { memory.planner.start += Int64(now - time.host) }
        memory.planner.start = min(memory.planner.start, Int64(now))
        if asked.duration(to: self.engine.now) > self.engine.configuration.outageTimeout {
            memory.planner.lastOutage = now
            self.restarts.noteOutage()
        }
        memory.state = state
        if state.isListed { memory.planner.hasSeenListed = true }
        if state.notes.pause == nil { memory.planner.lag = time.agrees ? max(0, (time.store ?? now) - now) : 0 }

        let other = time.store ?? max(time.host, Double(state.record.latest ?? 0))
        let isWrong = abs(other - time.host) > Double(JobClock.tolerance)
        if isWrong, !memory.hasWarnedOfClock {
            let text =
                "this host has \(Date(seconds: Int64(time.host)).text), the store \(Date(seconds: Int64(other)).text)"
            self.background.warn("schedule has found a wrong clock", error: LockError(.invalidArgument, text))
        }
        memory.hasWarnedOfClock = isWrong
        return state
    }

    /// Waits for the lock, and makes an attempt for a time if that is still owed then.
    private func standBy(for time: Int64, with memory: inout Memory) async throws -> Step {
        var options = self.job.lockOptions
        options.label = Date(seconds: time).text
        options.waitLimit = Self.longestWait
        let lease: Lease
        do {
            lease = try await self.job.locks.standBy(for: self.job.name, options: options, as: self.background)
        } catch let error as LockError where error.code == .timeout {
            memory.obstacle = error
            if error.blockers.first?.owner?.label == options.label {
                memory.planner.lastSeenRunning = self.now(in: memory)
            }
            return .look
        }
        self.isWorking.store(true, ordering: .sequentiallyConsistent)
        defer { self.isWorking.store(false, ordering: .sequentiallyConsistent) }
        guard let ending = try await RunOperation(for: time, under: lease, planner: memory.planner, by: self).run()
        else {
            return .look
        }
        // If the next read fails, this time must not count as missed.
        memory.state?.record.begin(ending.run, of: self.job.schedule)
        if ending.isToBeRecorded, ending.run.completion != nil { memory.planner.lastEnded = ending.run }
        return self.endsSchedule(ending) ? .end(ending.error) : .look
    }

    /// Returns whether the caller of `runScheduled` gets the error of an attempt.
    private func endsSchedule(_ ending: RunOperation.Ending) -> Bool {
        guard ending.run.outcome == .interrupted else {
            return ending.run.completion == .failed && ending.run.retryAt == nil
                && !self.job.options.continuesAfterFailure && !(ending.error is CancelledRun)
        }
        return Task.isCancelled && !self.background.isStopping && (ending.error as? LockError)?.code != .lost
    }

    private func noteOutage(_ error: any Error, in memory: inout Memory) {
        let now = self.now(in: memory)
        var state = memory.state ?? JobState()
        memory.planner.lastOutage = now
        memory.obstacle = error
        self.restarts.noteOutage()
        if let ended = memory.planner.lastEnded { state.record.end(ended, of: self.job.schedule) }
        self.progress.reportMissed(in: state, by: memory.planner, at: now, error: error)
    }

    private func now(in memory: Memory) -> Double { self.job.time.now(for: memory.state?.record ?? JobRecord()) }

    /// Sleeps until the next look at most, or until an operator asks for a run or the record goes back.
    private func sleep(for duration: Duration) async {
        let clock = self.engine.clock
        let end = min(clock.now.advanced(by: duration), clock.nextRoutine(after: Self.lookInterval))
        _ = await self.request.wait(until: end, on: clock)
    }
}
