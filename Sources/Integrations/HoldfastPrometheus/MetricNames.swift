// SPDX-License-Identifier: Apache-2.0

/// The kind of a meter.
enum MetricKind: Hashable {
    case counter
    case gauge
    case histogram
    /// A histogram in seconds.
    case timer

    /// The end of a name that is already used for another kind.
    var suffix: String {
        switch self {
        case .counter: "_count\(MetricNames.counterSuffix)"
        case .gauge: "_gauge"
        case .histogram: "_histogram"
        case .timer: "_timer\(MetricNames.timerSuffix)"
        }
    }
}

/// A dimension of a series.
struct MetricLabel: Hashable, Comparable {
    let name: String
    let value: String

    static func < (left: MetricLabel, right: MetricLabel) -> Bool {
        (left.name, left.value) < (right.name, right.value)
    }
}

/// The exported name of a series.
struct SeriesName: Hashable {
    let family: String
    let labels: [MetricLabel]
}

/// The rules of Prometheus for names.
enum MetricNames {
    static let counterSuffix = "_total"
    static let timerSuffix = "_seconds"
    /// The label of the limit of a bucket.
    static let bucketLabel = "le"

    /// Returns the exported name of a meter.
    static func family(of label: String, kind: MetricKind) -> String {
        let name = Self.allowed(label, hasColons: true)
        switch kind {
        case .counter: return name.hasSuffix(Self.counterSuffix) ? name : name + Self.counterSuffix
        case .timer: return name.hasSuffix(Self.timerSuffix) ? name : name + Self.timerSuffix
        case .gauge, .histogram: return name
        }
    }

    /// Returns the exported dimensions in a fixed order.
    ///
    /// Of several dimensions with the same name, the first one counts.
    static func labels(from dimensions: [(String, String)]) -> [MetricLabel] {
        var labels: [String: String] = [:]
        for (name, value) in dimensions {
            var name = Self.allowed(name, hasColons: false)
            // Reserved for Prometheus and for buckets.
            if name.hasPrefix("__") || name == Self.bucketLabel { name = "exported_\(name)" }
            if labels[name] == nil { labels[name] = value }
        }
        return labels.map { MetricLabel(name: $0.key, value: $0.value) }.sorted()
    }

    private static func allowed(_ text: String, hasColons: Bool) -> String {
        var result = ""
        for byte in text.unicodeScalars.map({ $0.isASCII ? UInt8($0.value) : UInt8(ascii: "_") }) {
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"):
                if result.isEmpty { result = "_" }
                result.unicodeScalars.append(Unicode.Scalar(byte))
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"):
                result.unicodeScalars.append(Unicode.Scalar(byte))
            case UInt8(ascii: ":") where hasColons: result += ":"
            default: result += "_"
            }
        }
        return result.isEmpty ? "_" : result
    }
}
