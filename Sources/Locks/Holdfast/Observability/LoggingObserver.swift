// SPDX-License-Identifier: Apache-2.0

public import Logging

/// Writes lock events to a swift-log logger.
///
/// Normal events are logged at `debug` and `trace`. Events for operators are logged at `info` (revocations, interrupted
/// signals) and `warning` (losses, work after its lease, leases without a release, failed releases, deadlocks, and
/// schedules or elections that wait for the store). Secrets are never logged.
public struct LoggingObserver: LockObserver, JobObserver {
    let log: LockEventLog

    /// Creates an observer.
    ///
    /// - Parameter logger: The logger.
    public init(logger: Logger) { self.log = LockEventLog(sink: LoggerSink(logger)) }

    /// Logs an event.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: LockEvent) { self.log.observe(event) }

    /// Logs the outcome of a time of a schedule.
    ///
    /// A success is logged at `info`, the run of another process at `debug`, and all other outcomes at `warning`.
    ///
    /// - Parameter event: The event.
    public func observe(job event: JobEvent) { self.log.observe(job: event) }
}
