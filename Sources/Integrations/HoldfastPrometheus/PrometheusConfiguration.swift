// SPDX-License-Identifier: Apache-2.0

/// The settings of `PrometheusMetrics`.
public struct PrometheusConfiguration: Sendable {
    /// The upper limits of the buckets of histograms, by the label that the program uses.
    ///
    /// They are in seconds for timers. Holdfast's own metrics have suitable ones.
    public var buckets: [String: [Double]] = MetricDescription.buckets
    /// The buckets of other timers, in seconds.
    public var timerBuckets: [Double] = [
        0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30,
    ]
    /// The buckets of other recorders that aggregate their values.
    public var recorderBuckets: [Double] = [1, 10, 100, 1000, 10_000, 100_000, 1_000_000]
    /// Descriptions of metrics by the name that is exported.
    public var descriptions: [String: String] = MetricDescription.texts
    /// The number of series from which on new ones are not exported.
    ///
    /// It protects the process and Prometheus from dimensions with an unlimited number of values.
    public var maximumSeries = 10_000

    /// Creates the default settings.
    public init() {}

    func buckets(of label: String, isTimer: Bool) -> [Double] {
        let buckets = self.buckets[label] ?? (isTimer ? self.timerBuckets : self.recorderBuckets)
        return Set(buckets.filter(\.isFinite)).sorted()
    }
}
