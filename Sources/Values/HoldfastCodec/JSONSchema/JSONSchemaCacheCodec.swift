// SPDX-License-Identifier: Apache-2.0

public import HoldfastTiers

/// A JSON codec that checks values with a JSON Schema, for caches that other programs write to as well.
///
/// ```swift
/// let schema = try JSONSchema(contentsOf: "product.schema.json")
/// let products = try caches.sharedCache(
///     "products",
///     keyedBy: Int.self,
///     codec: JSONSchemaCacheCodec<Product>(schema)
/// )
/// ```
///
/// A stored value that does not match counts as a miss. The entries are those of `JSONCacheCodec`.
public struct JSONSchemaCacheCodec<Value: Codable & Sendable>: CacheCodec {
    /// 1.
    public var id: UInt8 { self.json.id }
    /// The schema.
    public let schema: JSONSchema
    private let json = JSONCacheCodec<Value>()

    /// Creates a codec.
    ///
    /// - Parameter schema: The schema.
    public init(_ schema: JSONSchema) { self.schema = schema }

    /// Encodes a value, and checks it.
    ///
    /// - Parameter value: The value.
    /// - Returns: The JSON.
    /// - Throws: `EncodingError`, or ``JSONValidationError`` if the value does not match the schema.
    public func encode(_ value: Value) throws -> [UInt8] {
        let bytes = try self.json.encode(value)
        try self.schema.validate(bytes[...])
        return bytes
    }

    /// Checks a value, and decodes it.
    ///
    /// - Parameter bytes: The JSON.
    /// - Returns: The value.
    /// - Throws: ``JSONValidationError`` if the value does not match the schema, or `DecodingError`.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value {
        try self.schema.validate(bytes)
        return try self.json.decode(bytes)
    }
}

extension JSONValidationError: FailedValueCheck {}
