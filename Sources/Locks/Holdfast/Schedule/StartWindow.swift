// SPDX-License-Identifier: Apache-2.0

/// Decides until when a process may start the run for one time of a schedule.
///
/// The type is a pure value; times are seconds since 1970 on this host's clock. A missing record means "not run" only
/// while a record could not have expired yet. That holds for a while after the time itself, and for a while after each
/// moment at which the run was seen in progress.
struct StartWindow: Sendable {
    /// How far the clocks of the hosts may differ without a second run.
    static let clockTolerance: Int64 = 600
    /// How much later than usual a run may start if the store did not answer.
    private static let outageAllowance: Int64 = 300

    /// Returns how long the record of a run must be kept.
    static func retention(for missed: MissedRuns) -> Duration {
        .seconds(missed.reach + Self.outageAllowance + Self.clockTolerance)
    }

    private let time: Int64
    private let next: Int64?
    private let reach: Int64
    /// Until when a missing record proves that the run is not completed.
    private var provenUntil: Double
    private var wasStarted = false
    private var hadOutage = false

    /// Creates the window of a time, which the time `next` of the schedule follows.
    init(time: Int64, next: Int64?, missed: MissedRuns) {
        self.time = time
        self.next = next
        self.reach = missed.reach
        self.provenUntil = Double(time + missed.reach + Self.outageAllowance)
    }

    /// Notes that the store did not answer.
    mutating func noteOutage() { self.hadOutage = true }

    /// Notes that a process held the lock for this time, and that there was no record.
    ///
    /// - Parameters:
    ///   - asked: When the store was asked.
    ///   - answered: When it had answered.
    mutating func noteRunning(asked: Double, answered: Double) {
        guard answered < self.provenUntil else { return }
        self.wasStarted = true
        // Every version keeps its records for at least this long.
        self.provenUntil = max(self.provenUntil, asked + Double(self.reach + Self.clockTolerance))
    }

    /// Returns whether the run may start, if the store has just answered that there is no record.
    func isOpen(at now: Double) -> Bool {
        guard now < self.provenUntil else { return false }
        // A run that was interrupted starts again, however late.
        if self.wasStarted || now < Double(self.time + MissedRuns.skip.reach) { return true }
        // Of several times that were missed, only the last one runs.
        if let next = self.next, now >= Double(next) { return false }
        return self.hadOutage || now < Double(self.time + self.reach)
    }
}
