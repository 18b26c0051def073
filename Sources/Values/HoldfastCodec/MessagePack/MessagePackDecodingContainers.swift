// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// What a value decodes itself from.
struct MessagePackValueDecoder: Decoder {
    let document: MessagePackDocument
    let position: MessagePackDocument.Position

    var codingPath: [any CodingKey] { self.document.path(to: self.position.offset) }
    var userInfo: [CodingUserInfoKey: Any] { self.document.options.userInfo }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        KeyedDecodingContainer(
            MessagePackKeyedDecodingContainer(map: try MessagePackMap(in: self.document, at: self.position))
        )
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        try MessagePackUnkeyedDecodingContainer(in: self.document, at: self.position)
    }

    func singleValueContainer() -> any SingleValueDecodingContainer {
        MessagePackSingleValueDecodingContainer(document: self.document, position: self.position)
    }
}

struct MessagePackKeyedDecodingContainer<Key: CodingKey>: KeyedDecodingContainerProtocol {
    let map: MessagePackMap

    var codingPath: [any CodingKey] { self.map.document.path(to: self.map.position.offset) }
    var allKeys: [Key] {
        self.map.keys.compactMap { key in key.intValue.map { Key(intValue: $0) } ?? Key(stringValue: key.stringValue) }
    }

    func contains(_ key: Key) -> Bool { self.map.value(for: key) != nil }

    func decodeNil(forKey key: Key) throws -> Bool { self.map.document.isNil(at: try self.position(of: key)) }

    // These two functions serve all types but two, for which the standard library has functions that throw.
    func decode<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value {
        try self.map.document.read(type, at: self.position(of: key))
    }

    func decodeIfPresent<Value: Decodable>(_ type: Value.Type, forKey key: Key) throws -> Value? {
        guard let position = self.map.value(for: key), !self.map.document.isNil(at: position) else { return nil }
        return try self.map.document.read(type, at: position)
    }

    func decode(_ type: Int128.Type, forKey key: Key) throws -> Int128 {
        try self.map.document.read(type, at: self.position(of: key))
    }

    func decode(_ type: UInt128.Type, forKey key: Key) throws -> UInt128 {
        try self.map.document.read(type, at: self.position(of: key))
    }

    func nestedContainer<NestedKey: CodingKey>(
        keyedBy type: NestedKey.Type,
        forKey key: Key
    ) throws -> KeyedDecodingContainer<NestedKey> {
        try self.decoder(forKey: key).container(keyedBy: type)
    }

    func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
        try self.decoder(forKey: key).unkeyedContainer()
    }

    func superDecoder() throws -> any Decoder { try self.decoder(forKey: AnyCodingKey.superclass) }
    func superDecoder(forKey key: Key) throws -> any Decoder { try self.decoder(forKey: key) }

    private func decoder(forKey key: some CodingKey) throws -> MessagePackValueDecoder {
        MessagePackValueDecoder(document: self.map.document, position: try self.position(of: key))
    }

    @inline(__always)
    private func position(of key: some CodingKey) throws -> MessagePackDocument.Position {
        guard let position = self.map.value(for: key) else { throw self.missing(key) }
        return position
    }

    @inline(never)
    private func missing(_ key: any CodingKey) -> DecodingError {
        let reason = "The map has no key \"\(key.stringValue)\"."
        return .keyNotFound(key, DecodingError.Context(codingPath: self.codingPath, debugDescription: reason))
    }
}

struct MessagePackUnkeyedDecodingContainer: UnkeyedDecodingContainer {
    private let document: MessagePackDocument
    /// Where the next element starts.
    private var position: MessagePackDocument.Position
    /// The index of the array among the containers of the document.
    private let container: UInt32
    private var index: UInt32 = 0

    init(in document: MessagePackDocument, at position: MessagePackDocument.Position) throws {
        guard document.header(at: position).kind == .array else {
            throw document.mismatch([Any].self, expected: "an array", at: position)
        }
        self.document = document
        self.container = position.container
        self.position = document.content(of: position)
    }

    private var array: MessagePackDocument.Container { self.document.containers[Int(self.container)] }

    var codingPath: [any CodingKey] { self.document.path(to: self.array.start) }
    var count: Int? { Int(self.array.count) }
    var isAtEnd: Bool { self.index == self.array.count }
    var currentIndex: Int { Int(self.index) }

    mutating func decodeNil() throws -> Bool {
        guard self.document.isNil(at: try self.next(Any?.self)) else { return false }
        self.advance()
        return true
    }

    mutating func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        let value = try self.document.read(type, at: self.next(type))
        self.advance()
        return value
    }

    mutating func decodeIfPresent<Value: Decodable>(_ type: Value.Type) throws -> Value? {
        if try self.isAtEnd || self.decodeNil() { return nil }
        return try self.decode(type)
    }

    mutating func decode(_ type: Int128.Type) throws -> Int128 {
        let value = try self.document.read(type, at: self.next(type))
        self.advance()
        return value
    }

    mutating func decode(_ type: UInt128.Type) throws -> UInt128 {
        let value = try self.document.read(type, at: self.next(type))
        self.advance()
        return value
    }

    mutating func nestedContainer<NestedKey: CodingKey>(
        keyedBy type: NestedKey.Type
    ) throws -> KeyedDecodingContainer<NestedKey> {
        let container = try self.decoder().container(keyedBy: type)
        self.advance()
        return container
    }

    mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
        let container = try self.decoder().unkeyedContainer()
        self.advance()
        return container
    }

    mutating func superDecoder() throws -> any Decoder {
        let decoder = try self.decoder()
        self.advance()
        return decoder
    }

    private func decoder() throws -> MessagePackValueDecoder {
        MessagePackValueDecoder(document: self.document, position: try self.next((any Decoder).self))
    }

    @inline(__always)
    private func next(_ type: Any.Type) throws -> MessagePackDocument.Position {
        if self.isAtEnd { throw self.noElement(type) }
        return self.position
    }

    @inline(__always)
    private mutating func advance() {
        self.position = self.document.end(of: self.position)
        self.index += 1
    }

    @inline(never)
    private func noElement(_ type: Any.Type) -> DecodingError {
        let path = self.codingPath + [AnyCodingKey(index: self.currentIndex)]
        let reason = "The array has only \(self.array.count) elements."
        return .valueNotFound(type, DecodingError.Context(codingPath: path, debugDescription: reason))
    }
}

struct MessagePackSingleValueDecodingContainer: SingleValueDecodingContainer {
    let document: MessagePackDocument
    let position: MessagePackDocument.Position

    var codingPath: [any CodingKey] { self.document.path(to: self.position.offset) }

    func decodeNil() -> Bool { self.document.isNil(at: self.position) }
    func decode<Value: Decodable>(_ type: Value.Type) throws -> Value {
        try self.document.read(type, at: self.position)
    }
    func decode(_ type: Int128.Type) throws -> Int128 { try self.document.read(type, at: self.position) }
    func decode(_ type: UInt128.Type) throws -> UInt128 { try self.document.read(type, at: self.position) }
}
