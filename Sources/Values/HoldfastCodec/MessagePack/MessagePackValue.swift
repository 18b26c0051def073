// SPDX-License-Identifier: Apache-2.0

/// A MessagePack value of any type, for programs that do not know what they read.
///
/// ```swift
/// print(try MessagePackDecoder().decode(MessagePackValue.self, from: bytes))
/// ```
public enum MessagePackValue: Sendable, Hashable {
    /// An entry of a map.
    public struct Entry: Sendable, Hashable {
        /// The key, mostly text.
        public let key: MessagePackValue
        /// The value.
        public let value: MessagePackValue

        /// Creates an entry.
        ///
        /// - Parameters:
        ///   - key: The key.
        ///   - value: The value.
        public init(key: MessagePackValue, value: MessagePackValue) {
            self.key = key
            self.value = value
        }
    }

    /// No value.
    case null
    /// True or false.
    case bool(Bool)
    /// An integer, except those above `Int64.max`.
    case integer(Int64)
    /// An integer above `Int64.max`.
    case unsigned(UInt64)
    /// A floating-point number.
    case double(Double)
    /// A string.
    case text(String)
    /// Binary data, or a string that is not valid UTF-8.
    case binary([UInt8])
    /// A time, in seconds since 1970 and nanoseconds.
    case timestamp(seconds: Int64, nanoseconds: UInt32)
    /// Data with a type that an application has defined.
    case ext(type: Int8, data: [UInt8])
    /// An array.
    case array([MessagePackValue])
    /// The entries of a map, in their order; keys may occur twice.
    case map([Entry])
}

extension MessagePackValue: Decodable {
    /// Reads a value from a decoder.
    ///
    /// - Parameter decoder: The decoder of a ``MessagePackDecoder``.
    /// - Throws: `DecodingError` if the decoder is one of another format.
    public init(from decoder: any Decoder) throws {
        guard let decoder = decoder as? MessagePackValueDecoder else {
            let reason = "Values of unknown type can be read from MessagePack only."
            throw DecodingError.dataCorrupted(
                DecodingError.Context(codingPath: decoder.codingPath, debugDescription: reason)
            )
        }
        self = decoder.document.value(at: decoder.position)
    }
}

extension MessagePackDocument {
    /// Reads a value as what it is.
    func value(at position: Position) -> MessagePackValue {
        let header = self.header(at: position)
        switch header.kind {
        case .null: return .null
        case .truth: return .bool((try? self.truth(at: position)) ?? false)
        case .integer:
            if let integer = self.integer(at: position, as: Int64.self) { return .integer(integer) }
            return .unsigned(self.integer(at: position, as: UInt64.self) ?? 0)
        case .float: return .double((try? self.double(at: position)) ?? 0)
        case .text:
            let content = self.content(of: header, at: position)
            return self.validText(content).map { .text($0) } ?? .binary(Array(content))
        case .binary: return .binary(Array(self.content(of: header, at: position)))
        case .ext:
            if let timestamp = self.timestamp(at: position, header: header) {
                return .timestamp(seconds: timestamp.seconds, nanoseconds: timestamp.nanoseconds)
            }
            let content = self.content(of: header, at: position)
            return .ext(
                type: Int8(bitPattern: self.bytes[Int(position.offset) + header.size - 1]),
                data: Array(content)
            )
        case .array:
            var cursor = self.content(of: position)
            return .array(
                (0..<header.count).map { _ in
                    defer { cursor = self.end(of: cursor) }
                    return self.value(at: cursor)
                }
            )
        case .map:
            var cursor = self.content(of: position)
            return .map(
                (0..<header.count).map { _ in
                    let (key, value) = (cursor, self.end(of: cursor))
                    cursor = self.end(of: value)
                    return MessagePackValue.Entry(key: self.value(at: key), value: self.value(at: value))
                }
            )
        }
    }
}
