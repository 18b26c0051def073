// SPDX-License-Identifier: Apache-2.0

/// Writes strings as JSON (RFC 8259, section 7).
///
/// It always escapes quotation marks, backslashes and the characters below U+0020. The options exist because stored formats
/// and printed output keep their exact bytes.
package struct JSONEscaper: Sendable {
    private let shortForms: Set<Unicode.Scalar>
    private let isUppercase: Bool
    private let alsoEscapes: (@Sendable (Unicode.Scalar) -> Bool)?

    /// Creates an escaper.
    ///
    /// - Parameters:
    ///   - shortForms: Which of line feed and tab are written as `\n` and `\t`.
    ///   - isUppercase: Whether hexadecimal digits are in upper case.
    ///   - alsoEscapes: Chooses the characters from U+007F on that are escaped; `nil` for none.
    package init(
        shortForms: Set<Unicode.Scalar> = [],
        isUppercase: Bool = false,
        alsoEscapes: (@Sendable (Unicode.Scalar) -> Bool)? = nil
    ) {
        (self.shortForms, self.isUppercase, self.alsoEscapes) = (shortForms, isUppercase, alsoEscapes)
    }

    /// Returns a string in quotation marks.
    package func quoted(_ string: String) -> String {
        if self.isPlain(string) { return "\"\(string)\"" }
        var bytes: [UInt8] = []
        self.write(string, to: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// Appends a string in quotation marks.
    package func write(_ string: String, to bytes: inout [UInt8]) {
        bytes.append(UInt8(ascii: "\""))
        defer { bytes.append(UInt8(ascii: "\"")) }
        var string = string
        if self.isPlain(string) { return string.withUTF8 { bytes.append(contentsOf: $0) } }
        for scalar in string.unicodeScalars {
            switch scalar {
            case "\"", "\\":
                bytes.append(UInt8(ascii: "\\"))
                bytes.append(UInt8(ascii: scalar))
            case " "..."~": bytes.append(UInt8(ascii: scalar))
            case "\n" where self.shortForms.contains(scalar): bytes += "\\n".utf8
            case "\t" where self.shortForms.contains(scalar): bytes += "\\t".utf8
            case _ where scalar < " " || self.alsoEscapes?(scalar) == true:
                bytes += Self.escape(of: scalar, isUppercase: self.isUppercase).utf8
            default: UTF8.encode(scalar) { bytes.append($0) }
            }
        }
    }

    /// Returns a character as `\uXXXX`, or as a surrogate pair of two such escapes.
    package static func escape(of scalar: Unicode.Scalar, isUppercase: Bool = false) -> String {
        // The fifth digit keeps the leading zeros.
        scalar.utf16.reduce("") {
            $0 + "\\u" + String(0x10000 + Int($1), radix: 16, uppercase: isUppercase).dropFirst()
        }
    }

    /// Whether the bytes alone show that a string needs no escape.
    private func isPlain(_ string: String) -> Bool {
        let highest: UInt8 = self.alsoEscapes == nil ? .max : UInt8(ascii: "~")
        var string = string
        return string.withUTF8 { utf8 in
            utf8.allSatisfy { $0 >= 0x20 && $0 <= highest && $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") }
        }
    }
}
