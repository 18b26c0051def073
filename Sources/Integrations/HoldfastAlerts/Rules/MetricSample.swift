// SPDX-License-Identifier: Apache-2.0

/// The value of one metric series at one moment.
///
/// Names are those that Prometheus shows: counters end with `_total`, and a timer has one series with `_bucket` at the
/// end of its name and the label `le` for each limit.
public struct MetricSample: Sendable, Hashable {
    /// The name of the metric.
    public let name: String
    /// The labels of the series.
    public let labels: [String: String]
    /// The value.
    public let value: Double
    /// What an alert on this series says in place of the words of its rule.
    package var wording: AlertWording?

    /// Creates a sample.
    ///
    /// - Parameters:
    ///   - name: The name of the metric.
    ///   - labels: The labels of the series.
    ///   - value: The value.
    package init(_ name: String, labels: [String: String] = [:], value: Double) {
        self.name = name
        self.labels = labels
        self.value = value
    }
}
