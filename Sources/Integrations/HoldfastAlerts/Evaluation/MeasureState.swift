// SPDX-License-Identifier: Apache-2.0

/// Calculates one measure for one combination of labels.
struct MeasureState: Sendable {
    /// The measured result.
    enum Reading: Sendable, Equatable {
        /// There are no data.
        case missing
        /// There are data, but too few events for a value.
        case quiet
        case value(Double)
    }

    private struct Input {
        var isSeen = false
        var sum = 0.0
        /// The windows of the buckets by their limits; that of a counter has no limit.
        var windows: [Double: CounterWindow] = [:]

        /// Ends a snapshot.
        ///
        /// Indices avoid a copy of the dictionary.
        mutating func close(at time: Duration, length: Duration) {
            var position = self.windows.startIndex
            while position != self.windows.endIndex {
                self.windows.values[position].close(at: time, length: length)
                self.windows.formIndex(after: &position)
            }
        }
    }

    /// The largest number of buckets of a histogram.
    private static let maximumBuckets = 200
    private let measure: AlertMeasure
    private var inputs: [Input]
    private var past: MovingAverage?

    init(_ measure: AlertMeasure) {
        self.measure = measure
        self.inputs = measure.inputs.map { _ in Input() }
        self.past = measure.comparison.map { MovingAverage(past: $0.past) }
    }

    /// Adds a sample of the present snapshot.
    ///
    /// - Parameters:
    ///   - sample: The sample.
    ///   - change: By how much it has grown.
    ///   - index: The input that it belongs to.
    ///   - times: The times of the former and the present snapshot.
    mutating func add(
        _ sample: MetricSample,
        change: SeriesTable.Change,
        toInput index: Int,
        times: (former: AlertTime, now: AlertTime)
    ) {
        switch self.measure.kind {
        case .value, .ratio:
            self.inputs[index].sum += sample.value
        case .increase, .rate, .share, .percentile:
            guard let limit = self.bucketLimit(of: sample) else { return }
            let isKnown = self.inputs[index].windows[limit] != nil
            guard isKnown || self.inputs[index].windows.count < Self.maximumBuckets else { return }
            self.inputs[index].windows[limit, default: CounterWindow(start: times.former.elapsed)].add(change.increase)
            if change.isRestarted { self.past?.restart(at: times.now.observed) }
        }
        self.inputs[index].isSeen = true
    }

    private func bucketLimit(of sample: MetricSample) -> Double? {
        guard case .percentile = self.measure.kind else { return .infinity }
        guard let text = sample.labels["le"] else { return nil }
        let limit = text == "+Inf" ? .infinity : Double(text)
        return limit.flatMap { $0.isNaN ? nil : $0 }
    }

    /// Ends a snapshot.
    ///
    /// - Parameters:
    ///   - time: The time of the snapshot.
    ///   - longestStep: The longest time that a value counts for in an average.
    /// - Returns: The measured result.
    mutating func read(at time: AlertTime, longestStep: Duration) -> Reading {
        // Of a share, the whole decides: there is no series of failures before the first one.
        guard self.inputs.last?.isSeen == true else {
            self.clear()
            return .missing
        }
        for input in self.inputs.indices {
            self.inputs[input].close(at: time.elapsed, length: self.measure.window)
        }
        let reading = self.reading(at: time.elapsed)
        self.clear()
        guard let comparison = self.measure.comparison, case .value(let value) = reading else { return reading }
        let average = self.past?.average(before: value, at: time.observed, longestStep: longestStep)
        guard let average, average > 0 else { return .missing }
        return .value(comparison.isFall ? 1 - value / average : value / average - 1)
    }

    private mutating func clear() {
        for index in self.inputs.indices { (self.inputs[index].isSeen, self.inputs[index].sum) = (false, 0) }
    }

    private func reading(at time: Duration) -> Reading {
        guard let first = self.inputs.first, let last = self.inputs.last else { return .missing }
        switch self.measure.kind {
        case .value:
            return .value(first.sum)
        case .ratio:
            return first.isSeen && last.sum > 0 ? .value(first.sum / last.sum) : .missing
        case .increase:
            return .value(first.windows[.infinity]?.increase ?? 0)
        case .rate:
            return Self.rate(of: last, at: time).map { .value($0) } ?? .missing
        case .share(let minimumRate):
            guard let rate = Self.rate(of: last, at: time) else { return .missing }
            let whole = last.windows[.infinity]?.increase ?? 0
            guard whole > 0, rate >= minimumRate else { return .quiet }
            return .value((first.windows[.infinity]?.increase ?? 0) / whole)
        case .percentile(let percent):
            return Self.percentile(percent, of: first.windows)
        }
    }

    private static func rate(of input: Input, at time: Duration) -> Double? {
        guard let window = input.windows[.infinity] else { return nil }
        let seconds = window.covered(at: time).inSeconds
        return seconds > 0 ? window.increase / seconds : nil
    }

    /// The value below which a share of all events lies, assumed to be spread evenly in their bucket.
    private static func percentile(_ percent: Double, of windows: [Double: CounterWindow]) -> Reading {
        let buckets = windows.map { (limit: $0.key, count: $0.value.increase) }.sorted { $0.limit < $1.limit }
        guard let all = buckets.last?.count, all > 0 else { return .quiet }
        let rank = all * min(max(percent, 0), 100) / 100
        var lower = (limit: 0.0, count: 0.0)
        for bucket in buckets {
            if bucket.count >= rank, bucket.limit.isFinite {
                let share = bucket.count > lower.count ? (rank - lower.count) / (bucket.count - lower.count) : 1
                return .value(lower.limit + (bucket.limit - lower.limit) * min(max(share, 0), 1))
            }
            if bucket.limit.isFinite { lower = bucket }
        }
        return .value(lower.limit)
    }
}
