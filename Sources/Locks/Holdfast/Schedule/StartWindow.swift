// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Decides whether a process may start the run for one time of a schedule.
///
/// The type is a pure value; times are seconds since 1970 on this host's clock. The record of the schedule says whether a
/// run was begun or has ended. Earlier versions leave only a completion record, which expires. That it is missing means
/// "not run" only for a while after the time itself, and after each moment at which the run was seen in progress.
struct StartWindow: Sendable {
    /// What to do about the time.
    enum Verdict: Sendable, Hashable {
        /// Run the job.
        case run
        /// Nothing: the run has ended.
        case ended(Completion)
        /// The run has ended, which only its completion record says.
        case adopt(Completion)
        /// Nothing: it is too late.
        case missed
        /// The run for another time has to be finished first.
        case postponed
    }

    /// How far the clocks of the hosts may differ without a second run.
    static let clockTolerance: Int64 = 600
    /// How much later than usual a run may start if the store did not answer.
    private static let outageAllowance: Int64 = 300
    /// For how long after its last sign of life a run is restarted.
    private static let restartLimit: Double = 24 * 60 * 60

    /// Returns how long the completion record of a run must be kept.
    static func retention(for missed: MissedRuns) -> Duration {
        .seconds(missed.reach + Self.outageAllowance + Self.clockTolerance)
    }

    /// Returns whether a run was begun and has not ended, and it is not too late to restart it.
    static func isRestartable(_ run: JobRecord.Run, at now: Double) -> Bool {
        run.completion == nil && now < (run.ended ?? run.started ?? Double(run.time)) + Self.restartLimit
    }

    private let time: Int64
    private let next: Int64?
    private let reach: Int64
    /// Until when a missing completion record proves that the run is not completed.
    private var provenUntil: Double
    /// When the run was last seen in progress.
    private var lastSeen: Double?
    private var wasStarted = false
    private var hadOutage = false
    /// The record of the schedule, as it was last read.
    var record = JobRecord()

    /// Creates the window of a time, which the time `next` of the schedule follows.
    init(time: Int64, next: Int64?, missed: MissedRuns) {
        self.time = time
        self.next = next
        self.reach = missed.reach
        self.provenUntil = Double(time + missed.reach + Self.outageAllowance)
    }

    /// Notes that the store did not answer.
    mutating func noteOutage() { self.hadOutage = true }

    /// Notes that a process held the lock for this time, and that there was no completion record.
    ///
    /// - Parameters:
    ///   - asked: When the store was asked.
    ///   - answered: When it had answered.
    ///   - isWorking: Whether the holder is known to run the job, and not only to look for a record.
    mutating func noteRunning(asked: Double, answered: Double, isWorking: Bool = false) {
        self.lastSeen = asked
        guard answered < self.provenUntil || isWorking else { return }
        self.wasStarted = true
        // Every version keeps its completion records for at least this long.
        self.provenUntil = max(self.provenUntil, asked + Double(self.reach + Self.clockTolerance))
    }

    /// Decides by ``record`` and the completion record, both of which the store has just returned.
    func verdict(completion: Completion?, at now: Double) -> Verdict {
        if self.record.isPast(self.time) { return completion.map(Verdict.ended) ?? .missed }
        if let run = self.record.run, run.time == self.time, let ending = run.completion { return .ended(ending) }
        if let completion { return .adopt(completion) }
        guard self.isOpen(at: now) else { return .missed }
        if let run = self.record.run, run.time != self.time, Self.isRestartable(run, at: now) { return .postponed }
        return .run
    }

    /// Returns whether the run may still start, unless it has ended.
    func isOpen(at now: Double) -> Bool {
        if let run = self.record.run, run.time == self.time {
            return Self.isRestartable(run, at: now) || now < (self.lastSeen ?? -.infinity) + Self.restartLimit
        }
        guard now < self.provenUntil else { return false }
        if self.wasStarted || now < Double(self.time + MissedRuns.skip.reach) { return true }
        // Of several times that were missed, only the last one runs.
        if let next = self.next, now >= Double(next) { return false }
        return self.hadOutage || now < Double(self.time + self.reach)
    }
}
