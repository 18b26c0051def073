// SPDX-License-Identifier: Apache-2.0

/// What a value decodes itself from.
struct JSONValueDecoder: Decoder, SingleValueDecodingContainer {
    let decoding: JSONDecoding
    let index: Int

    var codingPath: [any CodingKey] { self.decoding.path(to: self.index) }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        KeyedDecodingContainer(JSONKeyedDecoder(members: try JSONMembers(in: self.decoding, at: self.index)))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer { try JSONUnkeyedDecoder(self) }
    func singleValueContainer() -> any SingleValueDecodingContainer { self }

    func decodeNil() -> Bool { self.decoding.isNull(at: self.index) }
    func decode(_ type: Bool.Type) throws -> Bool { try self.decoding.bool(at: self.index) }
    func decode(_ type: String.Type) throws -> String { try self.decoding.string(at: self.index) }
    func decode(_ type: Double.Type) throws -> Double { try self.decoding.double(at: self.index) }
    func decode(_ type: Float.Type) throws -> Float { try self.decoding.float(type, at: self.index) }
    func decode(_ type: Int.Type) throws -> Int { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: Int8.Type) throws -> Int8 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: Int16.Type) throws -> Int16 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: Int32.Type) throws -> Int32 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: Int64.Type) throws -> Int64 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: Int128.Type) throws -> Int128 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: UInt.Type) throws -> UInt { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: UInt8.Type) throws -> UInt8 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: UInt16.Type) throws -> UInt16 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: UInt32.Type) throws -> UInt32 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: UInt64.Type) throws -> UInt64 { try self.decoding.integer(type, at: self.index) }
    func decode(_ type: UInt128.Type) throws -> UInt128 { try self.decoding.integer(type, at: self.index) }
    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try self.decoding.value(type, at: self.index) }
}

/// Finds the values of an object by their names.
private struct JSONMembers {
    /// Larger objects get an index, so that reading all members takes linear time.
    private static let mostWithoutIndex = 32

    let decoding: JSONDecoding
    let index: Int
    private let values: [String: Int]?

    init(in decoding: JSONDecoding, at index: Int) throws {
        let count = try decoding.entry(at: index, of: .object, for: [String: Any].self).count
        self.decoding = decoding
        self.index = index
        self.values = count <= Self.mostWithoutIndex ? nil : Self.values(in: decoding.view, at: index)
    }

    private static func values(in view: JSONView, at index: Int) -> [String: Int] {
        Dictionary(view.children(of: index).lazy.map { (view.string(at: $0), $0 + 1) }) { first, _ in first }
    }

    var names: [String] {
        var seen: Set<String> = []
        let names = self.decoding.view.children(of: self.index).map(self.decoding.view.string)
        return names.filter { seen.insert($0).inserted }
    }

    /// Returns the entry of the first value with a name.
    func value(named name: consuming String) -> Int? {
        if let values = self.values { return values[name] }
        let view = self.decoding.view
        return name.withUTF8 { name in
            var member = self.index + 1
            while member < view[self.index].next {
                if view[member].count == name.count, view.content(of: view[member]).elementsEqual(name) {
                    return member + 1
                }
                member = Int(view[member + 1].next)
            }
            // Outside of ASCII, equal strings can have other bytes.
            if name.allSatisfy(Unicode.ASCII.isASCII) { return nil }
            return Self.values(in: view, at: self.index)[String(decoding: name, as: UTF8.self)]
        }
    }

    @inline(__always)
    func decoder(for key: some CodingKey) throws -> JSONValueDecoder {
        guard let value = self.value(named: key.stringValue) else { throw self.absence(of: key) }
        return JSONValueDecoder(decoding: self.decoding, index: value)
    }

    /// Returns the decoder of a superclass, which is null if the object has none.
    func superDecoder(for key: some CodingKey) throws -> any Decoder {
        if let decoder = try? self.decoder(for: key) { return decoder }
        return try JSONDecoding.decode(Handle.self, from: ArraySlice("null".utf8)).decoder
    }

    private struct Handle: Decodable {
        let decoder: any Decoder

        init(from decoder: any Decoder) { self.decoder = decoder }
    }

    @inline(never)
    private func absence(of key: any CodingKey) -> DecodingError {
        let reason = "No value associated with key \"\(key.stringValue)\"."
        return .keyNotFound(key, .init(codingPath: self.decoding.path(to: self.index), debugDescription: reason))
    }
}

