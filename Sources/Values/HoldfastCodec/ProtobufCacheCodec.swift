// SPDX-License-Identifier: Apache-2.0

#if Protobuf
public import HoldfastTiers
public import SwiftProtobuf

/// A codec that stores messages of Protocol Buffers.
///
/// The name of the message is stored with each value, because the bytes of one message can often be decoded as another
/// one. A value of another message is a miss.
public struct ProtobufCacheCodec<Value: Message & Sendable>: CacheCodec {
    /// 4.
    public let id: UInt8 = 4

    /// Creates a codec.
    public init() {}

    /// Encodes a message: the length of its name as one byte, the name, and the message.
    ///
    /// - Parameter value: The message.
    /// - Returns: The bytes.
    /// - Throws: `BinaryEncodingError`, or `EncodingError` if the name has more than 255 bytes.
    ///   `BinaryDecodingError` if the message is nested too deeply to be read.
    public func encode(_ value: Value) throws -> [UInt8] {
        let name = Array(Value.protoMessageName.utf8)
        guard let length = UInt8(exactly: name.count) else {
            let reason = "the name of the message has more than 255 bytes"
            throw EncodingError.invalidValue(value, EncodingError.Context(codingPath: [], debugDescription: reason))
        }
        let bytes: [UInt8] = try value.serializedBytes()
        let result = [length] + name + bytes
        // SwiftProtobuf limits the depth only when it reads.
        if Self.mayBeNested(bytes[...], deeperThan: BinaryDecodingOptions().messageDepthLimit - 2) {
            _ = try self.decode(result[...])
        }
        return result
    }

    /// Whether bytes have more levels than a limit if each field with a length is taken for a message.
    private static func mayBeNested(_ message: ArraySlice<UInt8>, deeperThan limit: Int) -> Bool {
        var rest = message
        func number() -> UInt64 {
            var (number, shift): (UInt64, UInt64) = (0, 0)
            while let byte = rest.popFirst() {
                number |= UInt64(byte & 0x7F) << shift
                shift += 7
                if byte < 0x80 { break }
            }
            return number
        }
        var limit = limit
        // Each level has two bytes at least.
        while rest.count >= 2 * limit {
            if limit <= 0 { return true }
            switch number() & 7 {
            case 0: _ = number()
            case 1: rest = rest.dropFirst(8)
            case 2:
                guard let length = Int(exactly: number()), length <= rest.count else { return false }
                if Self.mayBeNested(rest.prefix(length), deeperThan: limit - 1) { return true }
                rest = rest.dropFirst(length)
            case 3: limit -= 1
            case 4: limit += 1
            case 5: rest = rest.dropFirst(4)
            default: return false
            }
        }
        return false
    }

    /// Decodes a message.
    ///
    /// - Parameter bytes: What ``encode(_:)`` returned.
    /// - Returns: The message. It keeps fields that this program does not know.
    /// - Throws: `BinaryDecodingError`, or `DecodingError` if it is another message.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value {
        let name = bytes.dropFirst().prefix(Int(bytes.first ?? 0))
        guard name.elementsEqual(Value.protoMessageName.utf8) else {
            let reason = "the value is a \(String(decoding: name, as: UTF8.self)), and not a \(Value.protoMessageName)"
            throw DecodingError.dataCorrupted(DecodingError.Context(codingPath: [], debugDescription: reason))
        }
        return try Value(serializedBytes: Array(bytes.dropFirst(1 + name.count)))
    }
}
#endif
