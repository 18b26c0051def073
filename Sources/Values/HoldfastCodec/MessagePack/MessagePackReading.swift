// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
internal import HoldfastTiers

/// Returns a value as the type that it has, where only the caller knows that both are the same type.
@inline(__always)
private func same<Value, Result>(_ value: Value) -> Result { unsafeBitCast(value, to: Result.self) }

extension MessagePackDocument {
    /// Reads a value of any type.
    @inline(__always)
    func read<Value: Decodable>(_ type: Value.Type, at position: Position) throws -> Value {
        if type == String.self { return same(try self.text(at: position)) }
        if type == Int.self { return same(try self.integer(Int.self, at: position)) }
        if type == Double.self { return same(try self.double(at: position)) }
        if type == Bool.self { return same(try self.truth(at: position)) }
        if type == Float.self { return same(try self.float(at: position)) }
        if type == Int64.self { return same(try self.integer(Int64.self, at: position)) }
        if type == Int32.self { return same(try self.integer(Int32.self, at: position)) }
        if type == Int16.self { return same(try self.integer(Int16.self, at: position)) }
        if type == Int8.self { return same(try self.integer(Int8.self, at: position)) }
        if type == UInt.self { return same(try self.integer(UInt.self, at: position)) }
        if type == UInt64.self { return same(try self.integer(UInt64.self, at: position)) }
        if type == UInt32.self { return same(try self.integer(UInt32.self, at: position)) }
        if type == UInt16.self { return same(try self.integer(UInt16.self, at: position)) }
        if type == UInt8.self { return same(try self.integer(UInt8.self, at: position)) }
        return try self.read(other: type, at: position)
    }

    /// Reads a value of a type with a form of its own in MessagePack, or of any other type.
    @inline(never)
    private func read<Value: Decodable>(other type: Value.Type, at position: Position) throws -> Value {
        if type == [UInt8].self || type == Data.self {
            if let bytes = try self.binary(type, at: position) {
                return type == Data.self ? same(Data(bytes)) : same(Array(bytes))
            }
        } else if type == [Int].self {
            return same(try self.list(at: position) { try $0.integer(Int.self, at: $1) })
        } else if type == [Double].self {
            return same(try self.list(at: position) { try $0.double(at: $1) })
        } else if type == [String].self {
            return same(try self.list(at: position) { try $0.text(at: $1) })
        } else if type == Date.self {
            return same(try self.date(at: position))
        } else if type == URL.self {
            guard let url = URL(string: try self.text(at: position)) else {
                throw self.damage(at: Int(position.offset), "The string is not a URL")
            }
            return same(url)
        } else if type == Decimal.self {
            return same(try self.decimal(at: position))
        } else if type == Int128.self {
            return same(try self.wideInteger(Int128.self, at: position))
        } else if type == UInt128.self {
            return same(try self.wideInteger(UInt128.self, at: position))
        } else if type == MessagePackValue.self {
            return same(self.value(at: position))
        } else if type == PythonValue.self {
            return same(try PythonValue(messagePack: self.value(at: position)))
        } else if self.options.isForPython {
            return try self.read(forPython: type, at: position)
        }
        return try Value(from: MessagePackValueDecoder(document: self, position: position))
    }

    // MARK: - Numbers

    func isNil(at position: Position) -> Bool { self.first(at: position) == MessagePackFormat.null }

    @inline(__always)
    private func first(at position: Position) -> UInt8 { self.bytes[Int(position.offset)] }

    /// The number behind a first byte.
    @inline(__always)
    private func load<Number: FixedWidthInteger & BitwiseCopyable>(_ type: Number.Type, at position: Position) -> Number
    {
        Number(bigEndian: self.bytes.loadUnaligned(fromByteOffset: Int(position.offset) + 1, as: Number.self))
    }

    func truth(at position: Position) throws -> Bool {
        let first = self.first(at: position)
        guard first == MessagePackFormat.yes || first == MessagePackFormat.no else {
            throw self.mismatch(Bool.self, expected: "a boolean", at: position)
        }
        return first == MessagePackFormat.yes
    }

    @inline(__always)
    func integer<Number: FixedWidthInteger>(_ type: Number.Type, at position: Position) throws -> Number {
        guard let number = self.integer(at: position, as: type) else { throw self.misfit(type, at: position) }
        return number
    }

