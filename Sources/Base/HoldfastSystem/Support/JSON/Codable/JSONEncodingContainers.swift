// SPDX-License-Identifier: Apache-2.0

/// What a value encodes itself to.
struct JSONValueEncoder: Encoder, SingleValueEncodingContainer {
    let encoding: JSONEncoding
    let node: Int

    var codingPath: [any CodingKey] { self.encoding.path(to: self.node) }
    var userInfo: [CodingUserInfoKey: Any] { self.encoding.userInfo }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        self.encoding.open(self.node, as: .object)
        return KeyedEncodingContainer(JSONKeyedEncoder(object: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        self.encoding.open(self.node, as: .array)
        return JSONUnkeyedEncoder(array: self)
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { self }

    func encodeNil() { self.encoding.setNull(self.node) }
    func encode(_ value: String) { self.encoding.set(self.node, to: value) }
    func encode(_ value: Double) throws { try self.encoding.set(self.node, to: value) }
    func encode(_ value: Float) throws { try self.encoding.set(self.node, to: value) }
    func encode(_ value: Bool) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: Int) { self.encoding.set(self.node, to: value) }
    func encode(_ value: Int8) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: Int16) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: Int32) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: Int64) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: Int128) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: UInt) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: UInt8) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: UInt16) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: UInt32) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: UInt64) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: UInt128) { self.encoding.set(self.node, toLiteral: value.description) }
    func encode(_ value: some Encodable) throws { try self.encoding.encodeOrUndo(value, as: self.node) }

    /// Adds a child to this container, unless its encoding throws.
    @inline(__always)
    @discardableResult
    fileprivate func add(named name: String? = nil, _ encode: (Self) throws -> Void) rethrows -> Self {
        let child = try self.encoding.add(to: self.node, named: name) {
            try encode(Self(encoding: self.encoding, node: $0))
        }
        return Self(encoding: self.encoding, node: child)
    }

    /// Adds a child that is encoded later.
    fileprivate func addEmpty(named name: String? = nil) -> Self { self.add(named: name) { _ in } }
}

private struct JSONKeyedEncoder<Key: CodingKey>: KeyedEncodingContainerProtocol {
    let object: JSONValueEncoder

    var codingPath: [any CodingKey] { self.object.codingPath }

    func encodeNil(forKey key: Key) { self.object.add(named: key.stringValue) { $0.encodeNil() } }

    // The generic function serves all other types. The standard library would refuse those of 128 bits.
    func encode(_ value: Bool, forKey key: Key) { self.object.add(named: key.stringValue) { $0.encode(value) } }
    func encode(_ value: Int128, forKey key: Key) { self.object.add(named: key.stringValue) { $0.encode(value) } }
    func encode(_ value: UInt128, forKey key: Key) { self.object.add(named: key.stringValue) { $0.encode(value) } }

    func encode(_ value: some Encodable, forKey key: Key) throws {
        try self.object.add(named: key.stringValue) { try $0.encode(value) }
    }

    func nestedContainer<Inner: CodingKey>(keyedBy type: Inner.Type, forKey key: Key) -> KeyedEncodingContainer<Inner> {
        self.member(key, kind: .object).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
        self.member(key, kind: .array).unkeyedContainer()
    }

    func superEncoder() -> any Encoder { self.object.addEmpty(named: AnyCodingKey.superclass.stringValue) }
    func superEncoder(forKey key: Key) -> any Encoder { self.object.addEmpty(named: key.stringValue) }

    private func member(_ key: Key, kind: JSONNode.Kind) -> JSONValueEncoder {
        let encoding = self.object.encoding
        return JSONValueEncoder(
            encoding: encoding,
            node: encoding.member(of: self.object.node, named: key.stringValue, kind: kind)
        )
    }
}

private struct JSONUnkeyedEncoder: UnkeyedEncodingContainer {
    let array: JSONValueEncoder

    var codingPath: [any CodingKey] { self.array.codingPath }
    var count: Int { self.array.encoding.count(of: self.array.node) }

    func encodeNil() { self.array.add { $0.encodeNil() } }
    func encode(_ value: Int128) { self.array.add { $0.encode(value) } }
    func encode(_ value: UInt128) { self.array.add { $0.encode(value) } }
    func encode(_ value: some Encodable) throws { try self.array.add { try $0.encode(value) } }

    func nestedContainer<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        self.array.addEmpty().container(keyedBy: type)
    }

    func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self.array.addEmpty().unkeyedContainer() }
    func superEncoder() -> any Encoder { self.array.addEmpty() }
}
