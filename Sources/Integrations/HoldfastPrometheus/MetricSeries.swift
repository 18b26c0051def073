// SPDX-License-Identifier: Apache-2.0

import Metrics
import Synchronization

/// The value of a series at one moment.
enum MetricValue {
    case counter(Double)
    case gauge(Double)
    case histogram(Histogram)

    /// The kind as the formats name it.
    var kind: String {
        switch self {
        case .counter: "counter"
        case .gauge: "gauge"
        case .histogram: "histogram"
        }
    }
}

/// Numbers of values up to certain limits.
struct Histogram {
    /// The upper limits of the buckets, in order, without the last one, which has none.
    let bounds: [Double]
    /// The number of values in each bucket.
    private(set) var counts: [UInt64]
    private(set) var sum = 0.0

    init(bounds: [Double]) {
        self.bounds = bounds
        self.counts = Array(repeating: 0, count: bounds.count + 1)
    }

    mutating func record(_ value: Double) {
        guard !value.isNaN else { return }
        self.counts[self.bounds.firstIndex { value <= $0 } ?? self.bounds.count] += 1
        self.sum += value
    }
}

/// One metric with certain dimensions.
protocol MetricSeries: AnyObject, Sendable {
    /// The current value; `nil` before the first one was recorded.
    var value: MetricValue? { get }
}

/// A number that only grows.
final class CounterSeries: MetricSeries, CounterHandler, FloatingPointCounterHandler {
    private struct State {
        var whole: UInt64 = 0
        var fraction = 0.0
        var isUsed = false
    }

    private let state = Mutex(State())

    var value: MetricValue? {
        self.state.withLock { $0.isUsed ? .counter(Double($0.whole) + $0.fraction) : nil }
    }

    func increment(by amount: Int64) {
        guard amount >= 0 else { return }
        self.state.withLock { state in
            state.whole &+= UInt64(amount)
            state.isUsed = true
        }
    }

    func increment(by amount: Double) {
        guard amount >= 0, amount.isFinite else { return }
        self.state.withLock { state in
            state.fraction += amount
            state.isUsed = true
        }
    }

    func reset() { self.state.withLock { ($0.whole, $0.fraction) = (0, 0) } }
}

/// A number that rises and falls.
final class GaugeSeries: MetricSeries, MeterHandler, RecorderHandler {
    private let number = Mutex<Double?>(nil)

    var value: MetricValue? { self.number.withLock { $0.map { .gauge($0) } } }

    func set(_ value: Int64) { self.set(Double(value)) }
    func set(_ value: Double) { self.number.withLock { $0 = value } }
    func increment(by amount: Double) { self.number.withLock { $0 = ($0 ?? 0) + amount } }
    func decrement(by amount: Double) { self.increment(by: -amount) }
    func record(_ value: Int64) { self.set(Double(value)) }
    func record(_ value: Double) { self.set(value) }
}

/// The distribution of recorded values.
final class HistogramSeries: MetricSeries, RecorderHandler, TimerHandler {
    private let histogram: Mutex<Histogram>

    init(bounds: [Double]) { self.histogram = Mutex(Histogram(bounds: bounds)) }

    var value: MetricValue? {
        self.histogram.withLock { $0.counts.contains { $0 > 0 } ? .histogram($0) : nil }
    }

    func record(_ value: Int64) { self.record(Double(value)) }
    func record(_ value: Double) { self.histogram.withLock { $0.record(value) } }
    func recordNanoseconds(_ duration: Int64) { self.record(Double(duration) / 1e9) }
}
