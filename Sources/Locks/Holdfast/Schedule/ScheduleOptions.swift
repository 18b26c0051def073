// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The settings of a scheduled job; use the same ones on all hosts.
public struct ScheduleOptions: Sendable, Hashable {
    /// What to do about times at which no process could run the job.
    public var missed: MissedRuns
    /// The lease of the job's lock, after which the run of a dead process starts again; `nil` for the configured lease.
    public var lease: Duration?
    /// The longest time for a run, or `nil` for no limit; see ``LockOptions/atMost``.
    ///
    /// A run that reaches the limit is cancelled and counts as failed. Until then it is not overdue.
    public var atMost: Duration?
    /// Whether this process continues with the next time after a run that failed; `true` by default.
    ///
    /// The error is reported to a ``JobObserver``, or without an observer on standard error. With `false`, the job ends
    /// in this process: `runScheduled` throws the error, and `schedule` logs it.
    public var continuesAfterFailure: Bool
    /// How often a run that has failed or reached ``atMost`` is tried again, with the same ``ScheduledRun/time``; 0 to 1,000.
    ///
    /// Any process makes the retry, also after a deployment. An attempt whose process has died counts too. Later times
    /// wait for the retries as they do for a run in progress.
    public var retries: Int
    /// The pause before the first retry, at most 24 hours.
    ///
    /// It doubles with each further one, up to an hour.
    public var retryDelay: Duration
    /// How long a run may go on before it is cancelled; 10 s by default, and at most 24 hours.
    ///
    /// It applies to the shutdown of a `HoldfastService` or of a service group, and to ``LockService/unschedule(_:)``.
    /// The cancellation of the task of `runScheduled` cancels the run at once.
    public var gracePeriod: Duration
    /// How long after its time a run may still begin, from 1 s to 366 days; `nil` for what ``missed`` says.
    ///
    /// Of several missed times, only the last one runs. A job that the store has never known owes no time from before its
    /// start, except one of the last minute, unless ``missed`` is ``MissedRuns/runLast``. An outage of the store adds five
    /// minutes to the window.
    public var missedWindow: Duration?

    /// The longest pause to which that before a retry grows.
    static let longestBackoff: Duration = .seconds(3600)

    /// How many seconds after its time a run may begin.
    var window: Int64 { self.missedWindow?.components.seconds ?? self.missed.reach }

    /// How many seconds before its first start a time of a new job may be.
    var windowOfNewJob: Int64 { min(self.window, (self.missed == .runLast ? MissedRuns.runLast : .skip).reach) }

    /// The window on a store without records, which cannot tell a new job from one that has missed a time.
    var windowWithoutRecord: Int64 {
        min(self.missedWindow == nil ? self.windowOfNewJob : self.window, MissedRuns.runLast.reach)
    }

    /// Creates options.
    ///
    /// - Parameters:
    ///   - missed: What to do about times at which no process could run the job.
    ///   - missedWindow: How long after its time a run may still begin; `nil` for what `missed` says.
    ///   - lease: The lease of the job's lock; `nil` for the configured lease.
    ///   - atMost: The longest time for a run, or `nil` for no limit.
    ///   - continuesAfterFailure: Whether this process continues with the next time after a run that failed.
    ///   - retries: How often a run that has failed is tried again.
    ///   - retryDelay: The pause before the first retry.
    ///   - gracePeriod: How long a run may go on at a shutdown.
    public init(
        missed: MissedRuns = .runRecent,
        missedWindow: Duration? = nil,
        lease: Duration? = nil,
        atMost: Duration? = nil,
        continuesAfterFailure: Bool = true,
        retries: Int = 0,
        retryDelay: Duration = .seconds(30),
        gracePeriod: Duration = .seconds(10)
    ) {
        self.missed = missed
        self.missedWindow = missedWindow
        self.lease = lease
        self.atMost = atMost
        self.continuesAfterFailure = continuesAfterFailure
        self.retries = retries
        self.retryDelay = retryDelay
        self.gracePeriod = gracePeriod
    }

    /// Checks the limits of the settings.
    func check() throws(LockError) {
        let day = Duration.seconds(24 * 60 * 60)
        guard (0...1000).contains(self.retries) else {
            throw LockError(.invalidArgument, "retries must be from 0 to 1000, not \(self.retries)")
        }
        guard (.zero...day).contains(self.retryDelay), (.zero...day).contains(self.gracePeriod) else {
            throw LockError(.invalidArgument, "retryDelay and gracePeriod must be from zero to 24 hours")
        }
        guard (.seconds(1)...day * 366).contains(self.missedWindow ?? day) else {
            throw LockError(.invalidArgument, "missedWindow must be from a second to 366 days")
        }
    }
}
