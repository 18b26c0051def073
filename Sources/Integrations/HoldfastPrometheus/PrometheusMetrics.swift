// SPDX-License-Identifier: Apache-2.0

public import Metrics
import Synchronization

/// The metrics of a process, in the text formats that Prometheus reads.
///
/// ```swift
/// let metrics = PrometheusMetrics()
/// MetricsSystem.bootstrap(metrics)
///
/// // For each request of `/metrics`:
/// let format = ExpositionFormat(accept: request.headers[.accept])
/// return (metrics.text(as: format), contentType: format.contentType)
/// ```
///
/// The formats have rules that swift-metrics does not have:
/// - A name has letters, digits, `_` and `:`. Other characters become `_`. Names of counters end with `_total`, those of
///   timers with `_seconds`.
/// - All series of a name are of one kind. If a program uses a name for a counter and a gauge, the second one gets
///   `_gauge` at its end.
/// - A series without a recorded value is left out. An increment by 0 is a recorded value.
///
/// Timers and aggregating recorders become histograms.
public final class PrometheusMetrics: MetricsFactory {
    /// A meter as the program names it.
    private struct Meter: Hashable {
        let kind: MetricKind
        let label: String
        let dimensions: [String]
    }

    private struct State {
        /// The series by the names that the program uses, so that a meter that is created again is found quickly.
        var meters: [Meter: any MetricSeries] = [:]
        var series: [SeriesName: any MetricSeries] = [:]
        var kinds: [String: MetricKind] = [:]
        /// The hashes of the series beyond the limit, up to `mostRejected`.
        var rejected: Set<Int> = []
    }

    private let configuration: PrometheusConfiguration
    private let state = Mutex(State())

    /// Creates a factory without metrics.
    ///
    /// - Parameter configuration: Buckets, descriptions and limits.
    public init(configuration: PrometheusConfiguration = PrometheusConfiguration()) {
        self.configuration = configuration
    }

    /// The current metrics.
    ///
    /// - Parameter format: The format.
    /// - Returns: The text, with series in a fixed order.
    public func text(as format: ExpositionFormat = .text) -> String {
        let (series, rejected) = self.state.withLock { (Array($0.series), $0.rejected.count) }
        var families: [String: [(labels: [MetricLabel], value: MetricValue)]] = [:]
        for (name, series) in series {
            if let value = series.value { families[name.family, default: []].append((name.labels, value)) }
        }
        var writer = ExpositionWriter(format: format)
        for (family, samples) in families.sorted(by: { $0.key < $1.key }) {
            let help = self.configuration.descriptions[family] ?? "\(family) of this program."
            let sorted = samples.sorted { $0.labels.lexicographicallyPrecedes($1.labels) }
            writer.add(family: family, help: help, samples: sorted)
        }
        if rejected > 0 {
            writer.add(
                family: Self.rejectedSeries,
                help: "Series beyond the limit, which are not exported; counted up to \(Self.mostRejected).",
                samples: [([], .gauge(Double(rejected)))]
            )
        }
        return writer.finish()
    }

    private static let mostRejected = 100_000
    private static let rejectedSeries = "holdfast_metrics_rejected_series"

    // MARK: - MetricsFactory

    /// See `MetricsFactory`.
    public func makeCounter(label: String, dimensions: [(String, String)]) -> any CounterHandler {
        self.series(.counter, label: label, dimensions: dimensions) { CounterSeries() }
    }

    /// See `MetricsFactory`.
    public func makeFloatingPointCounter(
        label: String,
        dimensions: [(String, String)]
    ) -> any FloatingPointCounterHandler {
        self.series(.counter, label: label, dimensions: dimensions) { CounterSeries() }
    }

    /// See `MetricsFactory`.
    public func makeMeter(label: String, dimensions: [(String, String)]) -> any MeterHandler {
        self.series(.gauge, label: label, dimensions: dimensions) { GaugeSeries() }
    }

    /// See `MetricsFactory`.
    public func makeRecorder(label: String, dimensions: [(String, String)], aggregate: Bool) -> any RecorderHandler {
        guard aggregate else { return self.series(.gauge, label: label, dimensions: dimensions) { GaugeSeries() } }
        return self.series(.histogram, label: label, dimensions: dimensions) {
            HistogramSeries(bounds: self.configuration.buckets(of: label, isTimer: false))
        }
    }

    /// See `MetricsFactory`.
    public func makeTimer(label: String, dimensions: [(String, String)]) -> any TimerHandler {
        self.series(.timer, label: label, dimensions: dimensions) {
            HistogramSeries(bounds: self.configuration.buckets(of: label, isTimer: true))
        }
    }

    /// See `MetricsFactory`.
    public func destroyCounter(_ handler: any CounterHandler) { self.remove(handler) }

    /// See `MetricsFactory`.
    public func destroyFloatingPointCounter(_ handler: any FloatingPointCounterHandler) { self.remove(handler) }

    /// See `MetricsFactory`.
    public func destroyMeter(_ handler: any MeterHandler) { self.remove(handler) }

    /// See `MetricsFactory`.
    public func destroyRecorder(_ handler: any RecorderHandler) { self.remove(handler) }

    /// See `MetricsFactory`.
    public func destroyTimer(_ handler: any TimerHandler) { self.remove(handler) }

    // MARK: - Series

    /// Returns the series of a meter, which is created if there is none.
    private func series<Series: MetricSeries>(
        _ kind: MetricKind,
        label: String,
        dimensions: [(String, String)],
        make: () -> Series
    ) -> Series {
        let meter = Meter(kind: kind, label: label, dimensions: dimensions.flatMap { [$0.0, $0.1] })
        return self.state.withLock { state in
            if let known = state.meters[meter] as? Series { return known }
            var family = MetricNames.family(of: label, kind: kind)
            while let other = state.kinds[family], other != kind { family += kind.suffix }
            let name = SeriesName(family: family, labels: MetricNames.labels(from: dimensions))
            // Meters with different names can have the same name here.
            let known = state.series[name] as? Series
            guard known != nil || state.series.count < self.configuration.maximumSeries else {
                if state.rejected.count < Self.mostRejected { state.rejected.insert(name.hashValue) }
                return make()
            }
            let series = known ?? make()
            state.rejected.remove(name.hashValue)
            state.kinds[family] = kind
            state.series[name] = series
            state.meters[meter] = series
            return series
        }
    }

    private func remove(_ handler: AnyObject) {
        self.state.withLock { state in
            for (name, series) in state.series where series === handler { state.series[name] = nil }
            for (meter, series) in state.meters where series === handler { state.meters[meter] = nil }
        }
    }
}
