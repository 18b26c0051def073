// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// The reply of a Redis server to one command (RESP2).
package enum RedisReply: Sendable, Hashable {
    /// No value.
    case null
    /// A number.
    case integer(Int64)
    /// A short text such as `OK`.
    case status(String)
    /// A value.
    case string([UInt8])
    /// An error reply, such as `NOSCRIPT No matching script`.
    case error(String)
    /// Several replies.
    case array([RedisReply])

    /// The number of an integer or a decimal text; otherwise `nil`.
    package var number: Int64? {
        switch self {
        case .integer(let value): value
        case .string(let bytes): Int64(String(decoding: bytes, as: UTF8.self))
        case .null, .status, .error, .array: nil
        }
    }

    /// The text of a string, status or integer; otherwise `nil`.
    package var text: String? {
        switch self {
        case .string(let bytes): String(decoding: bytes, as: UTF8.self)
        case .status(let text): text
        case .integer(let value): String(value)
        case .null, .error, .array: nil
        }
    }

    /// Returns the server's clock in µs from a reply to `TIME`.
    ///
    /// - Throws: ``LockError`` for an error reply, and for a reply that is not from Redis.
    package func clock() throws(LockError) -> UInt64 {
        if case .error(let line) = self { throw RedisErrorLine(line).error }
        guard let parts = self.elements, parts.count == 2, let seconds = parts[0].text.flatMap({ UInt64($0) }),
            let rest = parts[1].text.flatMap({ UInt64($0) }), seconds < 1 << 32
        else { throw LockError(.storeCorrupted, "the Redis server gave an unexpected reply to TIME") }
        // Envoy counts its second number from 1970 too.
        guard rest < 1_000_000 else { throw RedisProxy.hidesServer }
        return seconds * 1_000_000 + rest
    }

    /// The elements of an array; otherwise `nil`.
    package var elements: [RedisReply]? {
        if case .array(let elements) = self { elements } else { nil }
    }
}
