// SPDX-License-Identifier: Apache-2.0

/// Decodes values from MessagePack.
///
/// Every encoding of a value is accepted, not only the shortest: integers of any width, whole floating-point numbers for
/// integers, and for dates timestamps, seconds since 1970 and ISO 8601. Keys may be strings or integers. Keys that the type
/// does not ask for are ignored, and a map with a key twice is an error.
public struct MessagePackDecoder: Sendable {
    /// Whether `str` is accepted for `Data` and `[UInt8]`, as programs wrote it before MessagePack had binary data.
    public var acceptsTextAsBytes = false

    /// How many arrays and maps may be nested in each other.
    public var maximumDepth = 128

    /// What the `init(from:)` of values finds in its decoder.
    public var userInfo: [CodingUserInfoKey: any Sendable] = [:]

    /// Whether all dictionaries can be maps with strings as keys.
    package var isForPython = false

    /// Creates a decoder.
    public init() {}

    /// Decodes a value.
    ///
    /// - Parameters:
    ///   - type: The type of the value.
    ///   - bytes: One MessagePack value, without anything behind it.
    /// - Returns: The value.
    /// - Throws: `DecodingError`, or what the value itself throws.
    public func decode<Value: Decodable>(_ type: Value.Type, from bytes: ArraySlice<UInt8>) throws -> Value {
        try MessagePackDocument.withDocument(bytes, options: self) { try $0.read(type, at: .start) }
    }

    /// Decodes a value.
    ///
    /// - Parameters:
    ///   - type: The type of the value.
    ///   - bytes: One MessagePack value, without anything behind it.
    /// - Returns: The value.
    /// - Throws: `DecodingError`, or what the value itself throws.
    public func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        try self.decode(type, from: bytes[...])
    }
}
