// SPDX-License-Identifier: Apache-2.0

/// Encodes values as MessagePack.
///
/// Structures and dictionaries are maps, whose entries are left out for `nil` as in JSON. Integers have their shortest
/// form, strings are `str`, `Data` and `[UInt8]` are `bin`. `URL`, `UUID` and `Decimal` are strings, and so are 128-bit
/// integers that do not fit into 64 bits.
///
/// ```swift
/// let bytes = try MessagePackEncoder().encode(user)
/// let user = try MessagePackDecoder().decode(User.self, from: bytes)
/// ```
public struct MessagePackEncoder: Sendable {
    /// How dates are written.
    public enum DateEncoding: Sendable, Hashable {
        /// As MessagePack's timestamp extension, with nanoseconds.
        case timestamp
        /// As a floating-point number of seconds since 1970, which is rounded to a quarter of a microsecond.
        case secondsSince1970
        /// As a string such as `2026-12-21T07:00:00Z`, with up to nine digits of the second.
        case iso8601
    }

    /// How dates are written; ``DateEncoding/timestamp`` by default.
    public var dateEncoding = DateEncoding.timestamp

    /// Whether the entries of maps are sorted by their keys, so that equal values have equal bytes.
    ///
    /// Integer keys come first, then strings in the order of their UTF-8. The elements of a `Set` have no order, and are
    /// not sorted.
    public var sortsKeys = false

    /// Whether keys with an `intValue` are written as integers.
    ///
    /// This makes documents smaller. Readers in Python need `strict_map_key=False`.
    public var usesIntegerKeys = false

    /// Whether a `Double` has 4 bytes instead of 8 where that loses nothing.
    public var shortensFloats = false

    /// How many values may be nested in each other.
    ///
    /// Values that refer to themselves reach this limit instead of the end of the stack.
    public var maximumDepth = 128

    /// What the `encode(to:)` of values finds in its encoder.
    public var userInfo: [CodingUserInfoKey: any Sendable] = [:]

    /// Whether `nil` properties are written, and all dictionaries are maps with strings as keys.
    package var isForPython = false

    /// Creates an encoder.
    public init() {}

    /// Encodes a value.
    ///
    /// - Parameter value: The value.
    /// - Returns: One MessagePack value.
    /// - Throws: `EncodingError`, or what the value itself throws.
    public func encode(_ value: some Encodable) throws -> [UInt8] { try self.convert(value).bytes }

    /// Encodes a value, and tells whether an optional in it has a value that looks like `nil`.
    package func convert(_ value: some Encodable) throws -> (bytes: [UInt8], hidesNil: Bool) {
        let output = MessagePackOutput(options: self)
        defer { output.abandon() }
        try output.write(value)
        guard output.bytes.count <= Int(UInt32.max) else {
            throw output.refusal(of: value, "The value needs more than 4 GiB.")
        }
        return (output.bytes.array, output.hidesNil)
    }
}
