// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastHummingbird
import HoldfastViews
import HoldfastPrometheus
import HoldfastServer
import Hummingbird

/// The metrics of the process and of the store.
struct Exposition: Sendable {
    /// Keeps the gauges of the store while it runs.
    let monitor: StoreMonitor
    /// Keeps the gauges of the caches' store while it runs.
    let tierMonitor: TierMonitor?
    private let metrics: PrometheusMetrics

    init(dashboard: LockDashboard, store: String, caches: TierOperator?, metrics: PrometheusMetrics) {
        self.tierMonitor = caches.map { TierMonitor(of: $0, factory: metrics) }
        self.monitor = StoreMonitor(of: dashboard, store: store, factory: metrics)
        self.metrics = metrics
    }

    func text() async -> String {
        await self.monitor.record()
        return self.metrics.text()
    }

    func response(to request: Request) async -> Response {
        await self.monitor.record()
        return self.metrics.response(to: request)
    }
}
#endif
