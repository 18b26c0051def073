// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastSystem

/// The state of a scheduled job in this process, reported when its schedule starts and after each run.
public struct JobEvent: Sendable {
    /// The outcome of one scheduled time.
    public enum Outcome: String, Sendable, Hashable, CaseIterable {
        /// The job returned while this process held its lock.
        case succeeded
        /// The job threw an error, or its process died in three attempts; only ``ScheduleOptions/retries`` repeat it.
        case failed
        /// The job reached ``ScheduleOptions/atMost``, which counts as a failure.
        case timedOut
        /// The job was cancelled or lost its lock; the next process that gets the lock starts it again.
        case interrupted
        /// Another process ran the job, and it succeeded.
        case succeededElsewhere
        /// Another process ran the job, and it failed or reached its time limit.
        case failedElsewhere
        /// This process got the lock or reached the store too late; another process may have run the job.
        case missed
        /// Follows the outcome of a run whose record the store did not confirm; another process may repeat the run.
        case unrecorded

        /// Whether the job succeeded, in any process.
        public var isSuccess: Bool { self == .succeeded || self == .succeededElsewhere }
    }

    /// A run of the job, or a time for which this process did not run it.
    public struct Run: Sendable {
        /// The time of the schedule.
        public let time: Date
        /// The outcome.
        public let outcome: Outcome
        /// How long the job ran in this process, or `nil` if it did not.
        public let duration: Duration?
        /// The error of a run in this process that did not succeed or has thrown after its commit, or that of the store.
        public let error: (any Error)?
    }

    /// The name of the job.
    public let name: Resource
    /// The run that has ended, or `nil` when the schedule starts and when only ``due`` has changed, as in a pause or at
    /// its end.
    public let run: Run?
    /// When this process last saw the job succeed, here or elsewhere; `nil` if it has not since the schedule started.
    public let lastSuccess: Date?
    /// The first time of the schedule after the last run that succeeded; without one, the first time in this process.
    ///
    /// The job is overdue while this is in the past. It is `nil` if the schedule has no such time, or was ended by
    /// ``LockService/unschedule(_:)``.
    public let due: Date?
}

/// An observer that also receives the outcomes of scheduled jobs.
public protocol JobObserver: LockObserver {
    /// Called when a schedule starts and after each run; must not block.
    ///
    /// - Parameter event: The event.
    func observe(job event: JobEvent)
}
