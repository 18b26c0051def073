// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Durations as the user writes them, in URLs, flags, variables and files: `1.5s`, `500ms`, `2m`, `1m30s`, `1d`.
///
/// A number alone is in seconds.
package enum DurationText {
    private static let units: [(name: String, nanoseconds: Int64)] = [
        ("ns", 1), ("us", 1000), ("ms", 1_000_000), ("s", 1_000_000_000), ("m", 60_000_000_000),
        ("h", 3_600_000_000_000), ("d", 86_400_000_000_000),
    ]

    /// The problem with a string that is not a duration.
    package struct Problem: Error, CustomStringConvertible {
        /// One sentence for the user.
        package let description: String
    }

    /// Reads a duration.
    ///
    /// - Parameter text: Numbers with units, such as `1.5s` or `1m30s`, or a number of seconds.
    /// - Returns: The duration, never negative.
    /// - Throws: ``Problem`` for any other string, including negative durations.
    package static func parse(_ text: String) throws(Problem) -> Duration {
        var total: Int128 = 0
        for (number, scale) in try Self.terms(of: text) {
            let digits = number.prefix { $0 != "." }
            guard let whole = Int64("0\(digits)") else { throw Self.tooLong(text) }
            let fraction = Double("0\(number[digits.endIndex...])") ?? 0
            total += Int128(whole) * Int128(scale) + Int128(Int64((fraction * Double(scale)).rounded()))
            guard total <= Int128(Int64.max) else { throw Self.tooLong(text) }
        }
        return .nanoseconds(Int64(total))
    }

    /// Whether a number is more likely a point in time than seconds: a year, `202601`, `20260131`, or a Unix time.
    package static func looksLikeDate(_ text: String) -> Bool {
        guard text.utf8.allSatisfy({ (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }) else { return false }
        return text.count >= 10 || text.hasPrefix("20") && [4, 6, 8].contains(text.count)
    }

    /// Reads a duration as a number of milliseconds, which has no upper limit.
    static func milliseconds(_ text: String) throws(Problem) -> Double {
        try Self.terms(of: text).reduce(0) { $0 + (Double($1.number) ?? .infinity) * (Double($1.scale) / 1e6) }
    }

    /// Splits a duration into decimal numbers, each with the nanoseconds of its unit.
    private static func terms(of text: String) throws(Problem) -> [(number: Substring, scale: Int64)] {
        guard !text.isEmpty else { throw Problem(description: "the duration is empty; write 1.5s, 500ms, 2m or 0") }
        let isNumeric: (Character) -> Bool = { ("0"..."9").contains($0) || $0 == "." }
        var shown: String { TerminalText.escaped(text) }
        var rest = Substring(text.allSatisfy(isNumeric) ? text + "s" : text)
        var terms: [(number: Substring, scale: Int64)] = []
        while !rest.isEmpty {
            let number = rest.prefix(while: isNumeric)
            let unit = rest[number.endIndex...].prefix { !isNumeric($0) }
            rest = rest[unit.endIndex...]
            guard !number.isEmpty, number != ".", number.count(where: { $0 == "." }) <= 1 else {
                throw Problem(description: "'\(shown)' is not a duration; write 1.5s, 500ms, 2m or 0")
            }
            guard !unit.isEmpty else {
                throw Problem(description: "the duration '\(shown)' has no unit; write \(shown)s or \(shown)ms")
            }
            guard let scale = Self.units.first(where: { $0.name == unit })?.nanoseconds else {
                let unit = TerminalText.escaped(String(unit))
                throw Problem(description: "'\(unit)' in '\(shown)' is not a unit; use ms, s, m, h or d")
            }
            terms.append((number, scale))
        }
        return terms
    }

    private static func tooLong(_ text: String) -> Problem {
        Problem(description: "the duration '\(TerminalText.escaped(text))' is too long; the limit is 292 years")
    }

    /// Formats a duration in a few characters: `350ms`, `12s`, `3m05s`, `2h10m`, `4d3h`.
    package static func short(_ duration: Duration) -> String {
        let milliseconds = duration.nanoseconds / 1_000_000
        if milliseconds < 0 { return "-\(Self.short(.zero - duration))" }
        if milliseconds < 1000 { return "\(milliseconds)ms" }
        if milliseconds < 10_000 { return "\(milliseconds / 1000).\(milliseconds % 1000 / 100)s" }
        let seconds = milliseconds / 1000
        if seconds < 60 { return "\(seconds)s" }
        if seconds < 3600 { return "\(seconds / 60)m\(Self.twoDigits(seconds % 60))s" }
        if seconds < 86_400 { return "\(seconds / 3600)h\(Self.twoDigits(seconds % 3600 / 60))m" }
        return "\(seconds / 86_400)d\(seconds % 86_400 / 3600)h"
    }

    private static func twoDigits(_ number: Int64) -> String { number < 10 ? "0\(number)" : "\(number)" }
}