    /// Reads an integer, or a floating-point number without a fraction.
    ///
    /// - Returns: The integer; `nil` if the value is none or does not fit.
    @inline(__always)
    func integer<Number: FixedWidthInteger>(at position: Position, as type: Number.Type) -> Number? {
        let first = self.first(at: position)
        if first < 0x80 { return Number(truncatingIfNeeded: first) }
        return self.longInteger(first, at: position, as: type)
    }

    private func longInteger<Number: FixedWidthInteger>(
        _ first: UInt8,
        at position: Position,
        as type: Number.Type
    ) -> Number? {
        switch first {
        case 0xe0...0xff: Number(exactly: Int8(bitPattern: first))
        case MessagePackFormat.uint8: Number(exactly: self.load(UInt8.self, at: position))
        case MessagePackFormat.uint16: Number(exactly: self.load(UInt16.self, at: position))
        case MessagePackFormat.uint32: Number(exactly: self.load(UInt32.self, at: position))
        case MessagePackFormat.uint64: Number(exactly: self.load(UInt64.self, at: position))
        case MessagePackFormat.int8: Number(exactly: self.load(Int8.self, at: position))
        case MessagePackFormat.int16: Number(exactly: self.load(Int16.self, at: position))
        case MessagePackFormat.int32: Number(exactly: self.load(Int32.self, at: position))
        case MessagePackFormat.int64: Number(exactly: self.load(Int64.self, at: position))
        case MessagePackFormat.float32: Number(exactly: Float(bitPattern: self.load(UInt32.self, at: position)))
        case MessagePackFormat.float64: Number(exactly: Double(bitPattern: self.load(UInt64.self, at: position)))
        default: nil
        }
    }

    /// Reads an integer of 128 bits, which is text where 64 bits are too few.
    private func wideInteger<Number: FixedWidthInteger>(_ type: Number.Type, at position: Position) throws -> Number {
        guard self.header(at: position).kind == .text else { return try self.integer(type, at: position) }
        guard let number = Number(try self.text(at: position)) else { throw self.misfit(type, at: position) }
        return number
    }

    @inline(__always)
    func double(at position: Position) throws -> Double {
        if self.first(at: position) == MessagePackFormat.float64 {
            return Double(bitPattern: self.load(UInt64.self, at: position))
        }
        return try self.otherDouble(at: position)
    }

    private func otherDouble(at position: Position) throws -> Double {
        if self.first(at: position) == MessagePackFormat.float32 {
            return Double(Float(bitPattern: self.load(UInt32.self, at: position)))
        }
        if let integer = self.integer(at: position, as: Int128.self) {
            guard let double = Double(exactly: integer) else { throw self.misfit(Double.self, at: position) }
            return double
        }
        throw self.mismatch(Double.self, expected: "a number", at: position)
    }

    private func float(at position: Position) throws -> Float {
        if self.first(at: position) == MessagePackFormat.float32 {
            return Float(bitPattern: self.load(UInt32.self, at: position))
        }
        guard let float = Float(python: .float(try self.double(at: position))) else {
            throw self.misfit(Float.self, at: position)
        }
        return float
    }

    private func decimal(at position: Position) throws -> Decimal {
        let header = self.header(at: position)
        let text: String
        switch header.kind {
        case .text: text = try self.text(at: position)
        case .integer: text = "\(try self.integer(Int128.self, at: position))"
        case .float: text = "\(try self.double(at: position))"
        default: throw self.mismatch(Decimal.self, expected: "a number", at: position)
        }
        guard let decimal = PythonDecimal(text)?.decimal else {
            throw self.damage(at: Int(position.offset), "The value is no decimal number")
        }
        return decimal
    }

    // MARK: - Strings and bytes

    func text(at position: Position) throws -> String {
        let header = self.header(at: position)
        guard header.kind == .text else { throw self.mismatch(String.self, expected: "text", at: position) }
        guard let text = self.validText(self.content(of: header, at: position)) else {
            throw self.damage(at: Int(position.offset), "The string is not valid UTF-8")
        }
        return text
    }

