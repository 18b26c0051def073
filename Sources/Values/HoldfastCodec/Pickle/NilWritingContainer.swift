// SPDX-License-Identifier: Apache-2.0

/// A keyed container that can write `nil` properties, which Python expects as `None` and `Codable` leaves out.
@usableFromInline package protocol NilWritingContainer: KeyedEncodingContainerProtocol {
    /// Encodes an optional property.
    mutating func encode<Value: Encodable>(optional value: Value?, forKey key: Key) throws
}

// The standard library has a default for each of these types, which a generic function does not replace.
extension NilWritingContainer {
    @inlinable package mutating func encodeIfPresent<Value: Encodable>(_ value: Value?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Bool?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: String?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Double?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Float?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Int?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Int8?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Int16?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Int32?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Int64?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: Int128?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: UInt?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: UInt8?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: UInt16?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: UInt32?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: UInt64?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
    @inlinable package mutating func encodeIfPresent(_ value: UInt128?, forKey key: Key) throws {
        try self.encode(optional: value, forKey: key)
    }
}
