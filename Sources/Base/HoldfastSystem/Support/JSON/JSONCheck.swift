// SPDX-License-Identifier: Apache-2.0

/// Checks strictly whether bytes are one JSON value, and explains an error to the person who wrote them.
///
/// Foundation's parser also accepts a comma before a closing bracket and a byte order mark, which other parsers reject.
package enum JSONCheck {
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

    /// The rules for values from users; the depth is that of Foundation's parser.
    static var rules: JSONRules {
        var rules = JSONRules(maximumDepth: 512)
        rules.countsEmptyContainers = false
        rules.numbers = .finite
        return rules
    }

    /// Whether bytes are one value in UTF-8, with or without white space around it.
    package static func isValue(_ bytes: [UInt8]) -> Bool { (try? JSONDocument(bytes, rules: Self.rules)) != nil }

    /// Whether bytes begin with a byte order mark, which some editors write.
    package static func hasMark(_ bytes: some Sequence<UInt8>) -> Bool { bytes.starts(with: [0xEF, 0xBB, 0xBF]) }

    /// Whether a byte is white space in JSON.
    static func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0A || byte == 0x0D }

    /// The first error in bytes that must be one JSON value in UTF-8; `nil` if there is none.
    ///
    /// A duplicate name in an object is also an error: some parsers use its first value, and some the last.
    package static func fault(in bytes: [UInt8]) -> Fault? {
        var rules = Self.rules
        rules.uniqueNames = .asWritten
        do {
            _ = try JSONDocument(bytes, rules: rules)
            return nil
        } catch {
            return Self.fault(for: error, in: bytes)
        }
    }

    /// Explains the error of a parser.
    package static func fault(for error: JSONSyntaxError, in bytes: [UInt8]) -> Fault {
        if let offset = Self.endOfUTF8(bytes) {
            let cause = "this is not UTF-8; `iconv -t UTF-8 -f ENCODING` converts it"
            return Self.fault(at: offset, in: bytes, cause: cause)
        }
        let offset = Self.offset(of: error, in: bytes)
        var fault = Self.fault(at: offset, in: bytes, cause: Self.cause(of: error, at: offset, in: bytes))
        if case .duplicateName = error.cause { fault.isAmbiguous = true }
        return fault
    }

    private static func fault(at offset: Int, in bytes: [UInt8], cause: String) -> Fault {
        let before = bytes[..<offset]
        let start = before.lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0
        // Continuation bytes of UTF-8 are not counted.
        let column = before[start...].count { $0 & 0xC0 != 0x80 } + 1
        return Fault(line: before.count { $0 == UInt8(ascii: "\n") } + 1, column: column, cause: cause)
    }

    /// The offset of the first byte that is not UTF-8; `nil` if there is none.
    package static func endOfUTF8(_ bytes: [UInt8]) -> Int? {
        guard String(validating: bytes, as: UTF8.self) == nil else { return nil }
        var (decoder, input, offset) = (UTF8(), bytes.makeIterator(), 0)
        while case .scalarValue(let scalar) = decoder.decode(&input) { offset += UTF8.width(scalar) }
        return min(offset, bytes.count - 1)
    }

    /// The offset that a message names: after a leading zero, and after the letter of an escape.
    private static func offset(of error: JSONSyntaxError, in bytes: [UInt8]) -> Int {
        let before = bytes[..<error.offset].reversed()
        switch error.cause {
        case .leadingZero: return error.offset - before.prefix { (0x30...0x39).contains($0) }.count + 1
        case .unknownEscape: return min(error.offset + 1, bytes.count)
        case .expectedHexDigit: return error.offset - before.prefix { $0 != UInt8(ascii: "u") }.count
        default: return error.offset
        }
    }

    /// The likely mistake, judged by the bytes around an error.
    private static func cause(of error: JSONSyntaxError, at offset: Int, in bytes: [UInt8]) -> String {
        if case .duplicateName = error.cause { return "this name appears twice in the object" }
        if case .tooDeep(let limit) = error.cause {
            return "lists and objects are nested more than \(limit) levels deep"
        }
        guard offset < bytes.count else {
            return error.isInString ? "a string does not end" : "the value is not complete"
        }
        let byte = bytes[offset]
        if error.isInString {
            return byte < 0x20
                ? "a string contains a line break or another control character; write \\n or a similar escape"
                : "a string contains an invalid escape sequence"
        }
        let before = bytes[..<offset].last { !Self.isSpace($0) }
        let isAfterValue = error.depth == 0 && before != nil
        switch byte {
        case UInt8(ascii: "]"), UInt8(ascii: "}"):
            return before == UInt8(ascii: ",")
                ? "there is an extra comma before this bracket" : "this bracket does not match"
        case UInt8(ascii: ",") where before == nil || before == UInt8(ascii: ",") || before == UInt8(ascii: "["):
            return "there is an extra comma"
        case UInt8(ascii: "'"): return "strings need double quotes"
        case _ where Self.hasMark(bytes[offset...]): return "this is a byte order mark; save the file without it"
        case _ where bytes[offset...].starts(with: "\u{A0}".utf8): return "this is a no-break space; use a plain one"
        case _ where "“”„‘’".contains { bytes[offset...].starts(with: $0.utf8) }:
            return "this is a typographic quote; use a straight double quote"
        case UInt8(ascii: "/"), UInt8(ascii: "#"): return "JSON has no comments"
        case UInt8(ascii: "`"): return "this is Markdown, not JSON"
        case UInt8(ascii: "A")...UInt8(ascii: "Z"): return "JSON has only the words true, false and null"
        case _ where isAfterValue && bytes[offset - 1] == 0x0D:
            return "the line before ends in a carriage return alone; `tr '\\r' '\\n'` converts the file"
        case _ where isAfterValue: return "there is more text after the value"
        default: return "this is unexpected here; a comma, a quote or a bracket may be missing"
        }
    }
}
