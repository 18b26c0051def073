// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
public import Metrics

extension LockDashboard {
    /// Records the holders, the waiters and the longest wait of the store as gauges.
    ///
    /// Call it before the metrics are exported, in one process only: all would report the same numbers.
    ///
    /// - Parameters:
    ///   - store: The value of the dimension ``LockNames/store``, as for `MetricsObserver`.
    ///   - factory: The factory of the gauges.
    /// - Throws: ``LockError`` if the store does not answer; `CancellationError`.
    public func recordMetrics(store: String, factory: any MetricsFactory = MetricsSystem.factory) async throws {
        let snapshot = try await self.feed.latest()
        if let problem = snapshot.problem { throw LockError(.storeUnavailable, problem) }
        let values = [
            (LockNames.holders, Double(snapshot.overview.holders)),
            (LockNames.waiters, Double(snapshot.overview.waiters)),
            (LockNames.oldestWaitSeconds, snapshot.overview.oldestWait?.inSeconds ?? 0),
        ]
        for (name, value) in values {
            Gauge(label: name, dimensions: [(LockNames.store, store)], factory: factory).record(value)
        }
    }
}
#endif
