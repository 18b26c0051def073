// SPDX-License-Identifier: Apache-2.0

/// Writes metrics as text.
struct ExpositionWriter {
    let format: ExpositionFormat
    private var text = ""

    init(format: ExpositionFormat) { self.format = format }

    /// Adds all series of a name, which must be of one kind.
    mutating func add(family: String, help: String, samples: [(labels: [MetricLabel], value: MetricValue)]) {
        guard let kind = samples.first?.value.kind else { return }
        // OpenMetrics names the counter without the end of its samples.
        let isShort = self.format == .openMetrics && kind == "counter"
        let name = isShort ? String(family.dropLast(MetricNames.counterSuffix.count)) : family
        self.text += "# HELP \(name) \(Self.escaped(help, quotes: self.format == .openMetrics))\n"
        self.text += "# TYPE \(name) \(kind)\n"
        for (labels, value) in samples {
            switch value {
            case .counter(let value), .gauge(let value): self.add(family, labels: labels, value: Self.number(value))
            case .histogram(let histogram): self.add(family, labels: labels, histogram: histogram)
            }
        }
    }

    /// Returns the complete text.
    consuming func finish() -> String { self.format == .openMetrics ? self.text + "# EOF\n" : self.text }

    private mutating func add(_ name: String, labels: [MetricLabel], histogram: Histogram) {
        var count: UInt64 = 0
        for (bound, number) in zip(histogram.bounds + [.infinity], histogram.counts) {
            count += number
            // Both formats write the limit in the same way, since it is a part of the name of the series.
            let limit = MetricLabel(name: MetricNames.bucketLabel, value: bound == .infinity ? "+Inf" : "\(bound)")
            self.add("\(name)_bucket", labels: labels + [limit], value: "\(count)")
        }
        self.add("\(name)_sum", labels: labels, value: Self.number(histogram.sum))
        self.add("\(name)_count", labels: labels, value: "\(count)")
    }

    private mutating func add(_ name: String, labels: [MetricLabel], value: String) {
        self.text += name
        if !labels.isEmpty {
            let pairs = labels.map { "\($0.name)=\"\(Self.escaped($0.value, quotes: true))\"" }
            self.text += "{\(pairs.joined(separator: ","))}"
        }
        self.text += " \(value)\n"
    }

    private static func number(_ value: Double) -> String {
        if value.isNaN { return "NaN" }
        if value.isInfinite { return value > 0 ? "+Inf" : "-Inf" }
        return Int64(exactly: value).map { "\($0)" } ?? "\(value)"
    }

    private static func escaped(_ text: String, quotes: Bool) -> String {
        var result = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\\": result += "\\\\"
            case "\n": result += "\\n"
            case "\"" where quotes: result += "\\\""
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }
}
