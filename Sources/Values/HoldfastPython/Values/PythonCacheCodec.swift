// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
import HoldfastMessagePack
import HoldfastPickle

/// A codec for the values that a cache shares with Python programs by a ``PythonCacheTier``.
///
/// ``PythonPartner/codec()`` creates it. ``PickleEncoder`` lists which types of Swift and Python belong together.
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
