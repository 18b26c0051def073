// SPDX-License-Identifier: Apache-2.0

/// A number that is calculated from metrics, and that a rule compares with a limit.
///
/// Counters may start again at 0 when a program restarts. Only their increases count.
public struct AlertMeasure: Sendable, Hashable {
    enum Kind: Sendable, Hashable {
        case value
        case ratio
        case increase
        case rate
        case share(minimumRate: Double)
        case percentile(Double)
    }

    /// How a measure is compared with its own average.
    struct Comparison: Sendable, Hashable {
        let isFall: Bool
        /// The time in which an old value loses most of its weight in the average.
        let past: Duration
    }

    let kind: Kind
    /// The metrics; of a ratio or share, the part and the whole.
    let inputs: [MetricSelector]
    /// The time over which counters are observed.
    let window: Duration
    private(set) var comparison: Comparison?

    private init(_ kind: Kind, of inputs: [MetricSelector], within window: Duration = .zero) {
        self.kind = kind
        self.inputs = inputs
        self.window = max(window, .zero)
    }

    /// The latest value of a gauge.
    ///
    /// - Parameter gauge: The gauge. Several series are added up.
    /// - Returns: The measure.
    public static func value(of gauge: MetricSelector) -> AlertMeasure { AlertMeasure(.value, of: [gauge]) }

    /// One gauge divided by another one, such as the used memory by the total memory.
    ///
    /// - Parameters:
    ///   - gauge: The part.
    ///   - whole: The whole.
    /// - Returns: The measure; 1 is 100 %.
    public static func ratio(of gauge: MetricSelector, to whole: MetricSelector) -> AlertMeasure {
        AlertMeasure(.ratio, of: [gauge, whole])
    }

    /// By how much a counter has grown.
    ///
    /// - Parameters:
    ///   - counter: The counter. Several series are added up.
    ///   - window: The time before the latest sample that counts.
    /// - Returns: The measure.
    public static func increase(of counter: MetricSelector, within window: Duration) -> AlertMeasure {
        AlertMeasure(.increase, of: [counter], within: window)
    }

    /// By how much a counter grows in a second.
    ///
    /// - Parameters:
    ///   - counter: The counter. Several series are added up.
    ///   - window: The time before the latest sample that counts.
    /// - Returns: The measure.
    public static func rate(of counter: MetricSelector, within window: Duration) -> AlertMeasure {
        AlertMeasure(.rate, of: [counter], within: window)
    }

    /// The share of some events in all events, such as failed requests in all requests.
    ///
    /// - Parameters:
    ///   - counter: The counter of the events in question.
    ///   - all: The counter of all events.
    ///   - window: The time before the latest sample that counts.
    ///   - minimumRate: The number of events in a second below which there is no alert.
    /// - Returns: The measure; 1 is 100 %.
    public static func share(
        of counter: MetricSelector,
        in all: MetricSelector,
        within window: Duration,
        minimumRate: Double = 0
    ) -> AlertMeasure {
        AlertMeasure(.share(minimumRate: minimumRate), of: [counter, all], within: window)
    }

    /// A percentile of a timer or another histogram.
    ///
    /// - Parameters:
    ///   - percent: The percentile, such as 99.
    ///   - timer: The name of the timer, without `_bucket`.
    ///   - window: The time before the latest sample that counts.
    /// - Returns: The measure, in the unit of the timer.
    public static func percentile(
        _ percent: Double,
        of timer: MetricSelector,
        within window: Duration
    ) -> AlertMeasure {
        AlertMeasure(.percentile(percent), of: [timer], within: window)
    }

    /// How much lower a measure is than its own average.
    ///
    /// There is no value in the first 24th of `past`, nor in the 48th of it that follows a restart. A change that lasts
    /// becomes part of the average, so an alert on it ends after about that time.
    ///
    /// - Parameters:
    ///   - measure: The measure.
    ///   - past: The time of the average.
    /// - Returns: The measure; 0.2 if the value is 20 % below the average.
    public static func fall(of measure: AlertMeasure, fromAverageOf past: Duration) -> AlertMeasure {
        measure.compared(Comparison(isFall: true, past: past))
    }

    /// How much higher a measure is than its own average.
    ///
    /// There is no value in the first 24th of `past`, nor in the 48th of it that follows a restart. A change that lasts
    /// becomes part of the average, so an alert on it ends after about that time.
    ///
    /// - Parameters:
    ///   - measure: The measure.
    ///   - past: The time of the average.
    /// - Returns: The measure; 1 if the value is twice the average.
    public static func rise(of measure: AlertMeasure, fromAverageOf past: Duration) -> AlertMeasure {
        measure.compared(Comparison(isFall: false, past: past))
    }

    private func compared(_ comparison: Comparison) -> AlertMeasure {
        var measure = self
        measure.comparison = comparison
        return measure
    }

    /// The name of the samples of an input.
    func sampleName(ofInput index: Int) -> String {
        if case .percentile = self.kind { return self.inputs[index].name + "_bucket" }
        return self.inputs[index].name
    }
}
