// SPDX-License-Identifier: Apache-2.0

/// Makes text from other sources safe for a terminal.
package enum TerminalText {
    /// Shows control characters, characters that reorder or hide text, and spaces at either end, as `\u{…}`.
    ///
    /// Names, labels, hosts and programs come from other processes, and must not move the cursor or set a title.
    /// Joiners within words of scripts that need them, and in emoji, are not escaped. ``unescaped(_:)`` reverses this.
    package static func escaped(_ text: String) -> String {
        let scalars = text.unicodeScalars
        guard text.first == " " || text.last == " " || scalars.contains(where: Self.isUnsafe) else { return text }
        let last = scalars.indices.last
        var result = ""
        for index in scalars.indices {
            let scalar = scalars[index]
            let isHidden = scalar == " " && (index == scalars.startIndex || index == last)
            if isHidden || Self.isUnsafe(scalar) && !Self.joins(scalars, at: index) {
                result += "\\u{\(String(scalar.value, radix: 16, uppercase: true))}"
            } else {
                result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    /// Whether a character is a joiner between two characters that are not ASCII.
    ///
    /// Next to ASCII characters, it could make two names look the same.
    private static func joins(_ text: String.UnicodeScalarView, at index: String.Index) -> Bool {
        guard text[index].value == 0x200C || text[index].value == 0x200D, index > text.startIndex,
            let next = text[index...].dropFirst().first
        else { return false }
        return [text[text.index(before: index)], next].allSatisfy { !$0.isASCII && !Self.isUnsafe($0) }
    }

    /// Reverses ``escaped(_:)``, for names that the user copied from output.
    package static func unescaped(_ text: String) -> String {
        // To compile the expression takes a fiftieth of the time of a whole command.
        guard text.utf8.contains(UInt8(ascii: "\\")) else { return text }
        return text.replacing(/\\u\{([0-9A-F]{1,6})\}/) { match in
            UInt32(match.output.1, radix: 16).flatMap(Unicode.Scalar.init).map { String($0) } ?? String(match.output.0)
        }
    }

    /// Whether a character can move the cursor, or reorder or hide text.
    package static func isUnsafe(_ scalar: Unicode.Scalar) -> Bool {
        switch scalar.properties.generalCategory {
        case .control, .format, .lineSeparator, .paragraphSeparator, .surrogate, .privateUse, .unassigned: true
        default: false
        }
    }

    /// The approximate width of a string in columns: wide East Asian characters and emoji have two.
    package static func width(of text: String) -> Int {
        text.unicodeScalars.reduce(0) { $0 + Self.width(of: $1) }
    }

    /// The beginning of a string that fits into some columns.
    package static func prefix(of text: String, columns: Int) -> String {
        var (width, end) = (0, text.startIndex)
        while end < text.endIndex {
            width += Self.width(of: String(text[end]))
            guard width <= columns else { break }
            end = text.index(after: end)
        }
        return String(text[..<end])
    }

    private static func width(of scalar: Unicode.Scalar) -> Int {
        if scalar.value < 0x300 { return 1 }
        switch scalar.properties.generalCategory {
        case .nonspacingMark, .enclosingMark: return 0
        default: break
        }
        switch scalar.value {
        case 0x1100...0x115F, 0x2E80...0xA4CF, 0xAC00...0xD7A3, 0xF900...0xFAFF, 0xFE30...0xFE6F, 0xFF00...0xFF60,
            0xFFE0...0xFFE6, 0x1F300...0x1F64F, 0x1F900...0x1F9FF, 0x20000...0x3FFFD:
            return 2
        // Two of these letters are one flag.
        case 0x1F1E6...0x1F1FF: return 1
        default: return scalar.properties.isEmojiPresentation ? 2 : 1
        }
    }
}
