// SPDX-License-Identifier: Apache-2.0

/// Splits a JSON list into its elements while it is read; does no I/O.
///
/// It only finds the commas between the elements, which ``JSONCheck`` then reads one by one. So a list can be larger than the
/// memory, and an invalid element does not hide those after it.
package struct JSONListSplitter: Sendable {
    /// An element of the list, or a problem with the list itself.
    package struct Element: Sendable, Hashable {
        /// The bytes; `nil` if there are more than the limit.
        package let bytes: [UInt8]?
        /// The line on which it begins, from 1.
        package let line: Int64
        /// The problem, if this is not an element.
        package var problem: String?
    }

    private enum State: Sendable {
        /// Before the opening bracket of the list.
        case before
        /// After the opening bracket.
        case first
        /// After a comma, or within an element.
        case element
        /// After the closing bracket.
        case after
    }

    private let limit: Int
    private var state = State.before
    private var depth = 0
    private var isInString = false
    private var isEscaped = false
    private var bytes: [UInt8] = []
    private var isTooLong = false
    private var line: Int64 = 1
    private var start: Int64 = 1

    /// Makes a splitter.
    ///
    /// - Parameter limit: The maximum size of an element in bytes; the content of a larger one is dropped.
    package init(limit: Int) { self.limit = limit }

    /// Takes the next bytes.
    ///
    /// - Returns: The elements that end in these bytes.
    package mutating func split(_ bytes: [UInt8]) -> [Element] {
        var elements: [Element] = []
        for byte in bytes {
            defer { if byte == UInt8(ascii: "\n") { self.line += 1 } }
            if self.isInString {
                self.keep(byte)
                if self.isEscaped {
                    self.isEscaped = false
                } else if byte == UInt8(ascii: "\\") {
                    self.isEscaped = true
                } else if byte == UInt8(ascii: "\"") {
                    self.isInString = false
                }
                continue
            }
            let isSpace = JSONCheck.isSpace(byte)
            switch (self.state, byte) {
            case (.before, _): if !isSpace { self.state = .first }
            case (_, _) where isSpace && self.bytes.isEmpty: break
            case (.first, UInt8(ascii: "]")): self.state = .after
            case (.first, UInt8(ascii: ",")) where self.depth == 0,
                (.element, UInt8(ascii: ",")) where self.depth == 0:
                elements.append(self.take())
                self.state = .element
            case (.element, UInt8(ascii: "]")) where self.depth == 0:
                elements.append(self.take())
                self.state = .after
            default:
                if self.state == .first { self.state = .element }
                self.keep(byte)
                guard self.state != .after else { break }
                switch byte {
                case UInt8(ascii: "\""): self.isInString = true
                case UInt8(ascii: "["), UInt8(ascii: "{"): self.depth += 1
                case UInt8(ascii: "]"), UInt8(ascii: "}"): self.depth -= 1
                default: break
                }
            }
        }
        return elements
    }

    /// Ends the list.
    ///
    /// - Returns: The problem with the end of the list, once; `nil` if there is none.
    package mutating func finish() -> Element? {
        let isWhole = self.state == .after && self.bytes.isEmpty || self.state == .before
        let problem = self.state == .after ? "there is more text after the list" : "the list does not end"
        self.state = .before
        return isWhole ? nil : Element(bytes: [], line: self.line, problem: problem)
    }

    private mutating func keep(_ byte: UInt8) {
        if self.bytes.isEmpty, !self.isTooLong { self.start = self.line }
        if self.bytes.count >= self.limit { self.isTooLong = true }
        if !self.isTooLong { self.bytes.append(byte) }
    }

    /// The element that has ended; it is empty at an extra comma.
    private mutating func take() -> Element {
        defer { (self.bytes, self.isTooLong) = ([], false) }
        let isEmpty = self.bytes.isEmpty
        return Element(
            bytes: self.isTooLong ? nil : isEmpty ? [UInt8(ascii: ",")] : self.bytes,
            line: isEmpty ? self.line : self.start
        )
    }
}
