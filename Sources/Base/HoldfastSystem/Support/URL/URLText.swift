// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Functions for parts of store URLs.
package enum URLText {
    /// Removes what `.env` files, editors and other tools can leave around a URL.
    ///
    /// These are white space, line ends, invisible characters and quotation marks. With them, the URL would name a
    /// different store.
    package static func trimmed(_ text: String) -> String {
        var rest = text.unicodeScalars[...]
        while true {
            rest = rest.drop(while: Self.isInvisible)
            while let last = rest.last, Self.isInvisible(last) { rest.removeLast() }
            guard let quote = rest.first, quote == "\"" || quote == "'", quote == rest.dropFirst().last else {
                return String(Substring(rest))
            }
            rest = rest.dropFirst().dropLast()
        }
    }

    private static func isInvisible(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        // U+0000 is never added by an editor. It is kept, so that the URL is rejected.
        case .control: scalar.value != 0
        case .format, .spaceSeparator, .lineSeparator, .paragraphSeparator: true
        default: false
        }
    }

    /// Percent-decodes a part of a URL; `nil` if it is not well-formed, or the result contains NUL.
    package static func decoded(_ text: some StringProtocol) -> String? {
        PercentEncoding.decode(Substring(text)).flatMap { $0.utf8.contains(0) ? nil : $0 }
    }

    /// Reads a size such as `256MB`; its units are powers of two, as in the settings of PostgreSQL and NATS.
    package static func bytes(_ text: String) -> Int? {
        let digits = text.prefix(while: \.isNumber)
        let unit = text.dropFirst(digits.count).drop(while: \.isWhitespace).lowercased()
        let shifts = [
            "": 0, "b": 0, "k": 10, "kb": 10, "kib": 10, "m": 20, "mb": 20, "mib": 20, "g": 30, "gb": 30, "gib": 30,
        ]
        guard let number = Int(digits), let shift = shifts[unit], number <= Int.max >> shift else { return nil }
        return number << shift
    }

    /// Reads the duration of a setting: a ``DurationText`` of up to 24 h, rounded down to milliseconds.
    package static func duration(_ text: String) -> Duration? {
        guard let milliseconds = try? DurationText.milliseconds(text), milliseconds <= 86_400_000 else { return nil }
        return .milliseconds(Int64(milliseconds))
    }
}
