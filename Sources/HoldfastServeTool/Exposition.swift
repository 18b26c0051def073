// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastHummingbird
import HoldfastPrometheus
import HoldfastServer
import Hummingbird

/// The metrics of the process and of the store.
struct Exposition: Sendable {
    let dashboard: LockDashboard
    let store: String
    let metrics: PrometheusMetrics

    func text() async -> String {
        await self.record()
        return self.metrics.text()
    }

    func response(to request: Request) async -> Response {
        await self.record()
        return self.metrics.response(to: request)
    }

    /// Without an answer of the store, the other metrics still say what is wrong.
    private func record() async { try? await self.dashboard.recordMetrics(store: self.store, factory: self.metrics) }
}
#endif
