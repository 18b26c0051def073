// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Metrics
import Synchronization

/// Gauges that come and go with what they describe.
final class GaugeSet: Sendable {
    /// The name and the dimensions of a gauge.
    struct Series: Hashable {
        let name: String
        let dimensions: [String: String]
    }

    private let factory: any MetricsFactory
    private let recorded = Mutex<[Series: Gauge]>([:])

    init(factory: any MetricsFactory) { self.factory = factory }

    /// Records some gauges, and removes all others.
    func replace(with values: [Series: Double]) {
        self.recorded.withLock { recorded in
            var gauges: [Series: Gauge] = [:]
            for (series, value) in values {
                let dimensions = series.dimensions.sorted { $0.key > $1.key }.map { ($0.key, $0.value) }
                gauges[series] =
                    recorded.removeValue(forKey: series)
                    ?? Gauge(label: series.name, dimensions: dimensions, factory: self.factory)
                gauges[series]?.record(value)
            }
            for gauge in recorded.values { gauge.destroy() }
            recorded = gauges
        }
    }
}
#endif
