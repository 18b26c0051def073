// SPDX-License-Identifier: Apache-2.0

internal import HoldfastSystem

// Values that Python's `msgpack` package reads as they were meant.

extension MessagePackOutput {
    /// Writes a value that has another form for Python.
    ///
    /// - Returns: Whether it has one.
    func write<Value: Encodable>(forPython value: Value) throws -> Bool {
        if let uuid = sameValue(value, as: UUID.self) {
            self.bytes.write(text: uuid.uuidString.lowercased())
        } else if PickleKeyStyle.of(Value.self) == .pairs, let dictionary = value as? any StringKeyEncodable {
            try self.encode(nested: dictionary.withStringKeys())
        } else {
            return false
        }
        return true
    }

    /// Writes plain Python data, or throws if it would be read as another value.
    func write(python value: PythonValue, depth: Int = 0) throws {
        switch value {
        case .none: return self.writeNil()
        case .bool(let value): return try self.write(value)
        case .int(let value): return try self.write(value)
        case .float(let value): return try self.write(value)
        case .text(let value): return try self.write(value)
        case .bytes(let value): return try self.write(value)
        case .largeInt(let value): if let unsigned = value.unsigned { return try self.write(unsigned) }
        case .list(let elements):
            try self.begin(MessagePackFormat.fixedArray, count: elements.count, depth: depth)
            for element in elements { try self.write(python: element, depth: depth + 1) }
            return
        // By default, `msgpack.loads` refuses other keys.
        case .dictionary(let pairs) where pairs.allSatisfy({ $0.key.text != nil || $0.key.bytes != nil }):
            try self.begin(MessagePackFormat.fixedMap, count: pairs.count, depth: depth)
            for (key, value) in pairs {
                try self.write(python: key)
                try self.write(python: value, depth: depth + 1)
            }
            return
        default: break
        }
        throw self.refusal(of: value, "MessagePack has no such \(value.typeName).")
    }

    private func begin(_ format: UInt8, count: Int, depth: Int) throws {
        try self.checkDepth(of: PythonValue.self, adding: depth)
        let start = self.bytes.count
        self.bytes.write(byte: 0)
        self.bytes.finishHeader(at: start, fixed: format, count: count)
    }
}

extension MessagePackDocument {
    /// Reads a structure or collection that Python may have written.
    func read<Value: Decodable>(forPython type: Value.Type, at position: Position) throws -> Value {
        let (decoder, header) = (MessagePackValueDecoder(document: self, position: position), self.header(at: position))
        let style = PickleKeyStyle.of(type)
        if style == .pairs, header.kind == .map, let dictionary = type as? any StringKeyDecodable.Type,
            let value = try dictionary.init(stringKeysFrom: decoder) as? Value
        {
            return value
        }
        let value = try Value(from: decoder)
        if style != .names, style != .pairs, (value as? any Collection)?.count != header.count {
            throw self.damage(at: Int(position.offset), "Two keys or elements are equal in Swift")
        }
        return value
    }
}

extension PythonValue {
    /// Creates plain Python data.
    ///
    /// - Throws: `DecodingError` for an extension, such as a timestamp.
    init(messagePack value: MessagePackValue) throws {
        switch value {
        case .null: self = .none
        case .bool(let value): self = .bool(value)
        case .integer(let value): self.init(value)
        case .unsigned(let value): self.init(value)
        case .double(let value): self = .float(value)
        case .text(let value): self = .text(value)
        case .binary(let value): self = .bytes(value)
        case .array(let elements): self = .list(try elements.map(Self.init(messagePack:)))
        case .map(let entries):
            let pairs = try entries.map { (key: try Self(messagePack: $0.key), value: try Self(messagePack: $0.value)) }
            self = .dictionary(PythonDictionary(pairs))
        case .timestamp, .ext:
            throw DecodingError.dataCorrupted(.init(codingPath: [], debugDescription: "An extension is no plain data."))
        }
    }
}
