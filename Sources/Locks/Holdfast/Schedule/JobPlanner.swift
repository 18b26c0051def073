// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// All decisions of one process about one schedule, as a pure value; times are seconds since 1970.
struct JobPlanner: Sendable {
    /// How much later than usual a run may start if the store did not answer.
    static let outageAllowance: Int64 = 300
    /// How often a run is begun that never records its end, unless the job has more retries.
    private static let maximumAttempts = 3
    /// For how long after its last sign of life a run is restarted.
    private static let restartLimit = 24 * 60 * 60
    /// A run that is further ahead of a plausible clock was begun by a wrong one.
    private static let implausibleLead: Int64 = 366 * 24 * 60 * 60
    /// A clock that shows an earlier time, in 2026, has not been set.
    private static let firstPlausibleTime: Double = 1_790_000_000

    let schedule: Schedule
    let options: ScheduleOptions
    /// Since when this process has had the schedule; it runs an earlier time only if the record owes it.
    var start: Int64
    /// When the store last failed to answer.
    var lastOutage = -Double.infinity
    /// From when on a run without an end is begun again; see ``RestartGuard``.
    var earliestRestart = -Double.infinity
    /// The same for a time that is over a minute ago.
    var earliestLateRun = -Double.infinity
    /// When this process last saw a run in progress.
    var lastSeenRunning = -Double.infinity
    /// By how many seconds this host was behind the store when it last saw the job without a pause.
    var lag = 0.0
    /// The last attempt that this process has ended, which the store may have missed or lost.
    var lastEnded: JobRecord.Run?
    /// Whether this process has seen the job listed, so that it is no new job after an `unschedule` elsewhere.
    var hasSeenListed = false

    // MARK: - The record

    /// Brings a record in line with this process's schedule and with the time.
    ///
    /// It removes nothing that has happened.
    func reconcile(_ state: inout JobState, at time: JobClock.Reading) {
        if let former = state.record.beforeRetirement.take(), self.hasSeenListed {
            state.record = JobRecord(content: former)
            state.isRetired = false
        }
        if time.agrees { state.record.trustsStoreClock = true }
        let now = time.now(for: state.record)
        self.adoptSchedule(in: &state, at: now)
        self.excuseLateTimes(in: &state, at: now)
        state.settle(self.schedule, at: now)
        if let ended = self.lastEnded {
            if !state.record.isPast(ended.time) { state.pass(through: ended.time - 1, of: self.schedule, at: now) }
            state.record.end(ended, of: self.schedule)
        }
        self.reopenTimes(in: &state.record, at: now)

        let next = self.dueTime(in: state, at: now) ?? state.firstTime(of: self.schedule, after: Int64(now), at: now)
        if !self.isStillDue(in: state.record, at: now) { state.record.due = next }
        state.record.next = next
    }

    /// Notes the beginning of an attempt, with which the times before it are missed.
    func begin(_ run: JobRecord.Run, in state: inout JobState, at time: JobClock.Reading) {
        state.pass(through: run.time - 1, of: self.schedule, at: time.now(for: state.record))
        state.record.begin(run, of: self.schedule)
        self.reconcile(&state, at: time)
    }

    /// Writes this process's settings into a record, and decides from which time on the record accounts for them.
    private func adoptSchedule(in state: inout JobState, at now: Double) {
        if state.record.schedule ?? self.schedule.text != self.schedule.text {
            self.replaceSchedule(in: &state, at: now)
        } else if state.record.owed == nil, state.record.times.accounted == nil {
            let announced = state.announcement(at: now).flatMap { $0.schedule == self.schedule.text ? $0.first : nil }
            state.record.due = announced
            let first =
                announced
                ?? self.schedule.last(after: self.start - self.lookback(in: state, at: now), through: self.start)
            state.record.times.restart(after: max(state.record.latest ?? .min, first.map { $0 - 1 } ?? self.start))
        }
        state.record.schedule = self.schedule.text
        state.record.atMost = self.options.atMost.map { min($0, Limits.maximumWait).inSeconds }
        state.record.window = state.keepsRecords ? self.options.window : self.options.windowWithoutRecord
        state.record.makesUp = self.options.retries > 0 || self.options.missedWindow != nil
    }

