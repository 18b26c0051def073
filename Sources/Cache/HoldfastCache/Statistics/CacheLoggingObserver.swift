// SPDX-License-Identifier: Apache-2.0

import Holdfast
public import Logging

/// Logs cache events with swift-log.
///
/// ```swift
/// let caches = try CacheService(observer: CacheLoggingObserver(logger: logger))
/// ```
///
/// Frequent events such as loads have the levels `trace` and `debug`. Events that affect callers, such as a failed
/// load, have the level `info`. Events that need attention, such as an outage of the shared tier or changes that could
/// not be written to the source, have the level `warning` or `error`. Keys and values are never logged: an error of
/// your code is logged by its type, its enum case and its SQLSTATE, without its description.
public struct CacheLoggingObserver: CacheObserver {
    let log: CacheEventLog

    /// Creates an observer.
    ///
    /// - Parameter logger: The logger.
    public init(logger: Logger) { self.log = CacheEventLog(sink: LoggerSink(logger)) }

    /// Logs an event.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: CacheEvent) { self.log.observe(event) }

    /// Logs that a part has stopped working, or works again.
    ///
    /// - Parameter change: The change.
    public func observe(_ change: CacheHealthChange) { self.log.observe(change) }

    /// Logs why an entry is not used.
    ///
    /// - Parameter rejected: The entry.
    public func observe(_ rejected: RejectedValue) { self.log.observe(rejected) }
}
