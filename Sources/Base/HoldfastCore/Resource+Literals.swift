// SPDX-License-Identifier: Apache-2.0

extension Resource: ExpressibleByStringInterpolation {
    /// Creates a resource from a string literal, which is escaped if it is not a valid name.
    public init(stringLiteral name: String) { self.init(stringInterpolation: StringInterpolation(text: name)) }

    /// Creates a resource from an interpolated string literal; see ``init(stringLiteral:)``.
    public init(stringInterpolation parts: StringInterpolation) {
        let ambiguity = parts.ambiguity ?? (parts.endsWithEmptyPart ? .missingValue : nil)
        guard Self.problem(with: parts.text) == nil else {
            self.init(checked: Resource(escaping: parts.text).name, ambiguity: ambiguity)
            return
        }
        let looksEscaped = !parts.hasEscapedName && Self.looksEscaped(parts.text)
        self.init(checked: parts.text, ambiguity: ambiguity ?? (looksEscaped ? .looksEscaped : nil))
    }

    /// The text of an interpolated string literal.
    public struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var text = ""
        fileprivate var ambiguity: Ambiguity?
        /// Whether a part is another resource whose name has escapes.
        fileprivate var hasEscapedName = false
        /// Whether an empty value is all that follows the last separator.
        fileprivate var endsWithEmptyPart = false

        fileprivate init(text: String) { self.text = text }

        /// Creates an empty text.
        public init(literalCapacity: Int, interpolationCount: Int) {
            self.text.reserveCapacity(literalCapacity + 8 * interpolationCount)
        }

        /// Appends a literal part.
        public mutating func appendLiteral(_ literal: String) {
            if self.endsWithEmptyPart, let first = literal.utf8.first {
                self.endsWithEmptyPart = false
                if Self.isSeparator(first) { self.ambiguity = self.ambiguity ?? .missingValue }
            }
            self.text += literal
        }

        /// Appends the description of a value.
        ///
        /// - Parameter value: The value.
        public mutating func appendInterpolation<Value>(_ value: Value) {
            let description = "\(value)"
            self.endsWithEmptyPart = description.isEmpty && self.text.utf8.last.map(Self.isSeparator) == true
            self.text += description
            if Value.self == Resource.self {
                self.hasEscapedName = self.hasEscapedName || description.utf8.contains(UInt8(ascii: "%"))
            } else if Value.self == String.self || Self.isPlainID(description) {
                return
            }
            self.ambiguity = self.ambiguity ?? Ambiguity(of: value)
        }

        /// Appends the description of the wrapped value, so that an optional id names the same lock, or `nil`.
        ///
        /// - Parameter value: The value.
        public mutating func appendInterpolation<Value>(_ value: Value?) {
            if let value { return self.appendInterpolation(value) }
            self.text += "nil"
            self.ambiguity = self.ambiguity ?? .missingValue
        }

        private static func isSeparator(_ byte: UInt8) -> Bool {
            byte == UInt8(ascii: "/") || byte == UInt8(ascii: ":")
        }

        /// Returns whether a description is that of a number or a UUID, which needs no reflection.
        private static func isPlainID(_ description: String) -> Bool {
            description.utf8.allSatisfy { Hex.value(of: $0) != nil || $0 == UInt8(ascii: "-") }
        }
    }

    /// Returns whether a valid name is also what an invalid literal is escaped to.
    private static func looksEscaped(_ name: String) -> Bool {
        guard name.utf8.contains(UInt8(ascii: "%")) else { return false }
        // Only a name that was shortened has a tilde after a percent sign.
        let isShortened = name.utf8.count > Self.maximumLength - 100 && name.contains("%~")
        if name == "%" || isShortened { return true }
        guard let text = PercentEncoding.decode(name[...]) else { return false }
        return Self.problem(with: text) != nil && Resource(escaping: text).name == name
    }
}