    /// Opens the times that another schedule has missed before this one was there, except one that this makes up for.
    ///
    /// It also opens the time that the change itself skips.
    private func replaceSchedule(in state: inout JobState, at now: Double) {
        if let former = state.record.schedule.flatMap(Schedule.parse) {
            let end = min(Int64(now), self.start)
            state.settle(former, at: Double(end))
            state.pass(through: end - MissedRuns.skip.reach, of: former, at: now)
            if let skipped = self.schedule.timeSkipped(byChangeFrom: former, at: end),
                state.fate(of: skipped) == .notSucceeded, !state.record.isPast(skipped),
                !state.isExcused(skipped, at: now)
            {
                state.record.times.miss(skipped..<skipped + 1, of: self.schedule)
                state.record.due = min(state.record.due ?? skipped, skipped)
            }
        }
        // A range can contain times of this schedule that have never run.
        state.record.times.madeUp.removeAll { $0.count > 1 }
        state.record.times.restart(after: max((state.record.times.accounted?.upperBound ?? 0) - 1, self.start))
        guard let substitute = self.dueTime(in: state, at: now), substitute <= self.start,
            !state.record.times.isOpen(substitute), let missed = state.record.times.open.last, missed.reason == .missed,
            missed.times.upperBound > Int64(now) - self.options.window
        else { return }
        state.record.times.dismiss(missed.times.upperBound...missed.times.upperBound)
    }

    /// Excuses the times before a pause that had not come for this host yet, and that the operator saw as the next ones.
    private func excuseLateTimes(in state: inout JobState, at now: Double) {
        guard let since = state.notes.pause?.since else { return }
        let first = Int64((since - self.lag).rounded(.up))
        guard let last = self.schedule.last(after: first - 1, through: Int64(min(since, now))) else { return }
        state.record.times.pass(
            through: last,
            of: self.schedule,
            excusing: state.notes.endedPauses + [first..<last + 1]
        )
    }

    /// Keeps a process whose clock was far ahead from stopping the schedule.
    private func reopenTimes(in record: inout JobRecord, at now: Double) {
        guard now > Self.firstPlausibleTime else { return }
        let limit = Int64(now) + (record.trustsStoreClock ? 2 * JobClock.tolerance : Self.implausibleLead)
        let latest = record.latest ?? .min
        if record.times.accounted?.upperBound ?? .min > limit + 1 {
            record.times.rewind(to: latest > limit ? Int64(now) : max(latest, Int64(now)))
        }
        if latest > limit, record.isPast(Int64(now) + JobClock.tolerance) { record.addGap(Int64(now)..<latest) }
    }

    /// Returns whether the first time without a success was begun or missed, and not only planned.
    private func isStillDue(in record: JobRecord, at now: Double) -> Bool {
        guard let due = record.due else { return false }
        guard due == record.next, due != record.unfinishedRun?.time else { return true }
        return due <= Int64(now) && due > record.latest ?? .min && !self.isOfReplacedSchedule(due)
    }

    /// Returns whether a time is of another schedule, and came when this one was there to replace it.
    private func isOfReplacedSchedule(_ time: Int64) -> Bool {
        let deployment = self.options.window > MissedRuns.skip.reach ? 0 : MissedRuns.skip.reach
        return time > self.start - deployment && !self.schedule.contains(time)
    }

    // MARK: - Runs

    /// Returns the attempt that the holder of the lock has to make now.
    ///
    /// - Parameters:
    ///   - state: The reconciled state.
    ///   - now: The time.
    ///   - awaited: The time for which the lock was requested, which goes before one that has come since.
    /// - Returns: The attempt, or `nil` if there is nothing to run.
    func owedRun(in state: JobState, at now: Double, awaited: Int64? = nil) -> JobRecord.Run? {
        let record = state.record
        let awaited = awaited.flatMap { record.isPast($0) ? nil : $0 }
        if let request = record.openRequest(at: now) {
            let unused = record.isPast(Int64(now)) ? (record.latest ?? 0) + 1 : Int64(now)
            let due = awaited ?? self.dueTime(in: state, at: now)
            return JobRecord.Run(time: record.unfinishedRun?.time ?? request.time ?? due ?? unused)
        }
        guard state.notes.pause == nil else { return nil }
        if let run = record.unfinishedRun {
            guard now >= self.nextAttempt(after: run) else { return nil }
            return JobRecord.Run(time: run.time, earlierAttempts: run.spentAttempts)
        }
        guard let due = self.dueTime(in: state, at: now) else { return nil }
        guard now >= self.earliestLateRun || due > Int64(now) - MissedRuns.skip.reach else { return nil }
        let earliest = Int64(now) - min(self.options.window, MissedRuns.skip.reach)
        guard let awaited, awaited > earliest, self.schedule.contains(awaited), !state.isExcused(awaited, at: now)
        else {
            return JobRecord.Run(time: due)
        }
        return JobRecord.Run(time: min(awaited, due))
    }

