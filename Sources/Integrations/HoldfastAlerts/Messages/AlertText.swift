// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

extension Alert {
    /// The alert for a person, in one line.
    ///
    /// ```
    /// CRITICAL HoldfastRenewalsUnanswered (store redis): The redis store does not answer renewals. 62 % (limit 20 %)
    /// since 2026-12-21 03:12 UTC (1 min). Locks are lost when about 90 % of their lease is over. Next step: holdfast doctor
    /// ```
    public var text: String {
        let labels = self.labels.sorted { $0.key < $1.key }.map { "\($0.key) \(AlertText.short($0.value))" }.joined(
            separator: ", "
        )
        let name = labels.isEmpty ? self.name : "\(self.name) (\(labels))"
        let duration = AlertText.duration(self.updatedAt.timeIntervalSince(self.startsAt))
        var sentences: [String]
        switch self.status {
        case .firing:
            let head =
                self.isReminder ? "STILL \(self.severity.rawValue.uppercased())" : self.severity.rawValue.uppercased()
            let since = "since \(AlertText.time(self.startsAt)) (\(duration))"
            sentences = ["\(head) \(name): \(self.summary)", "\(self.measured) \(since).", self.advice]
            if !self.nextStep.isEmpty { sentences.append("Next step: \(self.nextStep)") }
        case .resolved:
            let reason = self.isDataMissing ? "There have been no metrics for a day." : ""
            sentences = [
                "RESOLVED \(name): \(self.summary)",
                "It lasted from \(AlertText.time(self.startsAt)) to \(AlertText.time(self.updatedAt)) (\(duration)).",
                reason,
            ]
        }
        return AlertText.line(sentences.filter { !$0.isEmpty }.joined(separator: " "))
    }

    /// What is wrong, in one sentence.
    public var summary: String {
        if let wording = self.wording { return wording.summary }
        guard self.rule.summary.isEmpty else { return self.filled(self.rule.summary) { $0 } }
        let limit = self.rule.condition.limit
        return "\(self.rule.condition.measure.name) is \(limit.isMaximum ? "above" : "below") its limit."
    }

    /// What the alert means, and what helps.
    public var advice: String { self.filled(self.rule.advice) { $0 } }

    /// The first command to run, or another first step.
    ///
    /// Values of labels are quoted for a shell.
    public var nextStep: String {
        self.wording?.nextStep ?? self.filled(self.rule.nextStep, writing: AlertText.shellWord)
    }

    /// The value and the limit, such as `62 % (limit 20 %)`.
    public var measured: String {
        let condition = self.rule.condition
        let limit = condition.measure.text(of: condition.limit.value)
        let value = self.value.map { condition.measure.text(of: $0) } ?? "no events"
        return "\(value) (\(condition.limit.isMaximum ? "limit" : "minimum") \(limit))"
    }

    /// Replaces `{label}` by the value of the label.
    private func filled(_ text: String, writing change: (String) -> String) -> String {
        var (result, rest) = ("", text[...])
        while let start = rest.firstIndex(of: "{"), let end = rest[start...].firstIndex(of: "}") {
            result += rest[..<start]
            let name = String(rest[rest.index(after: start)..<end])
            result +=
                self.labels[name].map { change(AlertText.short($0)) }
                ?? (self.rule.labels.contains(name) ? "unknown" : "{\(name)}")
            rest = rest[rest.index(after: end)...]
        }
        return AlertText.line(result + rest)
    }
}

extension AlertMeasure {
    private enum Unit {
        case count
        case perSecond
        case percent
        case seconds
        case bytes
    }

    private var unit: Unit {
        if self.comparison != nil { return .percent }
        switch self.kind {
        case .ratio, .share: return .percent
        case .rate: return .perSecond
        case .increase: return .count
        case .value, .percentile:
            let name = self.inputs.first?.name ?? ""
            return name.hasSuffix("_seconds") ? .seconds : name.hasSuffix("_bytes") ? .bytes : .count
        }
    }

