// SPDX-License-Identifier: Apache-2.0

public import HoldfastTiers

/// A codec that stores values as MessagePack, which is smaller and faster than JSON.
///
/// ```swift
/// let products = try caches.sharedCache("products", keyedBy: Int.self, codec: MessagePackCacheCodec<Product>())
/// ```
public struct MessagePackCacheCodec<Value: Codable & Sendable>: CacheCodec {
    /// 3.
    public let id: UInt8 = 3
    /// How values are encoded; by default equal values have equal bytes.
    public var encoder = MessagePackEncoder()
    /// How values are decoded.
    public var decoder = MessagePackDecoder()

    /// Creates a codec.
    public init() { self.encoder.sortsKeys = true }

    /// Encodes a value.
    ///
    /// - Parameter value: The value.
    /// - Returns: The bytes.
    /// - Throws: `EncodingError`.
    public func encode(_ value: Value) throws -> [UInt8] {
        let (bytes, hidesNil) = try self.encoder.convert(value)
        if hidesNil || self.encoder.maximumDepth > self.decoder.maximumDepth {
            try self.verify(bytes, isEncodingOf: value)
        }
        return bytes
    }

    /// Decodes a value.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: The value.
    /// - Throws: `DecodingError`.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value { try self.decoder.decode(Value.self, from: bytes) }
}
