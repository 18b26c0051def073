// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem
public import HoldfastTiers

/// A codec that stores values as binary property lists.
public struct PropertyListCacheCodec<Value: Codable & Sendable>: CacheCodec {
    /// 6.
    public let id: UInt8 = 6

    /// Creates a codec.
    public init() {}

    /// Encodes a value.
    ///
    /// - Parameter value: The value; at the top it must be an object or a list.
    /// - Returns: The property list.
    /// - Throws: `EncodingError`.
    public func encode(_ value: Value) throws -> [UInt8] {
        let encoder = PropertyListEncoder()
        encoder.outputFormat = .binary
        encoder.userInfo = CodingUserInfoKey.exactValues
        let bytes = Array(try encoder.encode(value))
        if try Self.mayChange(EncodedValue(value)) { try self.verify(bytes, isEncodingOf: value) }
        return bytes
    }

    /// Whether a value has something that a property list may change.
    ///
    /// The string `$null` stands for `nil`, and values that are equal in Swift are stored once: both zeros, and the normal
    /// forms of a string.
    package static func mayChange(_ value: EncodedValue) -> Bool {
        var strings: Set<String> = []
        func mayChange(_ text: String) -> Bool {
            if text.utf8.allSatisfy({ $0 < 0x80 }) { return text == "$null" }
            // These are a byte order mark, or equal to a character of ASCII.
            return text.unicodeScalars.contains { [0xFEFF, 0xFFFE, 0x212A, 0x37E, 0x1FEF].contains($0.value) }
                || !strings.insert(text).memberAfterInsert.utf8.elementsEqual(text.utf8)
        }
        return value.contains { node in
            switch node.leaf {
            case nil: node.hidesNil || node.keys.contains(where: mayChange)
            case let text as String: mayChange(text)
            case let number as Double: number.bitPattern == (-0.0).bitPattern
            case let number as Float: number.bitPattern == Float(-0.0).bitPattern
            default: false
            }
        }
    }

    /// Decodes a value.
    ///
    /// - Parameter bytes: The property list, binary or XML.
    /// - Returns: The value.
    /// - Throws: `DecodingError`.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value {
        try PropertyListDecoder().decode(Value.self, from: Data(bytes))
    }
}
