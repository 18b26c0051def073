// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// The loop of one process for one schedule.
///
/// Each process waits for the time on its own clock, and then for the lock of the job. The first process to get the
/// lock records that it begins, runs the job, and records the end before it releases the lock. So the clocks decide only
/// when a run starts; the store decides which process runs it. Between the times, each process looks for a run that was
/// begun and has not ended, and stands by for it.
struct Scheduler: Sendable {
    /// The longest sleep, because the clock can be set and a run can be interrupted in the meantime.
    private static let longestSleep = 30.0
    /// A holder that has the lock for this long runs the job; others only look for its record.
    private static let shortestWork: Duration = .seconds(2)

    let job: ScheduledJob
    let work: ScheduledJob.Work
    let background: BackgroundWork
    let recorder: JobRecorder
    let progress: JobProgress

    /// What the loop remembers.
    private struct State {
        /// The time after which passed times are reported: when the loop began, or the last that the record knows.
        var start: Int64
        /// The last time that this process has dealt with.
        var last: Int64
        /// Whether the record has to be read before the next time is dealt with.
        var mustLook = true
        /// Whether the store has answered once.
        var hasLooked = false
        /// Whether the record was found to have the times of this schedule.
        var isRegistered = false
    }

    init(of job: ScheduledJob, as background: BackgroundWork, work: @escaping ScheduledJob.Work) {
        let now = Int64(job.clock())
        let first = job.schedule.last(after: now - job.missed.reach, through: now) ?? job.schedule.next(after: now)
        (self.job, self.work, self.background) = (job, work, background)
        self.recorder = JobRecorder(of: job, as: background)
        self.progress = JobProgress(of: job, due: first)
    }

    /// Runs the job whenever it is time, until the task is cancelled or the schedule has no more times.
    func run() async throws {
        let start = Int64(self.job.clock())
        var state = State(start: start, last: start - self.job.missed.reach)
        do {
            while true {
                try Task.checkCancellation()
                try self.job.locks.engine.checkNotStopped()
                if state.mustLook || self.dueTime(&state) == nil, let run = try await self.look(&state) {
                    try await run.run()
                    state.last = max(state.last, run.time)
                }
                let due = self.dueTime(&state)
                self.reportPassedTimes(before: due, &state)
                if let time = due {
                    state.mustLook = try await !RunOperation(for: time, by: self).run()
                    if state.mustLook { try await self.job.sleep(for: BackgroundWork.pause) } else { state.last = time }
                    continue
                }
                let now = self.job.clock()
                guard let next = self.job.schedule.next(after: max(state.last, Int64(now) - 1)) else { return }
                try await self.job.sleep(for: .seconds(min(max(0, Double(next) - now), Self.longestSleep)))
            }
        } catch is CancellationError where Task.isCancelled {
            return
        }
    }

    /// Returns the time that has come; of several, the last.
    private func dueTime(_ state: inout State) -> Int64? {
        let now = Int64(self.job.clock())
        // The clock was set back. The store knows which times are completed.
        if now < state.last - StartWindow.clockTolerance { state.last = now }
        return self.job.schedule.last(after: max(state.last, now - self.job.missed.reach), through: now)
    }

    /// Reports the first of the times that have passed while this process was busy, suspended or not there.
    private func reportPassedTimes(before due: Int64?, _ state: inout State) {
        let end = due ?? Int64(self.job.clock()) - self.job.missed.reach
        guard let time = self.job.schedule.next(after: max(state.last, state.start)), time < end else { return }
        state.last = end - 1
        self.progress.report(JobEvent.Run(time: Date(seconds: time), outcome: .missed, duration: nil, error: nil))
    }

    /// Reads the record, and returns the run that has to be finished, if there is one.
    private func look(_ state: inout State) async throws -> RunOperation? {
        state.mustLook = false
        do {
            return try await self.background.attempt {
                let reading = try await self.recorder.read()
                let run = try await self.unfinishedRun(in: reading.record, isFirst: !state.hasLooked)
                if !state.hasLooked, let due = reading.record.due {
                    // The processes that were there at a later time may have ended without reporting it.
                    state.start = min(state.start, max(due - 1, reading.record.latest ?? .min))
                    state.last = min(state.last, state.start)
                }
                state.hasLooked = true
                if run == nil, self.dueTime(&state) == nil { try await self.register(reading, in: &state) }
                return run
            }
        } catch  where self.background.waitsOut(error) {
            return nil
        }
    }

    private func unfinishedRun(in record: JobRecord, isFirst: Bool) async throws -> RunOperation? {
        if let run = record.run, StartWindow.isRestartable(run, at: self.job.clock()) {
            return try RunOperation(for: run.time, by: self)
        }
        // Only the lock tells of a run that takes days, and of one by an earlier version.
        guard isFirst else { return nil }
        let asked = self.job.clock()
        guard let holder = try await self.job.locks.holders(of: self.job.name).first,
            holder.heldFor ?? .zero >= Self.shortestWork,
            let date = holder.owner?.label.flatMap({ try? Date($0, strategy: .iso8601) }),
            date.timeIntervalSince1970 <= asked + Double(StartWindow.clockTolerance)
        else { return nil }
        return try RunOperation(for: Int64(date.timeIntervalSince1970), by: self, seenWorkingAt: asked)
    }

    /// Writes the next time to the record if that is missing, and once if it has another one.
    private func register(_ reading: JobRecorder.Reading, in state: inout State) async throws {
        guard reading.stored == nil || !state.isRegistered else { return }
        var planned = reading.record
        planned.plan(self.job.schedule, at: self.job.clock())
        let isCurrent = reading.stored != nil && planned == reading.record
        state.isRegistered = isCurrent ? true : try await self.recorder.changeIfFree { _ in }
    }
}
