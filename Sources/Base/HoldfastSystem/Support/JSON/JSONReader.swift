// SPDX-License-Identifier: Apache-2.0

/// Reads a JSON document by RFC 8259 into a flat list of entries, in one pass and without recursion.
///
/// Other modules use it through ``JSONDocument`` and ``JSONView``.
///
/// Schemas and Python need exact numbers and the original bytes, which Foundation's parser does not keep.
struct JSONReader {
    /// The name of a member, in the form in which names are compared, and the entry of its object.
    private enum Name: Hashable {
        case written([UInt8], object: Int)
        case string(String, object: Int)
    }

    /// An open array or object.
    ///
    /// Until it is closed, its entry keeps the index and the count of the one around it, so that no stack is needed.
    private struct Container {
        var index = 0
        var isObject = false
        /// The number of values so far.
        var count: UInt32 = 0
    }

    private let bytes: UnsafeRawBufferPointer
    private let rules: JSONRules
    private var offset = 0
    /// The number of open arrays and objects.
    private var depth = 0
    /// The names so far, if duplicates are refused.
    private var names: Set<Name> = []
    private(set) var entries: [JSONEntry] = []
    /// The content of strings that had escapes.
    private(set) var unescaped: [UInt8] = []
    /// The bytes of each entry, if the rules ask for them.
    private(set) var ranges: [Range<Int>] = []

    @inline(__always)
    init(_ bytes: UnsafeRawBufferPointer, rules: JSONRules) {
        self.bytes = bytes
        self.rules = rules
        // Most documents have more than twelve bytes for each value or name.
        self.entries.reserveCapacity(bytes.count / 12 + 8)
    }

    /// Reads exactly one value.
    mutating func readDocument() throws(JSONSyntaxError) {
        guard self.bytes.count < Int(UInt32.max) else { throw self.fault(.tooLong) }
        var container = Container()
        repeat {
            // A value starts here.
            self.skipSpace()
            let (start, byte) = (self.offset, self.current)
            var isEmpty = false
            if byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[") {
                isEmpty = try self.open(&container, isObject: byte == UInt8(ascii: "{"))
                if !isEmpty {
                    if container.isObject { try self.readName(in: container.index) }
                    continue
                }
            } else {
                try self.readScalar(byte)
                if self.rules.recordsRanges { self.recordRange(from: start) }
            }

            // A value or an empty container has ended, perhaps with the containers around it.
            while self.depth > 0 {
                if !isEmpty { container.count &+= 1 }
                isEmpty = false
                self.skipSpace()
                if self.current == UInt8(ascii: ",") {
                    self.offset += 1
                    if container.isObject { try self.readName(in: container.index) }
                    break
                }
                try self.close(&container)
            }
        } while self.depth > 0
        self.skipSpace()
        guard self.offset == self.bytes.count else { throw self.fault(.moreAfterValue) }
    }

    // MARK: - Arrays and objects

    /// Reads an opening bracket, and returns whether the closing one follows.
    @inline(__always)
    private mutating func open(_ container: inout Container, isObject: Bool) throws(JSONSyntaxError) -> Bool {
        let limit = self.rules.maximumDepth
        if self.depth >= limit, self.rules.countsEmptyContainers { throw self.fault(.tooDeep(limit: limit)) }
        let outer = UInt32(truncatingIfNeeded: container.index)
        self.entries.append(JSONEntry(kind: isObject ? .object : .array, count: container.count, next: outer))
        container = Container(index: self.entries.count - 1, isObject: isObject)
        if self.rules.recordsRanges { self.recordRange(from: self.offset) }
        self.depth += 1
        self.offset += 1
        self.skipSpace()
        if self.current == (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) { return true }
        guard self.depth <= limit else { throw self.fault(.tooDeep(limit: limit)) }
        return false
    }

