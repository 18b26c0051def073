// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Converts values to bytes for shared tiers, and back.
///
/// Bytes that cannot be read are a cache miss and not an error. So are those of a type with other properties, cases or
/// coding keys.
///
/// The included codecs refuse to write what they would read back as another value:
///
/// | value | refused by |
/// |---|---|
/// | a nested `nil`, such as `Int??.some(nil)` | all, unless the type decodes the difference itself |
/// | NaN and infinity | JSON |
/// | `Decimal.nan` | all but property lists |
/// | a `Date` with a fraction of a nanosecond (within 100 days of 2001-01-01) | MessagePack, YAML, JSON with ISO 8601 |
/// | a `Duration` with a fraction of a microsecond | pickle |
/// | more than 128 levels | MessagePack, pickle |
/// | more than 100 levels | Protocol Buffers |
/// | a `PythonValue` that would change, such as a tuple | all but pickle |
/// | the string `$null`; both zeros, or two normal forms of a string, in one value | property lists |
///
/// A relative `URL` comes back in its absolute form from JSON, MessagePack and pickles. Pickles round a `Date` to the
/// microsecond.
public protocol CacheCodec<Value>: Sendable {
    /// The type of values.
    associatedtype Value: Sendable

    /// The id of the codec in each entry: 1 to 255, unique and never reused.
    ///
    /// This library reserves 1 to 15.
    var id: UInt8 { get }

    /// Encodes a value.
    ///
    /// - Parameter value: The value.
    /// - Returns: The bytes.
    /// - Throws: When the value cannot be encoded, or would not be decoded as the same value. It is not shared then.
    func encode(_ value: Value) throws -> [UInt8]

    /// Decodes a value.
    ///
    /// Called only with bytes that a codec with this id has made, after their length and checksum were verified.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: The value.
    /// - Throws: When the bytes cannot be decoded.
    func decode(_ bytes: ArraySlice<UInt8>) throws -> Value
}

/// A codec whose bytes mean the same whatever properties the type of its values has, so that entries need no shape.
package protocol FixedFormatCodec {}

/// A codec whose entries belong to a program in another language too.
///
/// An entry that it cannot read may be a valid value of that program, which a value of another shape would break. Loads and
/// updates do not replace such an entry.
package protocol InteropCodec: FixedFormatCodec {}

/// A codec that stores values as JSON.
public struct JSONCacheCodec<Value: Codable & Sendable>: CacheCodec {
    /// How a `Date` is written.
    public enum Dates: Sendable, Hashable {
        /// As the number of seconds since 1 January 2001 in UTC, as Foundation does.
        case secondsSince2001
        /// As a string such as `2026-02-03T04:05:06.789Z`, with up to nine digits of the second.
        case iso8601
    }

    /// 1.
    public let id: UInt8 = 1

    private let dates: Dates

    /// Creates a codec that writes dates as seconds since 2001.
    public init() { self.init(dates: .secondsSince2001) }

    /// Creates a codec.
    ///
    /// - Parameter dates: How dates are written. With ``Dates/iso8601``, both forms are read.
    public init(dates: Dates) { self.dates = dates }

    /// Encodes a value as JSON with sorted keys, so that equal values have equal bytes.
    ///
    /// - Parameter value: The value.
    /// - Returns: UTF-8.
    /// - Throws: `EncodingError`.
    public func encode(_ value: Value) throws -> [UInt8] {
        let encoding =
            self.dates == .iso8601
            ? JSONEncoding(userInfo: CodingUserInfoKey.exactValues, writeDate: Self.encode(date:to:))
            : JSONEncoding(userInfo: CodingUserInfoKey.exactValues)
        let bytes = try encoding.bytes(of: value)
        // JSON has one null for all levels of an optional, and no `NaN`.
        if encoding.hasDoubtfulValue,
            try EncodedValue(value).contains(where: { $0.hidesNil || ($0.leaf as? Decimal)?.isNaN == true })
        {
            try self.verify(bytes, isEncodingOf: value)
        }
        return bytes
    }

    /// Decodes a value from JSON.
    ///
    /// - Parameter bytes: UTF-8.
    /// - Returns: The value.
    /// - Throws: `DecodingError`.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value {
        guard self.dates == .iso8601 else { return try JSONDecoding.decode(Value.self, from: bytes) }
        return try JSONDecoding.decode(Value.self, from: bytes, readDate: Self.date(from:))
    }

    private static func encode(date: Date, to encoder: any Encoder) throws {
        guard let text = date.exactISO8601 else {
            throw EncodingError.refusing(Date.self, because: "ISO 8601 has no such time")
        }
        try text.encode(to: encoder)
    }

    private static func date(from decoder: any Decoder) throws -> Date {
        try (try? String(from: decoder)).flatMap(Date.init(exactISO8601:)) ?? Date(from: decoder)
    }
}
