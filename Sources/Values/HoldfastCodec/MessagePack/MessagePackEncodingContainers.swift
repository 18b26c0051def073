// SPDX-License-Identifier: Apache-2.0

internal import HoldfastSystem
internal import HoldfastTiers

/// A value that is being encoded, and the output that it is written to.
struct MessagePackLevel {
    let output: MessagePackOutput
    let index: Int
    let id: Int

    /// Whether the value is the innermost one, which can be written to.
    @inline(__always)
    var isCurrent: Bool {
        self.output.levels.count == self.index + 1 && self.output.levels[self.index].id == self.id
    }

    var count: Int { self.isCurrent ? self.output.levels[self.index].count : 0 }

    /// The path to the value.
    var codingPath: [any CodingKey] { self.output.path(to: self.index) }

    /// Makes the value a container, which it may be already.
    ///
    /// - Parameter kind: An array or a map.
    /// - Returns: The level, or one that accepts nothing if the value is something else.
    func opened(as kind: MessagePackOutput.Level.Kind) -> MessagePackLevel {
        guard self.isCurrent else { return self }
        let current = self.output.levels[self.index].kind
        if current == kind { return self }
        guard current == .empty else {
            self.output.fail("The value has been encoded already, as another kind of value.")
            return self.closed
        }
        self.output.open(kind)
        return self
    }

    /// A level that accepts nothing.
    private var closed: MessagePackLevel { MessagePackLevel(output: self.output, index: self.index, id: 0) }

    @inline(__always)
    func add(_ value: some Encodable, key: some CodingKey) throws {
        guard self.isCurrent else { throw self.refusal(of: value) }
        try self.output.add {
            self.output.write(key: key)
            try self.output.write(value)
        }
    }

    @inline(__always)
    func add(_ value: some Encodable) throws {
        guard self.isCurrent else { throw self.refusal(of: value) }
        try self.output.add { try self.output.write(value) }
    }

    /// Writes nil as the next element.
    ///
    /// - Parameter writeKey: Writes the key of the element, if it has one.
    /// - Throws: `EncodingError` if the value is complete.
    func addNil(_ writeKey: () -> Void = {}) throws {
        guard self.isCurrent else { throw self.refusal(of: Any?.none as Any) }
        try self.output.add {
            writeKey()
            self.output.writeNil()
        }
    }

    /// Starts an element that is encoded through a container or encoder of its own.
    ///
    /// - Parameter writeKey: Writes the key of the element, if it has one.
    /// - Returns: The level of the element.
    func nested(_ writeKey: () -> Void = {}) -> MessagePackLevel {
        guard self.isCurrent else { return self.closed }
        return self.output.beginNested(writeKey) ?? self.closed
    }

    @inline(never)
    func refusal(of value: Any) -> EncodingError {
        if let failure = self.output.failure { return failure }
        let context = EncodingError.Context(
            codingPath: self.codingPath,
            debugDescription: "The value is complete, so that nothing can be added to it."
        )
        return .invalidValue(value, context)
    }
}

/// What a value encodes itself to.
struct MessagePackValueEncoder: Encoder {
    let level: MessagePackLevel

    var codingPath: [any CodingKey] { self.level.codingPath }
    var userInfo: [CodingUserInfoKey: Any] { self.level.output.options.userInfo }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        KeyedEncodingContainer(MessagePackKeyedEncodingContainer(level: self.level.opened(as: .map)))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        MessagePackUnkeyedEncodingContainer(level: self.level.opened(as: .array))
    }

    func singleValueContainer() -> any SingleValueEncodingContainer {
        MessagePackSingleValueEncodingContainer(level: self.level)
    }
}

struct MessagePackKeyedEncodingContainer<Key: CodingKey>: NilWritingContainer {
    let level: MessagePackLevel

    var codingPath: [any CodingKey] { self.level.codingPath }

    func encodeNil(forKey key: Key) throws { try self.level.addNil { self.level.output.write(key: key) } }

    @inline(__always)
    func encode<Value: Encodable>(optional value: Value?, forKey key: Key) throws {
        if let value {
            try self.level.add(value, key: key)
            self.level.output.notePresentValue()
        } else if self.level.output.options.isForPython, !(Value.self is any AnyOptional.Type), NilProperties.writeOne()
        {
            try self.encodeNil(forKey: key)
        }
    }

    // This function serves all types but two, for which the standard library has functions that throw.
    func encode<Value: Encodable>(_ value: Value, forKey key: Key) throws { try self.level.add(value, key: key) }
    func encode(_ value: Int128, forKey key: Key) throws { try self.level.add(value, key: key) }
    func encode(_ value: UInt128, forKey key: Key) throws { try self.level.add(value, key: key) }

    func nestedContainer<NestedKey: CodingKey>(
        keyedBy keyType: NestedKey.Type,
        forKey key: Key
    ) -> KeyedEncodingContainer<NestedKey> {
        KeyedEncodingContainer(
            MessagePackKeyedEncodingContainer<NestedKey>(
                level: self.level.nested { self.level.output.write(key: key) }.opened(as: .map)
            )
        )
    }

    func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
        MessagePackUnkeyedEncodingContainer(
            level: self.level.nested { self.level.output.write(key: key) }.opened(as: .array)
        )
    }

    func superEncoder() -> any Encoder {
        MessagePackValueEncoder(level: self.level.nested { self.level.output.write(key: AnyCodingKey.superclass) })
    }
    func superEncoder(forKey key: Key) -> any Encoder {
        MessagePackValueEncoder(level: self.level.nested { self.level.output.write(key: key) })
    }
}

struct MessagePackUnkeyedEncodingContainer: UnkeyedEncodingContainer {
    let level: MessagePackLevel

    var codingPath: [any CodingKey] { self.level.codingPath }
    var count: Int { self.level.count }

    func encodeNil() throws { try self.level.addNil() }
    func encode<Value: Encodable>(_ value: Value) throws { try self.level.add(value) }
    func encode(_ value: Int128) throws { try self.level.add(value) }
    func encode(_ value: UInt128) throws { try self.level.add(value) }

    func nestedContainer<NestedKey: CodingKey>(keyedBy keyType: NestedKey.Type) -> KeyedEncodingContainer<NestedKey> {
        KeyedEncodingContainer(
            MessagePackKeyedEncodingContainer<NestedKey>(level: self.level.nested().opened(as: .map))
        )
    }

    func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer {
        MessagePackUnkeyedEncodingContainer(level: self.level.nested().opened(as: .array))
    }

    func superEncoder() -> any Encoder { MessagePackValueEncoder(level: self.level.nested()) }
}

struct MessagePackSingleValueEncodingContainer: SingleValueEncodingContainer {
    let level: MessagePackLevel

    var codingPath: [any CodingKey] { self.level.codingPath }

    func encodeNil() throws { try self.write(Any?.none as Any) { self.level.output.writeNil() } }
    func encode<Value: Encodable>(_ value: Value) throws {
        try self.write(value) { try self.level.output.write(value) }
    }
    func encode(_ value: Int128) throws { try self.write(value) { try self.level.output.write(value) } }
    func encode(_ value: UInt128) throws { try self.write(value) { try self.level.output.write(value) } }

    @inline(__always)
    private func write(_ value: @autoclosure () -> Any, _ write: () throws -> Void) throws {
        let output = self.level.output
        guard self.level.isCurrent, output.levels[self.level.index].kind == .empty else {
            throw self.level.refusal(of: value())
        }
        output.setKind(.single)
        do {
            try output.add(write)
        } catch {
            output.setKind(.empty)
            throw error
        }
    }
}
