// SPDX-License-Identifier: Apache-2.0

/// The settings of a scheduled job; use the same ones on all hosts.
public struct ScheduleOptions: Sendable, Hashable {
    /// What to do about times at which no process could run the job.
    public var missed: MissedRuns
    /// The lease of the job's lock, after which the run of a dead process starts again; `nil` for the configured lease.
    public var lease: Duration?
    /// The longest time for a run, or `nil` for no limit; see ``LockOptions/atMost``.
    ///
    /// A run that reaches the limit is cancelled and counts as failed, so no process repeats it.
    public var atMost: Duration?
    /// Whether this process continues with the next time after a run that failed.
    ///
    /// The error is then reported to a ``JobObserver``, or without an observer on standard error. Otherwise
    /// `runScheduled` throws it.
    public var continuesAfterFailure: Bool

    /// Creates options.
    ///
    /// - Parameters:
    ///   - missed: What to do about times at which no process could run the job.
    ///   - lease: The lease of the job's lock; `nil` for the configured lease.
    ///   - atMost: The longest time for a run, or `nil` for no limit.
    ///   - continuesAfterFailure: Whether this process continues with the next time after a run that failed.
    public init(
        missed: MissedRuns = .skip,
        lease: Duration? = nil,
        atMost: Duration? = nil,
        continuesAfterFailure: Bool = false
    ) {
        self.missed = missed
        self.lease = lease
        self.atMost = atMost
        self.continuesAfterFailure = continuesAfterFailure
    }
}
