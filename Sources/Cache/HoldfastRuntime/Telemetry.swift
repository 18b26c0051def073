// SPDX-License-Identifier: Apache-2.0

import Holdfast
import Logging
import Metrics

extension HoldfastConfiguration {
    /// Adds the observers for a log and for metrics.
    mutating func observe(logger: Logger?, metrics: (any MetricsFactory)?, store: String) {
        if let logger { self.add(LoggingObserver(logger: logger), and: CacheLoggingObserver(logger: logger)) }
        if let metrics {
            self.add(MetricsObserver(store: store, factory: metrics), and: CacheMetricsObserver(factory: metrics))
        }
    }

    /// Whether an observer reports metrics, which a second one would count twice.
    package var hasMetrics: Bool { Self.reportsMetrics(self.lockObserver) || Self.reportsMetrics(self.cacheObserver) }

    private static func reportsMetrics(_ observer: (any Sendable)?) -> Bool {
        let members: [any Sendable]? =
            (observer as? ObserverGroup)?.observers ?? (observer as? CacheObserverGroup)?.observers
        return members?.contains(where: Self.reportsMetrics)
            ?? (observer is MetricsObserver || observer is CacheMetricsObserver)
    }

    private mutating func add(_ locks: any LockObserver, and caches: any CacheObserver) {
        self.lockObserver = self.lockObserver.map { ObserverGroup([$0, locks]) } ?? locks
        self.cacheObserver = self.cacheObserver.map { CacheObserverGroup([$0, caches]) } ?? caches
    }
}
