// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastSystem

/// One run of a scheduled job.
public struct ScheduledRun: Sendable {
    /// The time of the schedule that this run is for; the clock may show a later one.
    ///
    /// A restart or a retry has the same time. For a request without a time, it is the second in which a process took it.
    public let time: Date
    /// The number of this attempt, from 1.
    ///
    /// One that a shutdown has interrupted does not count, and an operator's request begins with 1 again.
    public let attempt: Int
    /// The lock under which the job runs.
    public let lease: Lease

    /// The fencing token of the run, which is greater than that of every earlier run.
    public var fencingToken: FencingToken { self.lease.fencingToken }
}

/// An error with which a job fails without its remaining retries, because they would fail too.
public struct NonRetryableError: Error, CustomStringConvertible, CustomDebugStringConvertible {
    /// The cause.
    public let underlying: any Error

    /// Wraps an error.
    ///
    /// - Parameter underlying: The cause.
    public init(_ underlying: any Error) { self.underlying = underlying }

    /// The description of the cause.
    public var description: String { "\(self.underlying)" }
    /// The details of the cause.
    public var debugDescription: String { ErrorText.detailed(self.underlying) }
}

/// What to do about times of a schedule at which no process was running, or at which the previous run had not ended.
public enum MissedRuns: Sendable, Hashable {
    /// Run the job once for the last of them, if it is less than an hour ago; the default.
    ///
    /// A new job owes no time from before its start, except one of the last minute.
    case runRecent
    /// Run the job once for the last of them, if it is less than 23 hours ago.
    ///
    /// This applies to the first start of a new job too. A changed schedule makes up only for a time that the
    /// former one has missed.
    case runLast
    /// Skip them; a time counts as missed after a minute.
    case skip

    /// How long after its time a run may begin, in seconds.
    var reach: Int64 {
        switch self {
        case .skip: 60
        case .runRecent: 60 * 60
        case .runLast: 23 * 60 * 60
        }
    }
}
