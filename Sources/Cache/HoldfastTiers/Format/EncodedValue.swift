// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// What a value encodes, without a format.
///
/// Codecs use it to find what their format may change, and to compare a value with what they read back.
package final class EncodedValue {
    /// The kinds of values.
    package enum Kind { case map, list, null, leaf }

    package private(set) var kind = Kind.map
    /// The string, number, date or the like.
    package private(set) var leaf: (any Encodable)?
    /// The keys of a map.
    package private(set) var keys: [String] = []
    /// The elements of a list, or the values of a map.
    package private(set) var elements: [EncodedValue] = []
    /// How many optionals have a value that is encoded as null, which formats cannot tell from `nil`.
    private var presentOptionals = 0

    /// JSON allows no more.
    private static let maximumDepth = 512
    private static let leaves = Set(
        ([
            String.self, Bool.self, Double.self, Float.self, Int.self, Int8.self, Int16.self, Int32.self, Int64.self,
            Int128.self, UInt.self, UInt8.self, UInt16.self, UInt32.self, UInt64.self, UInt128.self, Date.self,
            Data.self, Decimal.self, URL.self, UUID.self,
        ] as [Any.Type]).map(ObjectIdentifier.init)
    )

    private init() {}

    /// Encodes a value.
    ///
    /// - Throws: What the value throws, or `EncodingError` if it is nested too deeply.
    package init(_ value: some Encodable, userInfo: [CodingUserInfoKey: any Sendable] = [:]) throws {
        try Container(node: self, depth: 0, userInfo: userInfo).encode(value)
    }

    /// Whether this is the value of an optional that looks like `nil`.
    package var hidesNil: Bool { self.presentOptionals > 0 }

    /// Whether this value or one inside it meets a condition.
    package func contains(where condition: (EncodedValue) -> Bool) -> Bool {
        condition(self) || self.elements.contains { $0.contains(where: condition) }
    }

    /// A hash that depends on each bit of the value, but not on the order of elements, which sets do not keep.
    fileprivate var digest: Int {
        var hasher = Hasher()
        hasher.combine(self.kind)
        hasher.combine(self.presentOptionals)
        switch self.leaf {
        case let date as Date: hasher.combine(date.timeIntervalSinceReferenceDate)
        case let data as Data: hasher.combine(Array(data))
        case let other?: hasher.combine(Array("\(other)".utf8))
        case nil: break
        }
        var sum = 0
        for (index, element) in self.elements.enumerated() {
            var pair = Hasher()
            if index < self.keys.count { pair.combine(Array(self.keys[index].utf8)) }
            pair.combine(element.digest)
            sum &+= pair.finalize()
        }
        hasher.combine(sum)
        return hasher.finalize()
    }

    private struct Container: Encoder, SingleValueEncodingContainer {
        let node: EncodedValue
        let depth: Int
        let userInfo: [CodingUserInfoKey: Any]

        var codingPath: [any CodingKey] { [] }

        /// Adds an element to a list or map.
        func add(key: String? = nil) -> Self {
            let inner = EncodedValue()
            if let key { self.node.keys.append(key) }
            self.node.elements.append(inner)
            return Self(node: inner, depth: self.depth + 1, userInfo: self.userInfo)
        }

        func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
            KeyedEncodingContainer(Keyed(outer: self))
        }

        func unkeyedContainer() -> any UnkeyedEncodingContainer {
            self.node.kind = .list
            return Unkeyed(outer: self)
        }

        func singleValueContainer() -> any SingleValueEncodingContainer { self }

        func encodeNil() { self.node.kind = .null }
        func encode(_ value: Int128) { (self.node.kind, self.node.leaf) = (.leaf, value) }
        func encode(_ value: UInt128) { (self.node.kind, self.node.leaf) = (.leaf, value) }

        func encode<Value: Encodable>(_ value: Value) throws {
            if EncodedValue.leaves.contains(ObjectIdentifier(Value.self)) {
                (self.node.kind, self.node.leaf) = (.leaf, value)
                return
            }
            guard self.depth < EncodedValue.maximumDepth else {
                throw EncodingError.refusing(Value.self, because: "it is nested too deeply")
            }
            try value.encode(to: self)
            if self.node.kind == .null, isPresentOptional(value) { self.node.presentOptionals += 1 }
        }
    }

    private struct Keyed<Key: CodingKey>: KeyedEncodingContainerProtocol {
        let outer: Container

        var codingPath: [any CodingKey] { [] }

        private func add(_ key: Key) -> Container { self.outer.add(key: key.stringValue) }

        func encodeNil(forKey key: Key) { self.add(key).encodeNil() }
        func encode(_ value: some Encodable, forKey key: Key) throws { try self.add(key).encode(value) }
        func encode(_ value: Int128, forKey key: Key) { self.add(key).encode(value) }
        func encode(_ value: UInt128, forKey key: Key) { self.add(key).encode(value) }

        func encodeIfPresent<Value: Encodable>(_ value: Value?, forKey key: Key) throws {
            if value != nil { try self.add(key).encode(value) }
        }

        func nestedContainer<Inner: CodingKey>(keyedBy type: Inner.Type, forKey key: Key)
            -> KeyedEncodingContainer<Inner>
        {
            self.add(key).container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            self.add(key).unkeyedContainer()
        }
        func superEncoder() -> any Encoder { self.outer.add(key: "super") }
        func superEncoder(forKey key: Key) -> any Encoder { self.add(key) }
    }

    private struct Unkeyed: UnkeyedEncodingContainer {
        let outer: Container

        var codingPath: [any CodingKey] { [] }
        var count: Int { self.outer.node.elements.count }

        func encodeNil() { self.outer.add().encodeNil() }
        func encode(_ value: some Encodable) throws { try self.outer.add().encode(value) }
        func encode(_ value: Int128) { self.outer.add().encode(value) }
        func encode(_ value: UInt128) { self.outer.add().encode(value) }

        func nestedContainer<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
            self.outer.add().container(keyedBy: type)
        }

        func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self.outer.add().unkeyedContainer() }
        func superEncoder() -> any Encoder { self.outer.add() }
    }
}

extension CacheCodec where Value: Encodable {
    /// Reads back a value that the format may have changed.
    ///
    /// - Throws: `EncodingError` if the bytes cannot be read, or are another value.
    package func verify(_ bytes: [UInt8], isEncodingOf value: Value) throws {
        guard let copy = try? self.decode(bytes[...]), try EncodedValue(copy).digest == EncodedValue(value).digest
        else {
            throw EncodingError.refusing(Value.self, because: "the format would not read it back unchanged")
        }
    }
}

extension EncodingError {
    /// The error for a value that a format cannot hold.
    package static func refusing(_ type: Any.Type, because reason: String) -> Self {
        .invalidValue(type, Context(codingPath: [], debugDescription: "a \(type) cannot be stored: \(reason)"))
    }
}

extension CodingUserInfoKey {
    /// The `userInfo` with which a codec tells a type that has an approximate encoding to throw instead.
    package static let exactValues: [CodingUserInfoKey: any Sendable] =
        Self(rawValue: "holdfast.exactValues").map { [$0: true] } ?? [:]
}
