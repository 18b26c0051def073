// SPDX-License-Identifier: Apache-2.0

extension MetricSample {
    /// Reads metrics in the text formats of Prometheus and OpenMetrics.
    ///
    /// Lines that are not samples are ignored.
    ///
    /// - Parameter text: The metrics, such as those of `PrometheusMetrics.text()` or of a page `/metrics`.
    /// - Returns: The samples.
    package static func samples(in text: String) -> [MetricSample] {
        text.utf8.split(separator: UInt8(ascii: "\n")).compactMap { line in
            var reader = ExpositionLine(line)
            return reader.sample()
        }
    }
}

/// Reads a line such as `http_requests_total{method="GET",path="/"} 12 1797765954666`.
private struct ExpositionLine {
    private var rest: Substring.UTF8View

    init(_ line: Substring.UTF8View) { self.rest = line }

    mutating func sample() -> MetricSample? {
        self.skipSpaces()
        let name = self.text { $0 != UInt8(ascii: "{") && $0 != UInt8(ascii: " ") && $0 != UInt8(ascii: "\t") }
        guard !name.isEmpty, !name.hasPrefix("#"), let labels = self.labels() else { return nil }
        self.skipSpaces()
        let number = self.text { $0 != UInt8(ascii: " ") && $0 != UInt8(ascii: "\t") && $0 != UInt8(ascii: "\r") }
        let value = ["+Inf": Double.infinity, "-Inf": -Double.infinity, "NaN": .nan][number] ?? Double(number)
        return value.map { MetricSample(name, labels: labels, value: $0) }
    }

    /// The labels in braces; `nil` if they do not end.
    private mutating func labels() -> [String: String]? {
        guard self.skip("{") else { return [:] }
        var labels: [String: String] = [:]
        while true {
            while self.skip(",") || self.skip(" ") {}
            if self.skip("}") { return labels }
            let name = self.text { $0 != UInt8(ascii: "=") }
            guard self.skip("="), self.skip("\""), let value = self.quoted() else { return nil }
            labels[name] = value
        }
    }

    /// The rest of a string in quotation marks.
    private mutating func quoted() -> String? {
        var bytes: [UInt8] = []
        while let byte = self.rest.popFirst() {
            switch byte {
            case UInt8(ascii: "\""): return String(decoding: bytes, as: UTF8.self)
            case UInt8(ascii: "\\"):
                guard let escaped = self.rest.popFirst() else { return nil }
                bytes.append(escaped == UInt8(ascii: "n") ? UInt8(ascii: "\n") : escaped)
            default: bytes.append(byte)
            }
        }
        return nil
    }

    private mutating func text(while isIncluded: (UInt8) -> Bool) -> String {
        let part = self.rest.prefix(while: isIncluded)
        self.rest = self.rest[part.endIndex...]
        return String(Substring(part))
    }

    private mutating func skip(_ character: Unicode.Scalar) -> Bool {
        guard let first = self.rest.first, first == UInt8(ascii: character) else { return false }
        self.rest.removeFirst()
        return true
    }

    private mutating func skipSpaces() { while self.skip(" ") || self.skip("\t") {} }
}