    /// Converts UTF-8.
    ///
    /// - Parameter utf8: The bytes.
    /// - Returns: The text; `nil` if the conversion had to repair it, and has changed its bytes.
    func validText(_ utf8: UnsafeRawBufferPointer) -> String? {
        let text = String(decoding: utf8, as: UTF8.self)
        let isSame = text.utf8.withContiguousStorageIfAvailable { UnsafeRawBufferPointer($0).hasBytes(of: utf8) }
        return isSame ?? text.utf8.elementsEqual(utf8) ? text : nil
    }

    /// Reads binary data; `nil` stands for an array, whose elements may be bytes.
    private func binary(_ type: Any.Type, at position: Position) throws -> UnsafeRawBufferPointer? {
        let header = self.header(at: position)
        switch header.kind {
        case .binary: return self.content(of: header, at: position)
        case .text where self.options.acceptsTextAsBytes: return self.content(of: header, at: position)
        case .array: return nil
        default: throw self.mismatch(type, expected: "binary data", at: position)
        }
    }

    /// Reads an array whose elements have no containers of their own.
    @inline(__always)
    private func list<Element>(
        at position: Position,
        _ read: (MessagePackDocument, Position) throws -> Element
    ) throws -> [Element] {
        let header = self.header(at: position)
        guard header.kind == .array else { throw self.mismatch([Element].self, expected: "an array", at: position) }
        // The document has a byte for each element at least, since it was checked.
        var (list, cursor) = ([Element](), self.content(of: position))
        list.reserveCapacity(header.count)
        for _ in 0..<header.count {
            list.append(try read(self, cursor))
            cursor = self.end(of: cursor)
        }
        return list
    }

    // MARK: - Dates

    private func date(at position: Position) throws -> Date {
        let header = self.header(at: position)
        switch header.kind {
        case .ext:
            if let timestamp = self.timestamp(at: position, header: header) {
                if !self.options.isForPython || timestamp.fitsDate { return timestamp.date }
                throw self.damage(at: Int(position.offset), "The timestamp has more digits than a date")
            }
        case .integer, .float:
            let seconds = try self.double(at: position)
            guard seconds.isFinite else { throw self.damage(at: Int(position.offset), "The number is no time") }
            return Date(timeIntervalSince1970: seconds)
        case .text:
            if let date = Date(exactISO8601: try self.text(at: position)) { return date }
        default: break
        }
        throw self.mismatch(Date.self, expected: "a timestamp", at: position)
    }

    /// Reads an extension as a timestamp.
    ///
    /// - Returns: The timestamp; `nil` if the extension has another type or a size that timestamps do not have.
    func timestamp(at position: Position, header: MessagePackHeader) -> MessagePackTimestamp? {
        let content = Position(offset: position.offset + UInt32(header.size) - 1, container: position.container)
        guard self.first(at: content) == MessagePackFormat.timestampType else { return nil }
        let (seconds, nanoseconds): (Int64, UInt32)
        switch header.count {
        case 4: (seconds, nanoseconds) = (Int64(self.load(UInt32.self, at: content)), 0)
        case 8:
            let both = self.load(UInt64.self, at: content)
            (seconds, nanoseconds) = (Int64(both & (1 << 34 - 1)), UInt32(truncatingIfNeeded: both >> 34))
        case 12:
            nanoseconds = self.load(UInt32.self, at: content)
            seconds = self.load(Int64.self, at: Position(offset: content.offset + 4, container: content.container))
        default: return nil
        }
        return nanoseconds < 1_000_000_000 ? MessagePackTimestamp(seconds: seconds, nanoseconds: nanoseconds) : nil
    }

    // MARK: - Errors

    /// An error for a value of another kind than the program expects.
    @inline(never)
    func mismatch(_ type: Any.Type, expected: String, at position: Position) -> DecodingError {
        let found = self.header(at: position).kind
        let context = DecodingError.Context(
            codingPath: self.path(to: position.offset),
            debugDescription: "Expected \(expected), but found \(found.words)."
        )
        return found == .null ? .valueNotFound(type, context) : .typeMismatch(type, context)
    }

    /// An error for a number that the type cannot hold, or a value that is no number.
    @inline(never)
    private func misfit(_ type: Any.Type, at position: Position) -> DecodingError {
        let kind = self.header(at: position).kind
        guard kind == .integer || kind == .float || kind == .text && (type == Int128.self || type == UInt128.self)
        else {
            return self.mismatch(type, expected: "an integer", at: position)
        }
        return self.damage(at: Int(position.offset), "The number does not fit into \(type)")
    }
}