    /// What is measured, for rules without a summary of their own.
    var name: String {
        let first = self.inputs.first?.name ?? ""
        let window = AlertText.duration(self.window.inSeconds)
        let name =
            switch self.kind {
            case .value: first
            case .ratio, .share: "The share of \(first) in \(self.inputs.last?.name ?? "")"
            case .increase: "The increase of \(first) in \(window)"
            case .rate: "The rate of \(first)"
            case .percentile(let percent): "Percentile \(AlertText.number(percent)) of \(first)"
            }
        return self.comparison.map { "The \($0.isFall ? "fall" : "rise") of: \(name)" } ?? name
    }

    /// A value with its unit.
    func text(of value: Double) -> String {
        switch self.unit {
        case .count: AlertText.number(value)
        case .perSecond: "\(AlertText.number(value))/s"
        case .percent: "\(AlertText.number(value * 100)) %"
        case .seconds: AlertText.duration(value)
        case .bytes:
            value < 1_048_576 ? "\(AlertText.number(value / 1024)) KiB" : "\(AlertText.number(value / 1_048_576)) MiB"
        }
    }
}

/// How numbers, times and names from outside appear in messages.
enum AlertText {
    /// A number with about three digits.
    static func number(_ value: Double) -> String {
        let scale: Double = abs(value) >= 100 ? 1 : abs(value) >= 10 ? 10 : abs(value) >= 1 ? 100 : 1000
        let rounded = (value * scale).rounded() / scale
        if let whole = Int(exactly: rounded) { return String(whole) }
        return String(rounded)
    }

    /// A duration in its largest suitable unit.
    static func duration(_ seconds: Double) -> String {
        switch abs(seconds) {
        case ..<1: "\(Self.number(seconds * 1000)) ms"
        case ..<120: "\(Self.number(seconds)) s"
        case ..<7200: "\(Self.number((seconds / 60).rounded())) min"
        case ..<172_800: "\(Self.number((seconds / 360).rounded() / 10)) h"
        default: "\(Self.number((seconds / 8640).rounded() / 10)) days"
        }
    }

    /// A time of day for people.
    static func time(_ date: Date) -> String {
        let text = Self.timestamp(date)
        return "\(text.prefix(10)) \(text.dropFirst(11).prefix(5)) UTC"
    }

    /// A date as RFC 3339 has it, with milliseconds where there are any.
    static func timestamp(_ date: Date) -> String {
        let milliseconds = (date.clamped.timeIntervalSince1970 * 1000).rounded(.down)
        let rounded = Date(timeIntervalSince1970: milliseconds / 1000)
        let isWhole = milliseconds.truncatingRemainder(dividingBy: 1000) == 0
        return rounded.formatted(Date.ISO8601FormatStyle(includingFractionalSeconds: !isWhole))
    }

    /// A string of at most some characters.
    static func short(_ text: String, limit: Int = 200) -> String {
        text.utf8.count <= limit || text.count <= limit ? text : "\(text.prefix(limit - 1))…"
    }

    /// A string without line breaks and control characters, which could change what a terminal shows.
    static func line(_ text: String) -> String {
        var scalars = String.UnicodeScalarView()
        for scalar in text.unicodeScalars {
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator: scalars.append(" ")
            default: scalars.append(scalar)
            }
        }
        return String(scalars)
    }

    /// A string as one word of a shell.
    static func shellWord(_ text: String) -> String {
        let plain = text.utf8.allSatisfy { byte in
            switch byte {
            case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "_"), UInt8(ascii: "."), UInt8(ascii: "/"),
                UInt8(ascii: ":"), UInt8(ascii: "@"), UInt8(ascii: "-"):
                true
            default: false
            }
        }
        if plain, !text.isEmpty { return text }
        return "'\(text.split(separator: "'", omittingEmptySubsequences: false).joined(separator: "'\\''"))'"
    }
}