private struct JSONKeyedDecoder<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let members: JSONMembers

    var codingPath: [any CodingKey] { self.members.decoding.path(to: self.members.index) }
    var allKeys: [Key] { self.members.names.compactMap(Key.init(stringValue:)) }

    func contains(_ key: Key) -> Bool { self.members.value(named: key.stringValue) != nil }
    func decodeNil(forKey key: Key) throws -> Bool { try self.members.decoder(for: key).decodeNil() }

    // The generic function serves all other types. The standard library would refuse those of 128 bits.
    func decode(_ type: Bool.Type, forKey key: Key) throws -> Bool { try self.members.decoder(for: key).decode(type) }
    func decode(_ type: String.Type, forKey key: Key) throws -> String {
        try self.members.decoder(for: key).decode(type)
    }
    func decode(_ type: Double.Type, forKey key: Key) throws -> Double {
        try self.members.decoder(for: key).decode(type)
    }
    func decode(_ type: Int.Type, forKey key: Key) throws -> Int { try self.members.decoder(for: key).decode(type) }
    func decode(_ type: Int128.Type, forKey key: Key) throws -> Int128 {
        try self.members.decoder(for: key).decode(type)
    }
    func decode(_ type: UInt128.Type, forKey key: Key) throws -> UInt128 {
        try self.members.decoder(for: key).decode(type)
    }

    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try self.members.decoder(for: key).decode(type)
    }

    func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value? {
        let decoding = self.members.decoding
        guard let index = self.members.value(named: key.stringValue), !decoding.isNull(at: index) else { return nil }
        return try decoding.value(type, at: index)
    }

    func nestedContainer<Inner: CodingKey>(keyedBy type: Inner.Type, forKey key: Key) throws
        -> KeyedDecodingContainer<Inner>
    {
        try self.members.decoder(for: key).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try self.members.decoder(for: key).unkeyedContainer()
    }

    func superDecoder() throws -> any Decoder { try self.members.superDecoder(for: AnyCodingKey.superclass) }
    func superDecoder(forKey key: Key) throws -> any Decoder { try self.members.superDecoder(for: key) }
}

private struct JSONUnkeyedDecoder: UnkeyedDecodingContainer {
    private let decoding: JSONDecoding
    // Small enough for an existential without an allocation.
    private let array: UInt32
    private let length: UInt32
    private var next: UInt32
    private var position: UInt32 = 0

    init(_ value: JSONValueDecoder) throws {
        self.decoding = value.decoding
        self.length = try value.decoding.entry(at: value.index, of: .array, for: [Any].self).count
        self.array = UInt32(value.index)
        self.next = self.array + 1
    }

    var codingPath: [any CodingKey] { self.decoding.path(to: Int(self.array)) }
    var count: Int? { Int(self.length) }
    var isAtEnd: Bool { self.position == self.length }
    var currentIndex: Int { Int(self.position) }

    /// Reads the next element, and passes it unless that fails.
    @inline(__always)
    private mutating func take<Value>(_ read: (JSONValueDecoder) throws -> Value) throws -> Value {
        guard !self.isAtEnd else { throw self.end(expecting: Value.self) }
        let value = try read(JSONValueDecoder(decoding: self.decoding, index: Int(self.next)))
        self.next = self.decoding.view[Int(self.next)].next
        self.position += 1
        return value
    }

    @inline(never)
    private func end(expecting type: Any.Type) -> DecodingError {
        let path = self.codingPath + [AnyCodingKey(index: self.currentIndex)]
        return .valueNotFound(type, .init(codingPath: path, debugDescription: "The array has no further element."))
    }

    mutating func decodeNil() throws -> Bool {
        guard self.isAtEnd || self.decoding.isNull(at: Int(self.next)) else { return false }
        return try self.take { _ in true }
    }

    mutating func decode(_ type: Int128.Type) throws -> Int128 { try self.take { try $0.decode(type) } }
    mutating func decode(_ type: UInt128.Type) throws -> UInt128 { try self.take { try $0.decode(type) } }
    mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value { try self.take { try $0.decode(type) } }

    mutating func nestedContainer<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        try self.take { try $0.container(keyedBy: type) }
    }

    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
        try self.take { try $0.unkeyedContainer() }
    }

    mutating func superDecoder() throws -> any Decoder { try self.take { $0 } }
}
