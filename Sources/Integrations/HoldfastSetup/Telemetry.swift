// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache

#if Logging
public import Logging

/// The type of the argument `logger:`, which needs the package trait `Logging`.
public typealias ServiceLogger = Logger
#else
/// Stands for the type of the argument `logger:` without the package trait `Logging`.
@_documentation(visibility: internal)
public enum LoggerNeedsTheTraitLogging: Sendable {}
/// The type of the argument `logger:`, which needs the package trait `Logging`.
public typealias ServiceLogger = LoggerNeedsTheTraitLogging
#endif

#if Metrics
public import Metrics

/// The type of the argument `metrics:`, which needs the package trait `Metrics`.
public typealias ServiceMetrics = any MetricsFactory
#else
/// Stands for the type of the argument `metrics:` without the package trait `Metrics`.
@_documentation(visibility: internal)
public enum MetricsNeedTheTraitMetrics: Sendable {}
/// The type of the argument `metrics:`, which needs the package trait `Metrics`.
public typealias ServiceMetrics = MetricsNeedTheTraitMetrics
#endif

extension HoldfastConfiguration {
    /// Adds the observers for a log and for metrics.
    mutating func observe(logger: ServiceLogger?, metrics: ServiceMetrics?, store: String) {
        #if Logging
        if let logger { self.add(LoggingObserver(logger: logger), and: CacheLoggingObserver(logger: logger)) }
        #endif
        #if Metrics
        if let metrics {
            self.add(MetricsObserver(store: store, factory: metrics), and: CacheMetricsObserver(factory: metrics))
        }
        #endif
    }

    #if Metrics
    /// Whether an observer reports metrics, which a second one would count twice.
    package var hasMetrics: Bool { Self.reportsMetrics(self.lockObserver) || Self.reportsMetrics(self.cacheObserver) }

    private static func reportsMetrics(_ observer: (any Sendable)?) -> Bool {
        let members: [any Sendable]? =
            (observer as? ObserverGroup)?.observers ?? (observer as? CacheObserverGroup)?.observers
        return members?.contains(where: Self.reportsMetrics)
            ?? (observer is MetricsObserver || observer is CacheMetricsObserver)
    }
    #endif

    private mutating func add(_ locks: any LockObserver, and caches: any CacheObserver) {
        self.lockObserver = self.lockObserver.map { ObserverGroup([$0, locks]) } ?? locks
        self.cacheObserver = self.cacheObserver.map { CacheObserverGroup([$0, caches]) } ?? caches
    }
}
