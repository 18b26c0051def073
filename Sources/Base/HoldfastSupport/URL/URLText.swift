// SPDX-License-Identifier: Apache-2.0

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
            guard let mark = rest.first, mark == "\"" || mark == "'", mark == rest.dropFirst().last else {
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

    /// Finds the last `@`, which ends the user and the password.
    ///
    /// It also finds one that forms a single `Character` with its neighbour, so that no password is taken for a host.
    package static func endOfLogin(in authority: Substring) -> Range<String.Index>? {
        let scalars = authority.unicodeScalars
        return scalars.lastIndex(of: "@").map { $0..<scalars.index(after: $0) }
    }

    /// Decodes `%XX` sequences.
    ///
    /// Returns `nil` when a `%` is not followed by two hexadecimal digits, or the result contains NUL or is not valid
    /// UTF-8.
    package static func decoded(_ text: some StringProtocol) -> String? {
        var bytes: [UInt8] = []
        var rest = Array(text.utf8)[...]
        while let byte = rest.popFirst() {
            guard byte == UInt8(ascii: "%") else {
                bytes.append(byte)
                continue
            }
            guard let high = rest.popFirst().flatMap(Self.nibble), let low = rest.popFirst().flatMap(Self.nibble) else {
                return nil
            }
            bytes.append(high << 4 | low)
        }
        guard let decoded = String(validating: bytes, as: UTF8.self), !decoded.utf8.contains(0) else { return nil }
        return decoded
    }

    /// Parses `500ms`, `2s`, `5m`, `1h` or a number of seconds, up to 24 h.
    package static func duration(_ text: String) -> Duration? {
        let digits = text.prefix { $0.isASCII && ($0.isNumber || $0 == ".") }
        guard let number = Double(digits), number.isFinite, number <= 86_400_000 else { return nil }
        let scale: Double
        switch text[digits.endIndex...] {
        case "", "s": scale = 1000
        case "ms": scale = 1
        case "m": scale = 60_000
        case "h": scale = 3_600_000
        default: return nil
        }
        return number * scale <= 86_400_000 ? .milliseconds(Int64(number * scale)) : nil
    }

    private static func nibble(_ digit: UInt8) -> UInt8? {
        switch digit {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): digit - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): digit - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): digit - UInt8(ascii: "A") + 10
        default: nil
        }
    }
}
