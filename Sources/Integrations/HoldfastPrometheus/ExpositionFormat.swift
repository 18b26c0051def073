// SPDX-License-Identifier: Apache-2.0

/// A text format for metrics.
public enum ExpositionFormat: Sendable, Hashable {
    /// The text format 0.0.4 of Prometheus, which every scraper reads.
    case text
    /// OpenMetrics 1.0.
    case openMetrics

    /// Chooses the format for a request.
    ///
    /// - Parameter accept: The value of the `Accept` header; ``text`` if it is missing or names no known format.
    public init(accept: String?) {
        var best = (format: ExpositionFormat.text, quality: 0.0)
        for range in (accept ?? "").lowercased().split(separator: ",") {
            let parts = range.split(separator: ";").map { $0.filter { !$0.isWhitespace } }
            let format: ExpositionFormat
            switch parts.first {
            case "application/openmetrics-text" where !parts.contains("version=0.0.1"): format = .openMetrics
            case "text/plain", "text/*", "*/*": format = .text
            default: continue
            }
            let weight = parts.first { $0.hasPrefix("q=") }.map { Double($0.dropFirst(2)) ?? 0 } ?? 1
            if weight > best.quality { best = (format, weight) }
        }
        self = best.format
    }

    /// The value of the `Content-Type` header.
    public var contentType: String {
        switch self {
        case .text: "text/plain; version=0.0.4; charset=utf-8"
        case .openMetrics: "application/openmetrics-text; version=1.0.0; charset=utf-8"
        }
    }
}
