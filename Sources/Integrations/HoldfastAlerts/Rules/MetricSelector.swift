// SPDX-License-Identifier: Apache-2.0

/// The series of a metric that a rule looks at.
///
/// A string literal selects all series of a name:
///
/// ```swift
/// let all: MetricSelector = "http_requests_total"
/// let failed = MetricSelector("http_requests_total").where("status", is: "500", "503")
/// ```
public struct MetricSelector: Sendable, Hashable, ExpressibleByStringLiteral {
    struct Match: Sendable, Hashable {
        let label: String
        let values: Set<String>
        let isIncluded: Bool
    }

    /// The name of the metric.
    public let name: String
    private(set) var matches: [Match] = []

    /// Selects all series of a metric.
    ///
    /// - Parameter name: The name of the metric.
    public init(_ name: String) { self.name = name }

    /// Selects all series of a metric.
    ///
    /// - Parameter value: The name of the metric.
    public init(stringLiteral value: String) { self.name = value }

    /// Leaves only series whose label has one of some values.
    ///
    /// - Parameters:
    ///   - label: The name of the label. A series without it has the value "".
    ///   - values: The values.
    /// - Returns: The smaller selection.
    public func `where`(_ label: String, is values: String...) -> MetricSelector {
        self.adding(Match(label: label, values: Set(values), isIncluded: true))
    }

    /// Leaves out series whose label has one of some values.
    ///
    /// - Parameters:
    ///   - label: The name of the label. A series without it has the value "".
    ///   - values: The values.
    /// - Returns: The smaller selection.
    public func `where`(_ label: String, isNot values: String...) -> MetricSelector {
        self.adding(Match(label: label, values: Set(values), isIncluded: false))
    }

    private func adding(_ match: Match) -> MetricSelector {
        var selector = self
        selector.matches.append(match)
        return selector
    }

    /// Whether a series of this name belongs to the selection.
    func includes(_ labels: [String: String]) -> Bool {
        self.matches.allSatisfy { $0.values.contains(labels[$0.label] ?? "") == $0.isIncluded }
    }
}
