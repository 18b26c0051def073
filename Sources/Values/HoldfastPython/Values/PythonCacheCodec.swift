// SPDX-License-Identifier: Apache-2.0

import HoldfastCodec
public import HoldfastTiers

/// A codec for the values that a cache shares with Python programs by a ``PythonCacheTier``.
///
/// ``PythonPartner/codec()`` creates it. ``PickleEncoder`` lists which types of Swift and Python belong together.
///
/// | Swift | JSON | MessagePack |
/// |---|---|---|
/// | integers | `int` | `int`; beyond 64 bits a `str` |
/// | `Double`, `Float` | `float`, without NaN and infinity | `float` |
/// | arrays, sets | `list` | `list`; `[UInt8]` is `bytes` |
/// | dictionaries | `dict` with `str` keys, such as `"7"` or `"true"` | as in JSON |
/// | `Date` | `"2026-02-03T04:05:06.789Z"` | `msgpack.Timestamp` |
/// | `PythonDate` | `"2026-02-03"` | as in JSON |
/// | `Duration` | `"P1DT02H03M04S"` | a `list` of two integers, as `Codable` writes it |
/// | `Decimal`, `UUID` | `"19.99"`, a `str` in lower case | as in JSON |
/// | `Data` | a `str` in Base64 | `bytes` |
/// | `PythonValue` | what JSON has; a tuple is an error | what MessagePack has, without extensions |
///
/// - In pickles and JSON, a `Date` is rounded to the microsecond, and `Float(0.1)` is `0.1`. A number that `Double`,
///   `Float` or `Decimal` would round is a miss.
/// - Properties that are `nil` are left out for a type whose `init(from:)` cannot read `None`.
/// - Keys that are equal only in Swift make a dictionary or set a miss. Structures and arrays as keys are an error.
/// - The Swift type decides what is written back. A structure drops unknown keys, an array turns a `tuple` into a
///   `list`, a `Decimal` drops trailing zeros, and a `Date` its time zone. `PythonValue` keeps all these.
/// - A pickled `datetime` with `zoneinfo` or `pytz` is read as a `Date`, with the zones of `/usr/share/zoneinfo`
///   (package `tzdata`). `OrderedDict`, `defaultdict` and `Counter` are read as dictionaries or structures.
/// - Django's `SafeString` and Flask's `Markup` are read as `String`. A string that Swift writes is not marked as safe.
/// - A Swift type can have 128 levels. A pickle can have 300,000 values, or one for each of its bytes if that is more.
///   The limits in `values.decoder.reader.limits` hold for writing too.
/// - cashews cannot read the negative integers that it writes, and neither can this codec: such a key is loaded again.
public struct PythonCacheCodec<Value: Codable & Sendable>: CacheCodec {
    /// 8.
    public let id: UInt8 = pythonCodecID

    private let rule: PythonValueRule

    /// Creates a codec.
    ///
    /// - Parameter rule: What the values look like.
    public init(_ rule: PythonValueRule) { self.rule = rule }

    /// Encodes a value as the partner does, without compression and frame.
    ///
    /// - Parameter value: The value.
    /// - Returns: The bytes.
    /// - Throws: `EncodingError`, also for a value that the format would change.
    public func encode(_ value: Value) throws -> [UInt8] {
        let (bytes, hidesNil) = try self.withNilProperties { try self.convert(value) }
        if hidesNil { try self.verify(bytes, isEncodingOf: value) }
        return bytes
    }

    /// Encodes a value, and tells whether an optional in it has a value that looks like `nil`.
    private func convert(_ value: Value) throws -> (bytes: [UInt8], hidesNil: Bool) {
        switch self.rule.format {
        case .pickle(let version):
            let (python, hidesNil) = try PickleEncoder().convert(value, for: .partner)
            if let text = self.integers?.encode(python) { return (text, hidesNil) }
            if case .bytes(let bytes) = python, !self.rule.bytesMark.isEmpty {
                return (self.rule.bytesMark.utf8 + bytes, hidesNil)
            }
            return (
                try self.rule.pickleMark.utf8 + self.rule.decoder.readablePickle(of: python, version: version), hidesNil
            )
        case .json:
            let (python, hidesNil) = try PickleEncoder().convert(value, for: .json)
            return (try PythonJSON.write(python), hidesNil)
        case .messagePack:
            if let text = Self.integer(value).flatMap({ self.integers?.encode($0) }) { return (text, false) }
            var encoder = MessagePackEncoder()
            encoder.isForPython = true
            let (bytes, hidesNil) = try encoder.convert(value)
            // A type of its own can be encoded as an integer too, such as an enumeration.
            guard let integers = self.integers, bytes.count <= Self.longestInteger,
                let integer = Self.integer(in: bytes)
            else { return (bytes, hidesNil) }
            return (integers.encode(integer) ?? bytes, hidesNil)
        }
    }

    /// Decodes a value of the partner or of this library.
    ///
    /// - Parameter bytes: The bytes, without compression and frame.
    /// - Returns: The value.
    /// - Throws: `DecodingError`.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value {
        let decoder = self.rule.decoder.fitted(toSize: bytes.count)
        if let integer = self.integers?.integer(in: bytes) { return try decoder.decode(Value.self, from: integer) }
        switch self.rule.format {
        case .json: return try decoder.decode(Value.self, fromJSON: PythonJSON.read(Array(bytes)))
        case .messagePack:
            var decoder = MessagePackDecoder()
            decoder.isForPython = true
            return try decoder.decode(Value.self, from: bytes)
        case .pickle: break
        }
        let (pickleMark, bytesMark) = (self.rule.pickleMark.utf8, self.rule.bytesMark.utf8)
        if !bytesMark.isEmpty, bytes.starts(with: bytesMark) {
            return try decoder.decode(Value.self, from: .bytes(Array(bytes.dropFirst(bytesMark.count))))
        }
        guard bytes.starts(with: pickleMark) else { return try decoder.decode(Value.self, from: .bytes(Array(bytes))) }
        return try decoder.decode(Value.self, from: bytes.dropFirst(pickleMark.count))
    }

    // MARK: - Integers

    /// How integers are stored as decimal text, which JSON does by itself.
    private var integers: PythonIntegerText? { self.rule.format == .json ? nil : self.rule.integers }

    /// The length of the longest integer in MessagePack.
    private static var longestInteger: Int { 9 }

    /// The value if it is an integer.
    private static func integer(_ value: Value) -> PythonValue? {
        if let value = value as? PythonValue { return value }
        return (value as? any BinaryInteger).map { PythonValue($0) }
    }

    /// The integer that bytes in MessagePack stand for; `nil` for other values.
    private static func integer(in bytes: [UInt8]) -> PythonValue? {
        switch try? MessagePackDecoder().decode(MessagePackValue.self, from: bytes) {
        case .integer(let value)?: PythonValue(value)
        case .unsigned(let value)?: PythonValue(value)
        default: nil
        }
    }
}

/// The id of ``PythonCacheCodec`` in envelopes.
let pythonCodecID: UInt8 = 8

extension PythonCacheCodec: InteropCodec {}
