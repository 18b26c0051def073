// SPDX-License-Identifier: Apache-2.0

/// Reads JSON strictly, and refuses an object with the same name twice.
struct JSONReader {
    /// A policy has five levels.
    private static let deepest = 16

    private let bytes: [UInt8]
    private var place: Int
    private var line = 1

    init(bytes: [UInt8]) {
        self.bytes = bytes
        self.place = bytes.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0
    }

    mutating func document() throws(AccessPolicyError) -> LocatedJSON {
        let value = try self.value(depth: 0)
        self.skipSpace()
        guard self.byte == nil else { throw self.failure("there is more text after the last bracket") }
        return value
    }

    private var byte: UInt8? { self.place < self.bytes.count ? self.bytes[self.place] : nil }

    private func failure(_ message: String) -> AccessPolicyError {
        guard self.byte != nil else {
            return AccessPolicyError(
                "the file ends too early; a bracket or a quotation mark is missing",
                line: self.line
            )
        }
        return AccessPolicyError(message, line: self.line)
    }

    private mutating func skipSpace() {
        while let byte = self.byte, [0x20, 0x09, 0x0A, 0x0D].contains(byte) {
            if byte == 0x0A { self.line += 1 }
            self.place += 1
        }
    }

    private mutating func take(_ sign: Unicode.Scalar) -> Bool {
        guard let byte = self.byte, UInt32(byte) == sign.value else { return false }
        self.place += 1
        return true
    }

    private mutating func value(depth: Int) throws(AccessPolicyError) -> LocatedJSON {
        self.skipSpace()
        let line = self.line
        guard depth < Self.deepest else { throw self.failure("the brackets are nested too deeply") }
        if self.take("{") { return LocatedJSON(.object(try self.members(depth: depth)), line: line) }
        if self.take("[") { return LocatedJSON(.list(try self.elements(depth: depth)), line: line) }
        if self.take("\"") { return LocatedJSON(.string(try self.string()), line: line) }
        let start = self.place
        while let byte = self.byte, Self.isWordCharacter(byte) { self.place += 1 }
        let word = String(decoding: self.bytes[start..<self.place], as: UTF8.self)
        switch word {
        case "null": return LocatedJSON(.null, line: line)
        case "true", "false": return LocatedJSON(.bool(word == "true"), line: line)
        case _ where Double(word) != nil && word.utf8.first.map(Self.beginsNumber) == true:
            return LocatedJSON(.number(word), line: line)
        default:
            self.place = start
            throw self.failure(self.cause)
        }
    }

    /// Why no value can begin here.
    private var cause: String {
        switch self.byte {
        case UInt8(ascii: "/"), UInt8(ascii: "#"): "JSON has no comments; write a member \"note\""
        case UInt8(ascii: "]"), UInt8(ascii: "}"): "there is an extra comma before this bracket, or a value is missing"
        case UInt8(ascii: "'"): "texts need double quotation marks"
        default: "this is not JSON; texts need double quotation marks"
        }
    }

    private static func isWordCharacter(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "+"),
            UInt8(ascii: "-"), UInt8(ascii: "."):
            true
        default: (0x30...0x39).contains(byte)
        }
    }

    private static func beginsNumber(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "-") || (0x30...0x39).contains(byte)
    }

    private mutating func members(depth: Int) throws(AccessPolicyError) -> [LocatedJSON.Member] {
        var members: [LocatedJSON.Member] = []
        var names: Set<String> = []
        self.skipSpace()
        if self.take("}") { return members }
        while true {
            self.skipSpace()
            let line = self.line
            guard self.take("\"") else { throw self.failure(self.cause) }
            let name = try self.string()
            guard names.insert(name).inserted else {
                throw AccessPolicyError("\(AccessPolicyError.quoted(name)) is there twice", line: line)
            }
            self.skipSpace()
            guard self.take(":") else { throw self.failure("a colon is missing after the name of a member") }
            members.append(.init(name: name, line: line, value: try self.value(depth: depth + 1)))
            if try self.ends(with: "}") { return members }
        }
    }

    private mutating func elements(depth: Int) throws(AccessPolicyError) -> [LocatedJSON] {
        var elements: [LocatedJSON] = []
        self.skipSpace()
        if self.take("]") { return elements }
        while true {
            elements.append(try self.value(depth: depth + 1))
            if try self.ends(with: "]") { return elements }
        }
    }

    /// Reads a comma or the closing bracket.
    private mutating func ends(with bracket: Unicode.Scalar) throws(AccessPolicyError) -> Bool {
        self.skipSpace()
        if self.take(bracket) { return true }
        guard self.take(",") else { throw self.failure("a comma or '\(bracket)' is missing before this") }
        return false
    }

    /// Reads a string after its first quotation mark.
    private mutating func string() throws(AccessPolicyError) -> String {
        var units: [UInt8] = []
        while let byte = self.byte {
            guard byte >= 0x20 else { throw self.failure("a text does not end on its line") }
            self.place += 1
            switch byte {
            case UInt8(ascii: "\""): return String(decoding: units, as: UTF8.self)
            case UInt8(ascii: "\\"): units += Array(String(try self.escaped()).utf8)
            default: units.append(byte)
            }
        }
        throw self.failure("")
    }

    /// Reads an escape sequence after its backslash.
    private mutating func escaped() throws(AccessPolicyError) -> Unicode.Scalar {
        let plain: [(Unicode.Scalar, Unicode.Scalar)] = [
            ("\"", "\""), ("\\", "\\"), ("/", "/"), ("b", "\u{8}"), ("f", "\u{C}"), ("n", "\n"), ("r", "\r"),
            ("t", "\t"),
        ]
        for (sign, meaning) in plain where self.take(sign) { return meaning }
        if self.take("u"), let unit = self.unit() {
            if let scalar = Unicode.Scalar(unit) { return scalar }
            // A character above U+FFFF is two escape sequences.
            if UTF16.isLeadSurrogate(unit), self.take("\\"), self.take("u"), let second = self.unit(),
                UTF16.isTrailSurrogate(second)
            {
                return UTF16.decode(UTF16.EncodedScalar([unit, second]))
            }
        }
        throw self.failure("a text has an invalid escape sequence; a backslash is written \\\\")
    }

    private mutating func unit() -> UInt16? {
        let digits = self.bytes[self.place...].prefix(4)
        guard digits.count == 4, digits.allSatisfy({ "0123456789abcdefABCDEF".utf8.contains($0) }) else { return nil }
        self.place += 4
        return UInt16(String(decoding: digits, as: UTF8.self), radix: 16)
    }
}
