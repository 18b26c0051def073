// SPDX-License-Identifier: Apache-2.0

/// Why bytes are not a JSON document.
struct JSONSyntaxError: Error {
    let reason: String
    /// The position of the byte that is wrong.
    let offset: Int

    /// The reason and the position, without a full stop.
    var message: String { "\(self.reason), at byte \(self.offset)" }
}

/// Reads a JSON document by RFC 8259 into a flat list of entries, in one pass and without recursion.
struct JSONReader {
    private let bytes: UnsafeRawBufferPointer
    private let maximumDepth: Int
    private var offset = 0
    private(set) var entries: [JSONEntry] = []
    /// The content of texts that had escapes.
    private(set) var unescaped: [UInt8] = []

    init(_ bytes: UnsafeRawBufferPointer, maximumDepth: Int) {
        self.bytes = bytes
        self.maximumDepth = maximumDepth
        // Most documents have more than twelve bytes for each value or name.
        self.entries.reserveCapacity(bytes.count / 12 + 8)
    }

    /// Reads exactly one value.
    mutating func readDocument() throws(JSONSyntaxError) {
        guard self.bytes.count < Int(UInt32.max) else { throw self.fault("the document is longer than 4 GiB") }
        /// The entry of the array or object around the current value. While it is open, its ``JSONEntry/next`` is the
        /// entry around it.
        var container: Int?
        var (isObject, depth) = (false, 0)
        while true {
            // A value starts here.
            self.skipSpace()
            let byte = self.current
            var isOpen = false
            if byte == UInt8(ascii: "\"") {
                try self.readText()
            } else if byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[") {
                guard depth < self.maximumDepth else {
                    throw self.fault("the document is nested more than \(self.maximumDepth) levels deep")
                }
                isObject = byte == UInt8(ascii: "{")
                self.entries.append(
                    JSONEntry(kind: isObject ? .object : .array, next: UInt32(truncatingIfNeeded: container ?? 0))
                )
                container = self.entries.count - 1
                depth += 1
                self.offset += 1
                self.skipSpace()
                isOpen = self.current != (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]"))
                if isOpen, isObject { try self.readName() }
            } else {
                try self.readScalar(byte)
            }
            if isOpen { continue }

            // A value or an empty container has ended, perhaps with the containers around it.
            var isFirst = byte == UInt8(ascii: "{") || byte == UInt8(ascii: "[")
            while let index = container {
                if !isFirst { self.entries[index].count += 1 }
                isFirst = false
                self.skipSpace()
                let byte = self.current
                if byte == UInt8(ascii: ","), self.entries[index].count > 0 {
                    self.offset += 1
                    if isObject { try self.readName() }
                    break
                }
                guard byte == (isObject ? UInt8(ascii: "}") : UInt8(ascii: "]")) else {
                    throw self.fault(isObject ? "expected a comma or \"}\"" : "expected a comma or \"]\"")
                }
                self.offset += 1
                depth -= 1
                let outer = Int(self.entries[index].next)
                self.entries[index].next = UInt32(truncatingIfNeeded: self.entries.count)
                container = depth == 0 ? nil : outer
                isObject = depth > 0 && self.entries[outer].kind == .object
            }
            if container == nil { break }
        }
        self.skipSpace()
        guard self.offset == self.bytes.count else { throw self.fault("there is more after the end of the value") }
    }

    /// Gives access to the document that was read.
    func withView<Result>(_ body: (JSONView) throws -> Result) rethrows -> Result {
        try self.unescaped.withUnsafeBytes { unescaped in
            try self.entries.withUnsafeBufferPointer { entries in
                try body(JSONView(bytes: self.bytes, unescaped: unescaped, entries: entries))
            }
        }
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
    private func fault(_ reason: String) -> JSONSyntaxError {
        let isEnd = self.offset >= self.bytes.count && self.offset > 0
        return JSONSyntaxError(reason: isEnd ? "the document ends too early" : reason, offset: self.offset)
    }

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

    /// Reads the name of a property and the colon.
    @inline(__always)
    private mutating func readName() throws(JSONSyntaxError) {
        self.skipSpace()
        guard self.current == UInt8(ascii: "\"") else { throw self.fault("expected the name of a property") }
        try self.readText()
        self.skipSpace()
        guard self.current == UInt8(ascii: ":") else { throw self.fault("expected a colon") }
        self.offset += 1
    }

    /// Reads a number or one of the three words.
    @inline(__always)
    private mutating func readScalar(_ byte: UInt8) throws(JSONSyntaxError) {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"): try self.readNumber()
        case UInt8(ascii: "t"): try self.readWord("true", as: .yes)
        case UInt8(ascii: "f"): try self.readWord("false", as: .no)
        case UInt8(ascii: "n"): try self.readWord("null", as: .null)
        default: throw self.fault("expected a value")
        }
    }

