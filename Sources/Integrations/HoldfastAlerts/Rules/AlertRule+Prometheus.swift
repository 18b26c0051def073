// SPDX-License-Identifier: Apache-2.0

extension AlertRule {
    /// All rules of Holdfast, as a file of rules for Prometheus.
    package static var prometheusFile: String {
        let head = [
            "# Alert rules for programs that use Holdfast. To check them: promtool check rules FILE",
            "groups:",
            "  - name: holdfast",
            "    rules:",
        ]
        return (head + Self.builtIn.flatMap(\.yaml).map { "      \($0)" }).joined(separator: "\n") + "\n"
    }

    private var yaml: [String] {
        let source = self.isPerProcess ? "instance" : "job"
        let description = "\(self.advice) Next step: \(self.nextStep)"
        return ["- alert: \(self.name)", "  expr: |-"]
            + self.expression.split(separator: "\n").map { "    \($0)" }
            + (self.duration > .zero ? ["  for: \(self.duration.promQL)"] : [])
            + [
                "  labels:",
                "    severity: \(self.severity.rawValue)",
                "  annotations:",
                "    summary: \(Self.template("{\(source)}: \(self.summary)"))",
                "    description: \(Self.template(description))",
            ]
    }

    /// Prometheus judges the gauges of each process apart, and adds up the counters of a job.
    private var isPerProcess: Bool { self.query == nil && self.conditions.allSatisfy(\.measure.isOfGauges) }

    private var expression: String {
        if let query = self.query { return query }
        let group = ["job"] + self.labels.filter { $0 != "job" }
        let common = (group + (self.isPerProcess ? ["instance"] : [])).joined(separator: ", ")
        return self.conditions.flatMap { $0.promQL(by: group) }.joined(separator: "\nand on (\(common)) ")
    }

    /// A string with `{label}` as a template of Prometheus, in the quotation marks of YAML.
    private static func template(_ text: String) -> String {
        let escaped = text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"")
        return "\"\(escaped.replacing("}", with: " }}").replacing("{", with: "{{ $labels."))\""
    }
}

extension AlertRule.Condition {
    /// The comparisons that must all hold.
    fileprivate func promQL(by group: [String]) -> [String] {
        var value = self.measure.promQL(by: group)
        if let comparison = self.measure.comparison {
            // Prometheus has the former value, which needs no average to follow the rhythm of a day.
            let former = self.measure.promQL(by: group, offset: " offset \(comparison.past.promQL)")
            let ratio = "(\(value))\n/ (\(former))"
            value = comparison.isFall ? "1 - \(ratio)" : "\(ratio) - 1"
        }
        var comparisons = ["\(value) \(self.limit.isMaximum ? ">" : "<") \(self.limit.value.promQL)"]
        if case .share(let minimumRate) = self.measure.kind, minimumRate > 0 {
            comparisons.append("\(self.measure.sum("rate", ofInput: 1, by: group)) >= \(minimumRate.promQL)")
        }
        return comparisons
    }
}

extension AlertMeasure {
    fileprivate var isOfGauges: Bool { self.kind == .value || self.kind == .ratio }

    fileprivate func promQL(by group: [String], offset: String = "") -> String {
        func rate(_ input: Int, by group: [String]) -> String {
            self.sum("rate", ofInput: input, by: group, offset: offset)
        }
        return switch self.kind {
        case .value, .ratio: self.inputs.indices.map { self.series(ofInput: $0) + offset }.joined(separator: " / ")
        case .increase: self.sum("increase", ofInput: 0, by: group, offset: offset)
        case .rate: rate(0, by: group)
        case .share: "\(rate(0, by: group))\n  / \(rate(1, by: group))"
        case .percentile(let percent): "histogram_quantile(\((percent / 100).promQL), \(rate(0, by: group + ["le"])))"
        }
    }

    fileprivate func sum(_ function: String, ofInput index: Int, by group: [String], offset: String = "") -> String {
        let range = "\(self.series(ofInput: index))[\(self.window.promQL)]\(offset)"
        return "sum by (\(group.joined(separator: ", "))) (\(function)(\(range)))"
    }

    /// The selector of an input.
    ///
    /// The values of labels in Holdfast's rules are plain words, which need no escaping.
    private func series(ofInput index: Int) -> String {
        let matches = self.inputs[index].matches.map { match in
            let relation = match.values.count > 1 ? (match.isIncluded ? "=~" : "!~") : (match.isIncluded ? "=" : "!=")
            return "\(match.label)\(relation)\"\(match.values.sorted().joined(separator: "|"))\""
        }
        return self.sampleName(ofInput: index) + (matches.isEmpty ? "" : "{\(matches.joined(separator: ","))}")
    }
}

extension Double {
    fileprivate var promQL: String { Int(exactly: self).map { "\($0)" } ?? "\(self)" }
}

extension Duration {
    fileprivate var promQL: String {
        let seconds = self.components.seconds
        if seconds.isMultiple(of: 86_400) { return "\(seconds / 86_400)d" }
        return seconds.isMultiple(of: 60) ? "\(seconds / 60)m" : "\(seconds)s"
    }
}