    private func nextAttempt(after run: JobRecord.Run) -> Double {
        run.outcome == nil ? self.earliestRestart : run.retryAt ?? -.infinity
    }

    /// Returns the time that has come and may still be begun; of several, the last.
    func dueTime(in state: JobState, at now: Double) -> Int64? {
        let window = self.window(in: state)
        let earliest = max(Int64(now) - window - Self.outageAllowance, self.start - self.lookback(in: state, at: now))
        let owed = state.record.owed
        var time = state.lastTime(of: self.schedule, after: earliest, at: now)
        if let last = time, last <= self.start, last < owed ?? .min { time = nil }
        if time == nil, let owed, owed > earliest, owed <= Int64(now), !self.isOfReplacedSchedule(owed) { time = owed }
        guard let time, !state.record.isPast(time), !state.isExcused(time, at: now) else { return nil }
        return time > Int64(now) - window || self.lastOutage >= Double(time) ? time : nil
    }

    /// Returns how many seconds late a run may begin.
    func window(in state: JobState) -> Int64 {
        guard state.keepsRecords else { return self.options.windowWithoutRecord }
        return state.isRecorded ? self.options.window : min(self.options.window, MissedRuns.runLast.reach)
    }

    /// Returns how many seconds before the start of this process a time may be: a new job owes nothing unless it asks.
    private func lookback(in state: JobState, at now: Double) -> Int64 {
        let isNew = state.keepsRecords && !state.isListed && state.announcement(at: now) == nil
        return isNew ? self.options.windowOfNewJob : self.window(in: state)
    }

    /// Returns why an unfinished run, whose process does not hold the lock, is not begun again.
    func reasonToGiveUp(in state: JobState, at now: Double) -> (any Error)? {
        guard let run = state.record.unfinishedRun else { return nil }
        if let cancellation = state.notes.cancellation(in: state.record) { return cancellation }
        let idle = Int64(min(max(run.idleSince, self.lastSeenRunning), now))..<Int64(now)
        let paused = state.notes.pauses(at: now).map { $0.clamped(to: idle).count }.reduce(0, +)
        if idle.count - paused > Self.restartLimit {
            return LockError(.limitReached, "the run was not finished, and no process took it up for 24 hours")
        }
        guard run.outcome == nil, run.spentAttempts >= max(Self.maximumAttempts, self.options.retries + 1) else {
            return nil
        }
        return LockError(
            .limitReached,
            "the run was begun \(run.spentAttempts) times; its process died, lost the lock or did not commit"
        )
    }

    /// Returns when an attempt that has ended is followed by another one.
    func retryTime(after run: JobRecord.Run, error: (any Error)? = nil) -> Double? {
        guard !(error is NonRetryableError || error is CancelledRun) else { return nil }
        guard run.completion == .failed, run.earlierAttempts < self.options.retries else { return nil }
        let first = self.options.retryDelay.inSeconds
        let doubled = first * Double(1 << min(max(0, run.earlierAttempts), 32))
        return run.ended.map { $0 + min(doubled, max(first, ScheduleOptions.longestBackoff.inSeconds)) }
    }

    /// Returns when there is next something to do; `nil` if the schedule has no more times.
    func nextLook(in state: JobState, after now: Double) -> Double? {
        let attempt = state.record.unfinishedRun.map(self.nextAttempt)
        let times = [self.schedule.next(after: Int64(now)).map { Double($0) }, attempt, self.earliestLateRun]
        return times.compactMap(\.self).filter { $0 > now }.min()
    }
}
