// SPDX-License-Identifier: Apache-2.0

#if YAML
import Foundation
public import HoldfastTiers
import Yams

/// A codec that stores values as YAML, for entries that people read and write.
///
/// Aliases are refused: a few of them can stand for a value that fills the memory. Words such as `no` and `on`
/// are written in quotes, because readers of YAML 1.1 take them for booleans.
public struct YAMLCacheCodec<Value: Codable & Sendable>: CacheCodec {
    /// 7.
    public let id: UInt8 = 7

    /// Creates a codec.
    public init() {}

    /// Encodes a value with sorted keys, so that equal values have equal bytes.
    ///
    /// - Parameter value: The value.
    /// - Returns: UTF-8.
    /// - Throws: `EncodingError`.
    public func encode(_ value: Value) throws -> [UInt8] {
        let encoded = try EncodedValue(value, userInfo: CodingUserInfoKey.exactValues)
        let bytes = Array(try Yams.serialize(node: Self.node(of: encoded), allowUnicode: true, sortKeys: true).utf8)
        if encoded.contains(where: Self.mayChange) { try self.verify(bytes, isEncodingOf: value) }
        return bytes
    }

    private static func node(of value: EncodedValue) throws -> Node {
        switch value.kind {
        case .null: return Node("null", Tag(.null))
        case .list: return Node(try value.elements.map(Self.node))
        case .map: return Node(try zip(value.keys, value.elements).map { (Node($0), try Self.node(of: $1)) })
        case .leaf: break
        }
        // Yams would round numbers to 15 digits.
        switch value.leaf {
        case let number as Double where number.isFinite: return Self.node(ofNumber: number.description)
        case let number as Float where number.isFinite: return Self.node(ofNumber: number.description)
        case let date as Date: if let text = date.exactISO8601 { return Node(text, Tag(.timestamp)) }
        // Without quotes, no bytes and the bytes whose Base64 is `null` are read as `nil`.
        case let data as Data where data.count < 4: return Node(data.base64EncodedString(), Tag(.binary), .singleQuoted)
        case let other as any YAMLEncodable: return other.box()
        default: break
        }
        throw EncodingError.refusing(Value.self, because: "YAML has no form for one of its numbers or dates")
    }

    /// A number with a point, without which YAML 1.1 reads a string.
    private static func node(ofNumber text: String) -> Node {
        Node(text.contains(".") ? text : text.replacingOccurrences(of: "e", with: ".0e"), Tag(.float))
    }

    /// Whether a value is one that Yams may not read as it was written.
    private static func mayChange(_ value: EncodedValue) -> Bool {
        switch value.leaf {
        case nil:
            value.hidesNil
                || value.keys.contains { key in
                    let isName = key.unicodeScalars.allSatisfy { $0.properties.isIDContinue || $0 == "-" }
                    return key.isEmpty || key.hasPrefix("-") || key.hasPrefix("yaml") || !isName
                }
        case let text as String: text.unicodeScalars.contains { $0 == "\0" || $0 == "\u{FEFF}" }
        case let number as Decimal: number.isNaN
        case is URL: true
        default: false
        }
    }

    /// Decodes a value.
    ///
    /// - Parameter bytes: UTF-8.
    /// - Returns: The value.
    /// - Throws: `DecodingError`, also for aliases.
    public func decode(_ bytes: ArraySlice<UInt8>) throws -> Value {
        let text = String(decoding: bytes, as: UTF8.self)
        guard let node = try Yams.compose(yaml: text) else {
            throw Self.failure("there is no document")
        }
        var seen: Set<Origin> = []
        guard !Self.hasAlias(node, after: &seen) else { throw Self.failure("anchors and aliases are not allowed") }
        // Yams 5.0 decodes only from text.
        return try YAMLDecoder().decode(Value.self, from: text)
    }

    private static func failure(_ reason: String) -> DecodingError {
        .dataCorrupted(DecodingError.Context(codingPath: [], debugDescription: reason))
    }

    /// Where a node stands in the text; a mapping begins where its first key does.
    private struct Origin: Hashable {
        let line: Int
        let column: Int
        let isMapping: Bool
    }

    /// Whether a node or one inside it is an alias.
    ///
    /// An alias is the node of its anchor again, so it has the origin of an earlier node. The search never enters one twice.
    private static func hasAlias(_ node: Node, after seen: inout Set<Origin>) -> Bool {
        // An empty value has no position of its own.
        guard let mark = node.mark, node.scalar?.string.isEmpty != true else { return false }
        let origin = Origin(line: mark.line, column: mark.column, isMapping: node.mapping != nil)
        guard seen.insert(origin).inserted else { return true }
        let children = node.mapping?.flatMap { [$0.key, $0.value] } ?? node.array()
        return children.contains { Self.hasAlias($0, after: &seen) }
    }
}
#endif
