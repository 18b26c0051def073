// SPDX-License-Identifier: Apache-2.0

/// A valid JSON value from another source, which can be printed safely.
package struct JSONText: Sendable, Hashable {
    /// The original text without white space around it.
    package let bytes: [UInt8]

    /// Reads JSON; `nil` if it is not one complete value in UTF-8.
    package init?(_ bytes: some Sequence<UInt8>) {
        var bytes = Array(bytes.drop(while: JSONCheck.isSpace))
        while let last = bytes.last, JSONCheck.isSpace(last) { bytes.removeLast() }
        guard JSONCheck.isValue(bytes) else { return nil }
        self.bytes = bytes
    }

    /// Creates a value from a part of valid JSON.
    private init(part bytes: ArraySlice<UInt8>) { self.bytes = Array(bytes) }

    /// Creates a JSON string.
    package init(string: String) { self.bytes = Array(JSONValue.string(string).text.utf8) }

    /// The value with escapes for characters that are not safe on a terminal.
    ///
    /// Only strings can contain such characters, and there they can be escaped.
    package var text: String { self.text(breaksLines: true) }

    /// ``text`` on one line.
    package var line: String { self.text(breaksLines: false) }

    private func text(breaksLines: Bool) -> String {
        let text = String(decoding: self.bytes, as: UTF8.self)
        var result = ""
        result.reserveCapacity(self.bytes.count)
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\n" where breaksLines: result.unicodeScalars.append(scalar)
            // These are between values; within strings they are already escaped.
            case "\n", "\r", "\t": result += " "
            case _ where TerminalText.isUnsafe(scalar): result += JSONEscaper.escape(of: scalar)
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }

    /// The value as a string; `nil` if it is not a string.
    package var string: String? { self.document(startingWith: "\"")?.withView { $0.string(at: 0) } }

    /// The value as a list of strings; `nil` if it is not one.
    package var strings: [String]? {
        self.document(startingWith: "[")?.withView { view in
            let elements = view.children(of: 0)
            return elements.allSatisfy { view[$0].kind == .string } ? elements.map(view.string) : nil
        }
    }

    /// The members of the object, with their values as they are written; `nil` if the value is not an object.
    package var members: [(name: String, value: JSONText)]? {
        guard let document = self.document(startingWith: "{") else { return nil }
        return document.withView { view in
            view.children(of: 0).map { (view.string(at: $0), JSONText(part: self.bytes[document.ranges[$0 + 1]])) }
        }
    }

    /// The elements of the list as they are written; `nil` if the value is not a list.
    package var elements: [JSONText]? {
        guard let document = self.document(startingWith: "[") else { return nil }
        return document.withView { $0.children(of: 0).map { JSONText(part: self.bytes[document.ranges[$0]]) } }
    }

    /// The parsed value; `nil` if it starts with another character.
    private func document(startingWith first: Unicode.Scalar) -> JSONDocument? {
        guard self.bytes.first == UInt8(ascii: first) else { return nil }
        var rules = JSONCheck.rules
        (rules.numbers, rules.recordsRanges) = (.all, true)
        return try? JSONDocument(self.bytes, rules: rules)
    }
}
