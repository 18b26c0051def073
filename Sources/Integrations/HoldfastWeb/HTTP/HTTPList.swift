// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
/// A parser for lists in HTTP headers, whose elements can contain quoted strings (RFC 9110, section 5.6.1).
package enum HTTPList {
    /// Splits a list at its commas, except for commas in quoted strings.
    ///
    /// - Parameter text: The value of a header.
    /// - Returns: The elements that are not empty, without surrounding spaces and tabs.
    package static func split(_ text: String) -> [Substring] {
        var (parts, start) = ([Substring](), text.startIndex)
        var (isQuoted, isEscaped) = (false, false)
        for index in text.indices {
            defer { isEscaped = isQuoted && !isEscaped && text[index] == "\\" }
            guard !isEscaped else { continue }
            if text[index] == "\"" { isQuoted.toggle() }
            guard text[index] == ",", !isQuoted else { continue }
            parts.append(text[start..<index])
            start = text.index(after: index)
        }
        parts.append(text[start...])
        return parts.map { Self.trim($0) }.filter { !$0.isEmpty }
    }

    /// Removes spaces and tabs at both ends.
    static func trim(_ text: Substring) -> Substring {
        var text = text
        while let first = text.first, first == " " || first == "\t" { text.removeFirst() }
        while let last = text.last, last == " " || last == "\t" { text.removeLast() }
        return text
    }

    /// Removes the quotation marks of a quoted string.
    static func unquote(_ text: Substring) -> String {
        guard text.count >= 2, text.first == "\"", text.last == "\"" else { return String(text) }
        return String(text.dropFirst().dropLast())
    }
}
#endif