    /// Reads a closing bracket, and continues with the container around it.
    @inline(__always)
    private mutating func close(_ container: inout Container) throws(JSONSyntaxError) {
        guard self.current == (container.isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) else {
            throw self.fault(.expectedComma(orBracket: container.isObject ? "}" : "]"))
        }
        self.offset += 1
        self.depth -= 1
        let (index, open) = (container.index, self.entries[container.index])
        if self.rules.recordsRanges { self.ranges[index] = self.ranges[index].lowerBound..<self.offset }
        let next = UInt32(truncatingIfNeeded: self.entries.count)
        self.entries[index] = JSONEntry(kind: open.kind, count: container.count, next: next)
        let outer = Int(open.next)
        container = Container(index: outer, isObject: self.entries[outer].kind == .object, count: open.count)
    }

    /// Reads the name of a property and the colon.
    @inline(__always)
    private mutating func readName(in object: Int) throws(JSONSyntaxError) {
        self.skipSpace()
        let start = self.offset
        guard self.current == UInt8(ascii: "\"") else { throw self.fault(.expectedName) }
        try self.readString()
        if self.rules.recordsRanges { self.recordRange(from: start) }
        if self.rules.uniqueNames != nil { try self.checkName(from: start, in: object) }
        self.skipSpace()
        guard self.current == UInt8(ascii: ":") else { throw self.fault(.expectedColon) }
        self.offset += 1
    }

    /// Refuses the name that was just read if its object already has it.
    @inline(never)
    private mutating func checkName(from start: Int, in object: Int) throws(JSONSyntaxError) {
        let (written, entry) = (self.bytes[start..<self.offset], self.entries[self.entries.count - 1])
        let string =
            entry.isUnescaped
            ? String(decoding: self.unescaped[Int(entry.start)...], as: UTF8.self)
            : String(decoding: written.dropFirst().dropLast(), as: UTF8.self)
        let name: Name =
            self.rules.uniqueNames == .asWritten
            ? .written(Array(written), object: object) : .string(string, object: object)
        if self.names.insert(name).inserted { return }
        self.offset = start
        throw self.fault(.duplicateName(string))
    }

    // MARK: - Parts

    /// The byte at the current position, or 0 at the end, which no rule of JSON accepts.
    @inline(__always)
    private var current: UInt8 { self.offset < self.bytes.count ? self.bytes[self.offset] : 0 }

    @inline(__always)
    private mutating func skipSpace() {
        while self.offset < self.bytes.count {
            let byte = self.bytes[self.offset]
            guard byte == 0x20 || byte == 0x0a || byte == 0x0d || byte == 0x09 else { return }
            self.offset += 1
        }
    }

    @inline(never)
    private func fault(_ cause: JSONSyntaxError.Cause) -> JSONSyntaxError {
        JSONSyntaxError(cause: cause, offset: self.offset, isAtEnd: self.offset >= self.bytes.count, depth: self.depth)
    }

    @inline(never)
    private mutating func recordRange(from start: Int) { self.ranges.append(start..<self.offset) }

    @inline(__always)
    private mutating func append(_ kind: JSONEntry.Kind, from start: Int, count: Int, isUnescaped: Bool = false) {
        self.entries.append(
            JSONEntry(
                kind: kind,
                isUnescaped: isUnescaped,
                start: UInt32(truncatingIfNeeded: start),
                count: UInt32(truncatingIfNeeded: count),
                next: UInt32(truncatingIfNeeded: self.entries.count + 1)
            )
        )
    }

