// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// What the store knows of a schedule, as a pure value: what is intended, and what has happened.
///
/// Times are seconds since 1970, by the ``JobClock`` of the process that wrote them.
package struct JobRecord: Sendable, Hashable {
    /// An attempt to run the job for one time.
    package struct Run: Sendable, Hashable {
        /// The time of the schedule.
        package var time: Int64
        /// How many attempts before this one have failed, or ended without a record.
        package var earlierAttempts = 0
        /// Who began the attempt.
        package var owner: OwnerID?
        /// The fencing token of the attempt.
        package var token: FencingToken?
        /// When the attempt began.
        package var started: Double?
        /// When it was last known to go on.
        var heartbeat: Double?
        /// When it ended.
        package var ended: Double?
        /// How it ended; `nil` while it goes on, and after its process has died or lost the lock.
        package var outcome: JobEvent.Outcome?
        /// The text of its error; one that has succeeded can have thrown after its commit.
        package var error: String?
        /// When the attempt after this failed one is due.
        package var retryAt: Double?
    }

    /// The last run that an operator has asked for.
    package struct Request: Sendable, Hashable {
        /// The fencing token under which it was written.
        var id: FencingToken
        /// Until when a process may take it; `nil` once one has.
        var openUntil: Double?
        /// The time to run the job for; `nil` for the moment at which it is taken.
        package var time: Int64?
        /// How its last attempt has ended, which is kept here because later runs replace ``JobRecord/run``.
        package var outcome: JobEvent.Outcome?
        /// The text of its error.
        package var error: String?
    }

    /// How long the record outlasts the next time of its schedule, at least.
    static let retention: Int64 = 7 * 24 * 60 * 60
    private static let maximumGaps = 8

    /// The last run.
    package var run: Run?
    /// When the job last succeeded.
    package var lastSuccess: Double?
    /// The first time of the schedule that has not succeeded since then.
    package var due: Int64?
    /// The first time that was neither begun nor given up.
    package var next: Int64?
    /// The latest time for which a run was begun.
    var latest: Int64?
    /// The last ranges of earlier times for which none was, because a clock was ahead or nobody was there.
    var gaps: [Range<Int64>] = []
    /// The schedule of the last process that has looked; see ``Schedule/text``.
    package var schedule: String?
    /// Its time limit for a run, in seconds.
    package var atMost: Double?
    /// Whether the clock of a process has agreed with that of the store.
    var trustsStoreClock = false
    /// How many seconds after its time a run may begin.
    var window = MissedRuns.skip.reach
    /// Whether the job has asked that its times are made up for, by retries or a window.
    package var makesUp = false
    /// What has become of past times.
    package var times = TimeAccount()
    var request: Request?
    /// The content from before the job was unscheduled, with which a process that still has the job goes on.
    var beforeRetirement: String?

    /// Whether the job was unscheduled, and no process has had it since.
    var isRetired: Bool { self.schedule == nil && self.next == nil && self.run == nil }

    /// What remains of an unscheduled job: enough to run no time twice if a process still has it, or has it again.
    var retired: JobRecord {
        guard !self.isRetired else { return self }
        return JobRecord(latest: self.latest, trustsStoreClock: self.trustsStoreClock, beforeRetirement: self.content)
    }

    /// The run that is in progress, or waits for another attempt.
    var unfinishedRun: Run? { self.run.flatMap { $0.completion == nil || $0.retryAt != nil ? $0 : nil } }

    /// The first time after all that were begun which is still owed.
    var owed: Int64? { self.due ?? .min > self.latest ?? .min ? self.due : self.next }

    /// The open times, except that of the unfinished run.
    var openRanges: [OpenRange] {
        self.unfinishedRun.map { self.times.open.removing($0.time..<$0.time + 1) } ?? self.times.open
    }

    /// Returns the request that waits for a process.
    func openRequest(at now: Double) -> Request? { self.request.flatMap { now < $0.openUntil ?? 0 ? $0 : nil } }

    /// Returns whether the schedule has moved on from a time.
    func isPast(_ time: Int64) -> Bool { time <= self.latest ?? .min && !self.gaps.contains { $0.contains(time) } }

    /// Returns the first time of a schedule after another one that is not past.
    func firstTime(of schedule: Schedule, after start: Int64) -> Int64? {
        guard let time = schedule.next(after: start) else { return nil }
        return self.isPast(time) ? self.latest.flatMap(schedule.next(after:)) : time
    }

    /// Returns how long the store has to keep the record; for a year if the job makes up for times.
    func retention(at now: Double) -> Duration {
        let least = self.makesUp ? 366 * 24 * 60 * 60 : Self.retention
        return .seconds(max(0, (self.next ?? 0) - Int64(now)) + max(self.window, least))
    }

    /// Notes the beginning of an attempt.
    mutating func begin(_ run: Run, of schedule: Schedule) {
        defer { self.run = run }
        self.times.begin(run.time)
        // An earlier time that an operator makes up for does not make the job overdue.
        if run.time >= self.latest ?? .min { self.due = min(self.due ?? run.time, run.time) }
        if run.time > self.latest ?? .min {
            let first = schedule.next(after: self.latest ?? run.time - JobClock.tolerance) ?? run.time
            if first < run.time { self.addGap(first..<run.time) }
            self.latest = run.time
        } else {
            self.gaps = self.gaps.map { $0.contains(run.time) ? (run.time + 1)..<$0.upperBound : $0 }
        }
    }

    /// Opens a range of times; beyond the limit, it replaces the shortest one in which the last run was not.
    mutating func addGap(_ gap: Range<Int64>) {
        let unused = self.gaps.enumerated().filter { $0.element.lowerBound - 1 != self.run?.time }
        if self.gaps.count >= Self.maximumGaps, let shortest = unused.min(by: { $0.element.count < $1.element.count }) {
            self.gaps.remove(at: shortest.offset)
        }
        self.gaps.append(gap)
    }

    /// Notes the end of an attempt; it undoes neither a later attempt nor a later run.
    mutating func end(_ ended: Run, of schedule: Schedule) {
        if let run = self.unfinishedRun {
            guard run.time == ended.time, run.token == ended.token || ended.outcome == .succeeded else { return }
        } else {
            guard !self.isPast(ended.time) else { return }
        }
        self.begin(ended, of: schedule)
        if ended.completion == .done {
            self.lastSuccess = ended.ended
            if ended.time >= self.due ?? .min { self.due = self.firstTimeLost(to: ended, of: schedule) }
        }
        self.close(ended, of: schedule)
    }

    /// Ends the unfinished run as failed, without a retry.
    mutating func giveUp(because error: any Error, at now: Double) {
        if let run = self.unfinishedRun { self.close(run.ending(as: .failed, error: error, at: now), of: nil) }
    }

    /// Returns the first time that was missed after a run, unless a later one is about to run.
    ///
    /// A job whose own time limit lets its first attempt outlast a time is not overdue for that.
    private func firstTimeLost(to run: Run, of schedule: Schedule) -> Int64? {
        guard self.atMost == nil || self.times.isOpen(run.time),
            let last = schedule.last(after: run.time, through: Int64(run.ended ?? 0)), self.times.isOpen(last)
        else { return nil }
        return self.times.firstOpen(from: run.time + 1)
    }

    private mutating func close(_ ended: Run, of schedule: Schedule?) {
        self.run = ended
        if ended.completion != nil { self.times.end(ended, of: schedule) }
        if self.unfinishedRun == nil, self.request?.time == ended.time, self.request?.openUntil == nil {
            self.request?.outcome = ended.outcome
            self.request?.error = ended.error
        }
    }

    /// Adds the duration and the error to a run whose transaction has recorded its success.
    mutating func amend(_ committed: Run) {
        if self.lastSuccess == self.run?.ended { self.lastSuccess = committed.ended }
        self.run = committed
        if self.request?.time == committed.time, self.request?.openUntil == nil {
            self.request?.error = committed.error
        }
    }

    /// Closes open times without a run, so that the job is neither failed nor overdue because of them.
    mutating func dismiss(_ ranges: [ClosedRange<Int64>]) {
        for times in ranges {
            self.times.dismiss(times)
            if self.request?.openUntil != nil, self.request?.time.map(times.contains) == true {
                self.request?.openUntil = 0
            }
        }
        guard let due = self.due, ranges.contains(where: { due <= $0.upperBound }) else { return }
        self.due = self.times.firstOpen(from: due) ?? self.unfinishedRun?.time ?? self.next
    }
}

extension JobRecord.Run {
    /// How the attempt has ended; `nil` if the run is still to be finished.
    var completion: Completion? {
        switch self.outcome {
        case .succeeded: .done
        case .failed, .timedOut: .failed
        case nil, .interrupted, .succeededElsewhere, .failedElsewhere, .missed, .unrecorded: nil
        }
    }

    /// The attempts that count, including this one; one that a shutdown has interrupted does not.
    var spentAttempts: Int { self.earlierAttempts + (self.outcome == .interrupted ? 0 : 1) }

    /// Since when the run has been waiting for a process, at most.
    var idleSince: Double { self.retryAt ?? self.ended ?? self.heartbeat ?? self.started ?? Double(self.time) }

    /// Returns the attempt with an end, and without a retry.
    func ending(as outcome: JobEvent.Outcome, error: (any Error)? = nil, at now: Double) -> Self {
        var run = self
        run.outcome = outcome
        run.ended = now
        let prefix = outcome == .succeeded ? "after its commit: " : ""
        run.error = error.map { RecordFields.shortened(prefix + ErrorText.withoutValues($0)) }
        run.retryAt = nil
        return run
    }
}
