// SPDX-License-Identifier: Apache-2.0

package import Holdfast
import Synchronization

/// The state of a cache service.
///
/// Observers get it every ``CacheServiceConfiguration/reportInterval``.
public struct CacheReport: Sendable, Hashable {
    /// The statistics of the caches, by name.
    public var caches: [String: CacheStatistics]
    /// The number of loads in progress, without abandoned ones.
    public var loads: Int
    /// Whether messages of other processes arrive; `nil` without a bus.
    public var isListening: Bool?
    /// The circuit breaker of the shared tier; `nil` without one.
    public var tier: CircuitState?
    /// The circuit breaker of the lock service; `nil` without one.
    public var locks: CircuitState?
    /// The parts that do not work; ``CacheService/failures`` has the reasons.
    public var failing: Set<CachePart>
    /// For how long the slowest change feed has been trying to read or deliver its changes; `nil` without a feed.
    public var feedDelay: Duration?
}

extension CacheService {
    /// Returns the state of the service and its caches.
    ///
    /// - Returns: The report. Caches and the shards of their memory are read one after the other.
    public func report() -> CacheReport {
        CacheReport(
            caches: self.statistics(),
            loads: self.loadLimits.taskCount,
            isListening: self.bus?.isListening,
            tier: self.tier?.worstCircuit,
            locks: self.locks?.circuit,
            failing: Set(self.failures.keys),
            feedDelay: self.state.withLock { $0.feeds }.values.map(\.delay).max()
        )
    }
}

/// Passes events and reports to several observers, in order.
public struct CacheObserverGroup: CacheObserver {
    package let observers: [any CacheObserver]

    /// Creates a group.
    ///
    /// - Parameter observers: The observers.
    public init(_ observers: [any CacheObserver]) { self.observers = observers }

    /// Passes an event on.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: CacheEvent) { for observer in self.observers { observer.observe(event) } }

    /// Passes a report on.
    ///
    /// - Parameter report: The report.
    public func report(_ report: CacheReport) { for observer in self.observers { observer.report(report) } }

    /// Passes a rejected value on.
    ///
    /// - Parameter rejected: The value.
    public func observe(_ rejected: RejectedValue) { for observer in self.observers { observer.observe(rejected) } }

    /// Passes a change of health on.
    ///
    /// - Parameter change: The change.
    public func observe(_ change: CacheHealthChange) { for observer in self.observers { observer.observe(change) } }
}

extension CacheObserver {
    /// The log to which the observer writes.
    package var logSink: (any LogSink)? {
        if let logging = self as? CacheLoggingObserver { return logging.log.sink }
        return (self as? CacheObserverGroup)?.observers.lazy.compactMap { $0.logSink }.first
    }
}