    /// Reads a string, a number or one of the three words.
    @inline(__always)
    private mutating func readScalar(_ byte: UInt8) throws(JSONSyntaxError) {
        if byte == UInt8(ascii: "\"") { return try self.readString() }
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"): try self.readNumber()
        case UInt8(ascii: "t"): try self.readWord("true", as: .yes)
        case UInt8(ascii: "f"): try self.readWord("false", as: .no)
        case UInt8(ascii: "n"): try self.readWord("null", as: .null)
        default: throw self.fault(.expectedValue)
        }
    }

    @inline(__always)
    private mutating func readWord(_ word: StaticString, as kind: JSONEntry.Kind) throws(JSONSyntaxError) {
        let count = word.utf8CodeUnitCount
        for index in 0..<count {
            guard self.current == word.utf8Start[index] else { throw self.fault(.expectedValue) }
            self.offset += 1
        }
        self.append(kind, from: self.offset - count, count: count)
    }

    // MARK: - Numbers

    @inline(__always)
    private mutating func skipDigits() -> Int {
        let start = self.offset
        while self.offset < self.bytes.count, self.bytes[self.offset] &- UInt8(ascii: "0") < 10 { self.offset += 1 }
        return self.offset - start
    }

    @inline(__always)
    private mutating func readNumber() throws(JSONSyntaxError) {
        let start = self.offset
        if self.current == UInt8(ascii: "-") { self.offset += 1 }
        let hasZero = self.current == UInt8(ascii: "0")
        let digits = self.skipDigits()
        guard digits > 0 else { throw self.fault(.expectedDigit) }
        guard !hasZero || digits == 1 else { throw self.fault(.leadingZero) }
        if self.current == UInt8(ascii: ".") {
            self.offset += 1
            guard self.skipDigits() > 0 else { throw self.fault(.expectedDigit) }
        }
        if self.current | 0x20 == UInt8(ascii: "e") { try self.readExponent() }
        if self.rules.numbers == .finite { try self.checkFinite(from: start) }
        self.append(.number, from: start, count: self.offset - start)
    }

    private mutating func readExponent() throws(JSONSyntaxError) {
        self.offset += 1
        if self.current == UInt8(ascii: "-") || self.current == UInt8(ascii: "+") { self.offset += 1 }
        let start = self.offset
        while self.current == UInt8(ascii: "0") { self.offset += 1 }
        let zeros = self.offset - start
        let digits = self.skipDigits()
        guard zeros + digits > 0 else { throw self.fault(.expectedDigit) }
        if digits > JSONRules.maximumExponentDigits, self.rules.numbers == .shortExponent {
            throw self.fault(.longExponent)
        }
    }

    /// Refuses the number that was just read if it is too large for a `Double`.
    @inline(never)
    private func checkFinite(from start: Int) throws(JSONSyntaxError) {
        let number = Double(String(decoding: self.bytes[start..<self.offset], as: UTF8.self))
        guard number?.isFinite == true else { throw self.fault(.infiniteNumber) }
    }

    // MARK: - Strings

    /// Skips the bytes that need no attention: ASCII without control characters,
    /// quotation marks and backslashes.
    @inline(__always)
    private mutating func skipPlainASCII() {
        let ones: UInt64 = 0x0101_0101_0101_0101
        while self.bytes.count - self.offset >= 8 {
            let word = UInt64(
                littleEndian: self.bytes.loadUnaligned(fromByteOffset: self.offset, as: UInt64.self)
            )
            // Each test sets the top bit of the bytes it looks for. A borrow can set it in bytes after a match only.
            let quote = word ^ (ones &* 0x22)
            let backslash = word ^ (ones &* 0x5c)
            let found =
                ((quote &- ones) & ~quote | (backslash &- ones) & ~backslash | (word &- ones &* 0x20) & ~word | word)
                & (ones &* 0x80)
            if found != 0 {
                self.offset += found.trailingZeroBitCount / 8
                return
            }
            self.offset += 8
        }
        while self.offset < self.bytes.count {
            let byte = self.bytes[self.offset]
            if byte < 0x20 || byte >= 0x80 || byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "\\") { return }
            self.offset += 1
        }
    }

    /// Reads a string from its first quotation mark on.
    @inline(__always)
    private mutating func readString() throws(JSONSyntaxError) {
        self.offset += 1
        let start = self.offset
        self.skipPlainASCII()
        if self.current != UInt8(ascii: "\"") { return try self.readUnusualString(from: start) }
        self.append(.string, from: start, count: self.offset - start)
        self.offset += 1
    }

    /// Reads the rest of a string that is not plain ASCII.
    private mutating func readUnusualString(from start: Int) throws(JSONSyntaxError) {
        /// Where the part starts that is not yet in ``unescaped``.
        var copied = start
        let first = self.unescaped.count
        var hasEscapes = false
        while true {
            let byte = self.current
            if byte == UInt8(ascii: "\""), self.offset < self.bytes.count { break }
            if byte >= 0x80 {
                let length = self.lengthOfCodePoint
                guard length > 0 else { throw self.fault(.invalidUTF8) }
                self.offset += length
            } else if byte == UInt8(ascii: "\\") {
                hasEscapes = true
                self.unescaped.append(contentsOf: self.bytes[copied..<self.offset])
                try self.readEscape()
                copied = self.offset
            } else if byte < 0x20 {
                throw self.fault(.controlCharacter)
            }
            self.skipPlainASCII()
        }
        if hasEscapes {
            self.unescaped.append(contentsOf: self.bytes[copied..<self.offset])
            self.append(.string, from: first, count: self.unescaped.count - first, isUnescaped: true)
        } else {
            self.append(.string, from: start, count: self.offset - start)
        }
        self.offset += 1
    }

    /// The number of bytes of the code point at the current position, which is not ASCII; 0 if it is not valid UTF-8.
    private var lengthOfCodePoint: Int {
        let first = self.bytes[self.offset]
        let length = first >= 0xf0 ? 4 : first >= 0xe0 ? 3 : 2
        guard first >= 0xc2, first <= 0xf4, self.bytes.count - self.offset >= length else { return 0 }
        for index in 1..<length where self.bytes[self.offset + index] & 0xc0 != 0x80 { return 0 }
        let second = self.bytes[self.offset + 1]
        switch first {
        case 0xe0: return second >= 0xa0 ? length : 0
        case 0xed: return second < 0xa0 ? length : 0
        case 0xf0: return second >= 0x90 ? length : 0
        case 0xf4: return second < 0x90 ? length : 0
        default: return length
        }
    }

    private mutating func readEscape() throws(JSONSyntaxError) {
        self.offset += 1
        let byte = self.current
        switch byte {
        case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "/"): self.unescaped.append(byte)
        case UInt8(ascii: "b"): self.unescaped.append(0x08)
        case UInt8(ascii: "f"): self.unescaped.append(0x0c)
        case UInt8(ascii: "n"): self.unescaped.append(0x0a)
        case UInt8(ascii: "r"): self.unescaped.append(0x0d)
        case UInt8(ascii: "t"): self.unescaped.append(0x09)
        case UInt8(ascii: "u"):
            var code = try self.readCodeUnit()
            if 0xd800...0xdbff ~= code, self.current == UInt8(ascii: "\\") {
                self.offset += 1
                guard self.current == UInt8(ascii: "u") else { throw self.fault(.loneSurrogate) }
                let low = try self.readCodeUnit()
                guard 0xdc00...0xdfff ~= low else { throw self.fault(.loneSurrogate) }
                code = 0x10000 + (code - 0xd800) << 10 + (low - 0xdc00)
            }
            guard let scalar = Unicode.Scalar(code) else { throw self.fault(.loneSurrogate) }
            self.unescaped.append(contentsOf: UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter)
            return
        default: throw self.fault(.unknownEscape)
        }
        self.offset += 1
    }

    /// Reads the four digits after `\u`.
    private mutating func readCodeUnit() throws(JSONSyntaxError) -> UInt32 {
        self.offset += 1
        var code: UInt32 = 0
        for _ in 0..<4 {
            guard let digit = Character(Unicode.Scalar(self.current)).hexDigitValue else {
                throw self.fault(.expectedHexDigit)
            }
            code = code << 4 | UInt32(truncatingIfNeeded: digit)
            self.offset += 1
        }
        return code
    }
}
