// SPDX-License-Identifier: Apache-2.0

/// Decodes values from the entries of a ``JSONDocument``, by the rules of Foundation's `JSONDecoder`.
///
/// That decoder builds a dictionary for each object and casts each type, which is most of the cost of a large cache entry.
package final class JSONDecoding {
    /// A copy of the document, because a value may keep its decoder.
    let view: JSONView
    private let memory: UnsafeMutableRawBufferPointer
    private let readDate: (any Decoder) throws -> Date
    /// The children of the containers on earlier paths, because a type may try and fail for each element of a large array.
    private var childrenOnPaths: [Int: [Int]] = [:]

    private init(copying view: JSONView, readDate: @escaping (any Decoder) throws -> Date) {
        let entries = UnsafeRawBufferPointer(view.entries)
        let size = entries.count + view.bytes.count + view.unescaped.count
        self.memory = .allocate(byteCount: size, alignment: MemoryLayout<JSONEntry>.alignment)
        var rest = self.memory[...]
        func copy(_ part: UnsafeRawBufferPointer) -> UnsafeRawBufferPointer {
            let target = UnsafeMutableRawBufferPointer(rebasing: rest.prefix(part.count))
            target.copyMemory(from: part)
            rest = rest.dropFirst(part.count)
            return UnsafeRawBufferPointer(target)
        }
        let ownEntries = copy(entries).bindMemory(to: JSONEntry.self)
        self.view = JSONView(bytes: copy(view.bytes), unescaped: copy(view.unescaped), entries: ownEntries)
        self.readDate = readDate
    }

    deinit { self.memory.deallocate() }

    /// Decodes a value.
    ///
    /// - Parameters:
    ///   - type: The type of the value.
    ///   - bytes: JSON in UTF-8.
    ///   - readDate: Decodes each `Date`.
    /// - Returns: The value.
    /// - Throws: `DecodingError`, or the error of the type.
    package static func decode<Value: Decodable>(
        _ type: Value.Type,
        from bytes: ArraySlice<UInt8>,
        readDate: @escaping (any Decoder) throws -> Date = Date.init(from:)
    ) throws -> Value {
        let decoding = try bytes.dropFirst(JSONCheck.hasMark(bytes) ? 3 : 0).withUnsafeBytes { bytes in
            do throws(JSONSyntaxError) {
                return try JSONView.read(bytes, rules: JSONRules(maximumDepth: JSONEncoding.maximumDepth)) {
                    JSONDecoding(copying: $0, readDate: readDate)
                }
            } catch {
                throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: error.message))
            }
        }
        return try decoding.value(type, at: 0)
    }

    // MARK: - Values

    func value<Value: Decodable>(_ type: Value.Type, at index: Int) throws -> Value {
        if type == String.self { return Self.same(try self.string(at: index)) }
        if type == Int.self { return Self.same(try self.integer(Int.self, at: index)) }
        if type == Double.self { return Self.same(try self.double(at: index)) }
        if type == Date.self { return Self.same(try self.readDate(JSONValueDecoder(decoding: self, index: index))) }
        if type == Data.self { return Self.same(try self.converted(.string, at: index) { Data(base64Encoded: $0) }) }
        if type == URL.self { return Self.same(try self.converted(.string, at: index) { URL(string: $0) }) }
        if type == Decimal.self { return Self.same(try self.converted(.number, at: index) { Decimal(string: $0) }) }
        return try Value(from: JSONValueDecoder(decoding: self, index: index))
    }

    /// Converts a value to its own type without a dynamic cast.
    @inline(__always)
    private static func same<Known, Value>(_ value: Known) -> Value { unsafeBitCast(value, to: Value.self) }

    func isNull(at index: Int) -> Bool { self.view[index].kind == .null }

    func bool(at index: Int) throws -> Bool {
        if self.view[index].kind == .yes { return true }
        _ = try self.entry(at: index, of: .no, for: Bool.self)
        return false
    }

    func string(at index: Int) throws -> String {
        self.text(of: try self.entry(at: index, of: .string, for: String.self))
    }

    @inline(__always)
    func integer<Number: FixedWidthInteger & Decodable>(_ type: Number.Type, at index: Int) throws -> Number {
        let entry = try self.entry(at: index, of: .number, for: type)
        if let short = ShortNumber(self.view.content(of: entry)), short.divisor == 1,
            let number = Number(exactly: short.digits)
        {
            return number
        }
        let text = self.text(of: entry)
        // Foundation knows which other spellings are whole numbers, such as `1e3`.
        guard let number = Number(text) ?? (try? JSONDecoder().decode(type, from: Data(text.utf8))) else {
            throw self.misfit(type, at: index)
        }
        return number
    }

    func double(at index: Int) throws -> Double {
        let entry = try self.entry(at: index, of: .number, for: Double.self)
        // Both numbers are exact, so their quotient is rounded correctly.
        guard let short = ShortNumber(self.view.content(of: entry)), short.digits != 0 else {
            return try self.float(Double.self, at: index)
        }
        return Double(short.digits) / Double(short.divisor)
    }

    func float<Number: BinaryFloatingPoint & LosslessStringConvertible>(_ type: Number.Type, at index: Int) throws
        -> Number
    {
        try self.converted(.number, at: index) { text in
            guard let number = Number(text), number.isFinite else { return nil }
            // A number that is too small for the type has become zero.
            let digits = text.utf8.prefix { $0 <= UInt8(ascii: "9") }
            return number.isZero && digits.contains { $0 > UInt8(ascii: "0") } ? nil : number
        }
    }

    @inline(__always)
    private func converted<Value>(_ kind: JSONEntry.Kind, at index: Int, by convert: (String) -> Value?) throws -> Value
    {
        guard let value = convert(self.text(of: try self.entry(at: index, of: kind, for: Value.self))) else {
            throw self.misfit(Value.self, at: index)
        }
        return value
    }

    /// Returns an entry that must be of one kind.
    @inline(__always)
    func entry(at index: Int, of kind: JSONEntry.Kind, for type: Any.Type) throws -> JSONEntry {
        let entry = self.view[index]
        guard entry.kind == kind else { throw self.mismatch(type, at: index) }
        return entry
    }

    @inline(__always)
    func text(of entry: JSONEntry) -> String {
        String(decoding: self.view.content(of: entry), as: UTF8.self)
    }

    // MARK: - Errors

    /// Finds the way to an entry, so that decoders need not keep it.
    func path(to target: Int) -> [any CodingKey] {
        var path: [any CodingKey] = []
        var index = 0
        while index != target {
            let children = self.childrenOnPaths[index] ?? self.view.children(of: index)
            self.childrenOnPaths[index] = children
            let position = Self.lastPosition(upTo: target, in: children)
            let isObject = self.view[index].kind == .object
            let child = children[position]
            path.append(
                isObject ? AnyCodingKey(stringValue: self.view.string(at: child)) : AnyCodingKey(index: position)
            )
            index = isObject ? child + 1 : child
        }
        return path
    }

    private static func lastPosition(upTo target: Int, in sorted: [Int]) -> Int {
        var range = sorted.indices
        while range.count > 1 {
            let middle = range.lowerBound + range.count / 2
            range = sorted[middle] <= target ? middle..<range.upperBound : range.lowerBound..<middle
        }
        return range.lowerBound
    }

    @inline(never)
    private func mismatch(_ type: Any.Type, at index: Int) -> DecodingError {
        let context = DecodingError.Context(codingPath: self.path(to: index), debugDescription: "Expected \(type).")
        return self.isNull(at: index) ? .valueNotFound(type, context) : .typeMismatch(type, context)
    }

    @inline(never)
    private func misfit(_ type: Any.Type, at index: Int) -> DecodingError {
        .dataCorrupted(.init(codingPath: self.path(to: index), debugDescription: "The value is no valid \(type)."))
    }
}

/// A number of at most 15 digits without an exponent, as a fraction.
private struct ShortNumber {
    private(set) var digits: Int64 = 0
    private(set) var divisor: Int64 = 1

    /// Converts a valid number of JSON.
    @inline(__always)
    init?(_ text: UnsafeRawBufferPointer) {
        guard text.count <= 15 else { return nil }
        var step: Int64 = 1
        for byte in text where byte != UInt8(ascii: "-") {
            guard byte <= UInt8(ascii: "9") else { return nil }
            if byte == UInt8(ascii: ".") {
                step = 10
            } else {
                self.digits = self.digits * 10 + Int64(byte - UInt8(ascii: "0"))
                self.divisor *= step
            }
        }
        if text[0] == UInt8(ascii: "-") { self.digits.negate() }
    }
}
