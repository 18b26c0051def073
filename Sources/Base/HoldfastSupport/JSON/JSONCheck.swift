// SPDX-License-Identifier: Apache-2.0

/// Checks strictly whether bytes are one JSON value.
///
/// Foundation's parser also accepts a comma before a closing bracket and a byte order mark, which other parsers reject.
package struct JSONCheck {
    /// The maximum nesting of lists and objects, the same as in Foundation's parser.
    private static let deepest = 512

    /// The position and cause of an error; never contains the text.
    package struct Fault: Error, Sendable, Hashable, CustomStringConvertible {
        /// The line, from 1.
        package let line: Int
        /// The character in the line, from 1.
        package let column: Int
        /// The cause in a few words.
        package let cause: String
        /// Whether the text is valid JSON that parsers read differently.
        package var isAmbiguous = false
        /// The verdict, as the end of a sentence that begins with "it is".
        package var verdict: String { self.isAmbiguous ? "ambiguous JSON" : "not JSON" }
        /// The position and the cause.
        package var description: String { "line \(self.line), column \(self.column): \(self.cause)" }
    }

    private let bytes: [UInt8]
    private var place = 0
    /// The names in each open object as they are written, if duplicate names are errors.
    private var names: [Set<ArraySlice<UInt8>>]?
    private var hasRepeatedName = false
    /// Whether the check is inside a string.
    private var isInText = false
    /// The closing brackets of the open lists and objects, the innermost last.
    private var open: [UInt8] = []

    private init(_ bytes: [UInt8]) { self.bytes = bytes }

    /// Whether bytes are one value, with or without white space around it.
    ///
    /// UTF-8 is not validated.
    package static func isValue(_ bytes: [UInt8]) -> Bool {
        var check = JSONCheck(bytes)
        return check.run()
    }

    /// The first error in bytes that must be one JSON value in UTF-8; `nil` if there is none.
    ///
    /// A duplicate name in an object is also an error: some parsers use its first value, and some the last.
    package static func fault(in bytes: [UInt8]) -> Fault? {
        if let place = Self.endOfUTF8(bytes) {
            return Self.fault(
                at: place,
                in: bytes,
                "this is not UTF-8, but Latin-1, Windows-1252 or the like; `iconv -t UTF-8 -f ENCODING` converts it"
            )
        }
        var check = JSONCheck(bytes)
        check.names = []
        guard !check.run() else { return nil }
        var fault = Self.fault(at: min(check.place, bytes.count), in: bytes, check.cause)
        fault.isAmbiguous = check.hasRepeatedName
        return fault
    }

    private static func fault(at place: Int, in bytes: [UInt8], _ cause: String) -> Fault {
        let before = bytes[..<place]
        let start = before.lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        // Continuation bytes of UTF-8 are not counted.
        let column = before[start...].count { $0 & 0xC0 != 0x80 } + 1
        return Fault(line: before.count { $0 == UInt8(ascii: "\n") } + 1, column: column, cause: cause)
    }

    /// The position of the first byte that is not UTF-8; `nil` if there is none.
    private static func endOfUTF8(_ bytes: [UInt8]) -> Int? {
        guard String(validating: bytes, as: UTF8.self) == nil else { return nil }
        var (decoder, input, place) = (UTF8(), bytes.makeIterator(), 0)
        while case .scalarValue(let scalar) = decoder.decode(&input) { place += UTF8.width(scalar) }
        return min(place, bytes.count - 1)
    }

    /// The cause of the error at the current position.
    private var cause: String {
        if self.hasRepeatedName { return "this name appears twice in the object" }
        if self.open.count > Self.deepest {
            return "lists and objects are nested more than \(Self.deepest) levels deep"
        }
        guard let byte = self.byte else {
            return self.isInText ? "a string does not end" : "the value is not complete"
        }
        if self.isInText {
            return byte < 0x20
                ? "a string contains a line break or another control character; write \\n or a similar escape"
                : "a string contains an invalid escape sequence"
        }
        let before = self.bytes[..<self.place].last {
            $0 != 0x20 && $0 != 0x09 && $0 != 0x0A && $0 != 0x0D
        }
        switch byte {
        case UInt8(ascii: "]"), UInt8(ascii: "}"):
            return before == UInt8(ascii: ",")
                ? "there is an extra comma before this bracket" : "this bracket does not match"
        case UInt8(ascii: ",") where before == nil || before == UInt8(ascii: ",") || before == UInt8(ascii: "["):
            return "there is an extra comma"
        case UInt8(ascii: "'"): return "strings need double quotes"
        case UInt8(ascii: "/"), UInt8(ascii: "#"): return "JSON has no comments"
        case UInt8(ascii: "`"): return "this is Markdown, not JSON"
        case UInt8(ascii: "A")...UInt8(ascii: "Z"): return "JSON has only the words true, false and null"
        case _ where self.open.isEmpty && before != nil && self.bytes[self.place - 1] == 0x0D:
            return "the line before ends in a carriage return alone; `tr '\\r' '\\n'` converts the file"
        case _ where self.open.isEmpty && self.place > 0 && before != nil:
            return "there is more text after the value"
        default: return "this is unexpected here; a comma, a quote or a bracket may be missing"
        }
    }

    /// Whether bytes begin with a byte order mark, which some editors write.
    package static func hasMark(_ bytes: some Sequence<UInt8>) -> Bool { bytes.starts(with: [0xEF, 0xBB, 0xBF]) }

    private var byte: UInt8? { self.place < self.bytes.count ? self.bytes[self.place] : nil }

    /// Skips the next byte if it is this one.
    private mutating func take(_ sign: UInt8) -> Bool {
        guard self.byte == sign else { return false }
        self.place += 1
        return true
    }

    private mutating func skipSpace() {
        while let byte = self.byte, byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D { self.place += 1 }
    }

    private mutating func run() -> Bool {
        while true {
            guard self.takeValue() else { return false }
            // After a value: a comma, the end of the list or object, or the end of the text.
            while true {
                self.skipSpace()
                guard let end = self.open.last else { return self.place == self.bytes.count }
                if self.take(UInt8(ascii: ",")) {
                    guard end == UInt8(ascii: "]") || self.takeName() else { return false }
                    break
                }
                guard self.take(end) else { return false }
                self.open.removeLast()
                self.names?.removeLast()
            }
        }
    }

    /// Reads a scalar or an empty list or object, or everything up to the first scalar in a nested value.
    private mutating func takeValue() -> Bool {
        while true {
            self.skipSpace()
            switch self.byte {
            case UInt8(ascii: "["):
                self.place += 1
                self.skipSpace()
                if self.take(UInt8(ascii: "]")) { return true }
                guard self.enter(UInt8(ascii: "]")) else { return false }
            case UInt8(ascii: "{"):
                self.place += 1
                self.skipSpace()
                if self.take(UInt8(ascii: "}")) { return true }
                guard self.enter(UInt8(ascii: "}")), self.takeName() else { return false }
            case UInt8(ascii: "\""): return self.takeString()
            case UInt8(ascii: "t"): return self.takeWord("true")
            case UInt8(ascii: "f"): return self.takeWord("false")
            case UInt8(ascii: "n"): return self.takeWord("null")
            default: return self.takeNumber()
            }
        }
    }

    private mutating func enter(_ end: UInt8) -> Bool {
        self.open.append(end)
        self.names?.append([])
        return self.open.count <= Self.deepest
    }

    /// Reads the name of a member and its colon.
    private mutating func takeName() -> Bool {
        self.skipSpace()
        let start = self.place
        guard self.takeString() else { return false }
        if let last = self.names?.indices.last,
            self.names?[last].insert(self.bytes[start..<self.place]).inserted == false
        {
            (self.place, self.hasRepeatedName) = (start, true)
            return false
        }
        self.skipSpace()
        return self.take(UInt8(ascii: ":"))
    }

    private mutating func takeWord(_ word: StaticString) -> Bool {
        word.withUTF8Buffer { letters in
            for letter in letters { guard self.take(letter) else { return false } }
            return true
        }
    }

    private mutating func takeString() -> Bool {
        guard self.take(UInt8(ascii: "\"")) else { return false }
        self.isInText = true
        while let byte = self.byte {
            if byte < 0x20 { return false }
            self.place += 1
            switch byte {
            case UInt8(ascii: "\""):
                self.isInText = false
                return true
            case UInt8(ascii: "\\"): guard self.takeEscape() else { return false }
            default: break
            }
        }
        return false
    }

    private mutating func takeEscape() -> Bool {
        guard let sign = self.byte else { return false }
        self.place += 1
        guard sign == UInt8(ascii: "u") else { return "\"\\/bfnrt".utf8.contains(sign) }
        guard let unit = self.takeUnit() else { return false }
        guard UTF16.isSurrogate(unit) else { return true }
        // A character above U+FFFF is written as a surrogate pair; half a pair is not valid.
        guard UTF16.isLeadSurrogate(unit), self.take(UInt8(ascii: "\\")), self.take(UInt8(ascii: "u")) else {
            return false
        }
        return self.takeUnit().map(UTF16.isTrailSurrogate) ?? false
    }

    /// Reads four hexadecimal digits.
    private mutating func takeUnit() -> UInt16? {
        let digits = self.bytes[self.place...].prefix(4)
        guard digits.count == 4, digits.allSatisfy({ "0123456789abcdefABCDEF".utf8.contains($0) }) else { return nil }
        self.place += 4
        return UInt16(String(decoding: digits, as: UTF8.self), radix: 16)
    }

    private mutating func takeNumber() -> Bool {
        let start = self.place
        guard self.takeDecimal() else { return false }
        // Some parsers read a number that is too large for a double as infinity, and others reject it.
        return Double(String(decoding: self.bytes[start..<self.place], as: UTF8.self))?.isFinite ?? false
    }

    private mutating func takeDecimal() -> Bool {
        _ = self.take(UInt8(ascii: "-"))
        guard self.take(UInt8(ascii: "0")) || self.takeDigits() else { return false }
        if self.take(UInt8(ascii: ".")) { guard self.takeDigits() else { return false } }
        if self.take(UInt8(ascii: "e")) || self.take(UInt8(ascii: "E")) {
            if !self.take(UInt8(ascii: "+")) { _ = self.take(UInt8(ascii: "-")) }
            return self.takeDigits()
        }
        return true
    }

    private mutating func takeDigits() -> Bool {
        let start = self.place
        while let digit = self.byte, (0x30...0x39).contains(digit) { self.place += 1 }
        return self.place > start
    }
}