    @inline(__always)
    private mutating func readWord(_ word: StaticString, as kind: JSONEntry.Kind) throws(JSONSyntaxError) {
        let count = word.utf8CodeUnitCount
        for index in 0..<count {
            guard self.current == word.utf8Start[index] else { throw self.fault("expected a value") }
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
        guard digits > 0 else { throw self.fault("expected a digit") }
        guard !hasZero || digits == 1 else { throw self.fault("a number starts with a superfluous zero") }
        if self.current == UInt8(ascii: ".") {
            self.offset += 1
            guard self.skipDigits() > 0 else { throw self.fault("expected a digit") }
        }
        if self.current | 0x20 == UInt8(ascii: "e") { try self.readExponent() }
        self.append(.number, from: start, count: self.offset - start)
    }

    private mutating func readExponent() throws(JSONSyntaxError) {
        self.offset += 1
        if self.current == UInt8(ascii: "-") || self.current == UInt8(ascii: "+") { self.offset += 1 }
        let start = self.offset
        while self.current == UInt8(ascii: "0") { self.offset += 1 }
        let zeros = self.offset - start
        let digits = self.skipDigits()
        guard zeros + digits > 0 else { throw self.fault("expected a digit") }
        guard digits <= JSONNumber.maximumExponentDigits else {
            throw self.fault("an exponent has more than \(JSONNumber.maximumExponentDigits) digits")
        }
    }

    // MARK: - Texts

    /// The number of bytes from the current position on that need no attention: ASCII without control characters,
    /// quotation marks and backslashes.
    @inline(__always)
    private mutating func skipPlainText() {
        let ones: UInt64 = 0x0101_0101_0101_0101
        while self.bytes.count - self.offset >= 8 {
            let word = UInt64(
                littleEndian: self.bytes.loadUnaligned(fromByteOffset: self.offset, as: UInt64.self)
            )
            // Each test sets the top bit of the bytes it looks for. A borrow can set it in bytes behind a match only.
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

    /// Reads a text from its first quotation mark on.
    @inline(__always)
    private mutating func readText() throws(JSONSyntaxError) {
        self.offset += 1
        let start = self.offset
        self.skipPlainText()
        if self.current != UInt8(ascii: "\"") { return try self.readUnusualText(from: start) }
        self.append(.text, from: start, count: self.offset - start)
        self.offset += 1
    }

    /// Reads the rest of a text that is not plain ASCII.
    private mutating func readUnusualText(from start: Int) throws(JSONSyntaxError) {
        /// Where the part starts that is not yet in ``unescaped``.
        var copied = start
        let first = self.unescaped.count
        var hasEscapes = false
        while true {
            let byte = self.current
            if byte == UInt8(ascii: "\""), self.offset < self.bytes.count { break }
            if byte >= 0x80 {
                let length = UnicodeBytes.validLength(in: self.bytes, at: self.offset)
                guard length > 0 else { throw self.fault("a text is not valid UTF-8") }
                self.offset += length
            } else if byte == UInt8(ascii: "\\") {
                hasEscapes = true
                self.unescaped.append(contentsOf: self.bytes[copied..<self.offset])
                try self.readEscape()
                copied = self.offset
            } else if byte < 0x20 {
                throw self.fault("a text has a control character")
            }
            self.skipPlainText()
        }
        if hasEscapes {
            self.unescaped.append(contentsOf: self.bytes[copied..<self.offset])
            self.append(.text, from: first, count: self.unescaped.count - first, isUnescaped: true)
        } else {
            self.append(.text, from: start, count: self.offset - start)
        }
        self.offset += 1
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
                guard self.current == UInt8(ascii: "u") else { throw self.fault(Self.halfPair) }
                let low = try self.readCodeUnit()
                guard 0xdc00...0xdfff ~= low else { throw self.fault(Self.halfPair) }
                code = 0x10000 + (code - 0xd800) << 10 + (low - 0xdc00)
            }
            guard let scalar = Unicode.Scalar(code) else { throw self.fault(Self.halfPair) }
            self.unescaped.append(contentsOf: UTF8.encode(scalar) ?? UTF8.encodedReplacementCharacter)
            return
        default: throw self.fault("a text has an unknown escape")
        }
        self.offset += 1
    }

    private static let halfPair = "a text has half of a surrogate pair"

    /// Reads the four digits behind `\u`.
    private mutating func readCodeUnit() throws(JSONSyntaxError) -> UInt32 {
        self.offset += 1
        var code: UInt32 = 0
        for _ in 0..<4 {
            guard let digit = Character(Unicode.Scalar(self.current)).hexDigitValue else {
                throw self.fault("expected a hexadecimal digit")
            }
            code = code << 4 | UInt32(truncatingIfNeeded: digit)
            self.offset += 1
        }
        return code
    }
}
