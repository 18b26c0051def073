// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Decodes Swift values from pickles of plain data, without running any code.
///
/// The types are those of ``PickleEncoder``. Arrays can also be made of a `tuple` or `set`, floating-point numbers and
/// `Decimal` of an `int`, and `UUID` of a `str`. A number that the type would round is an error, and so are two keys
/// or elements of a set that are equal only in Swift.
public struct PickleDecoder: Sendable {
    /// What reads the pickles, with its limits and further Python types.
    public var reader: PickleReader

    /// The offset from UTC of a `datetime` without time zone that becomes a `Date`.
    ///
    /// Without an offset, decoding such a `Date` is an error.
    public var naiveOffset: PythonTimeDelta?

    /// What the types can read while they are decoded.
    public var userInfo: [CodingUserInfoKey: any Sendable] = [:]

    /// Creates a decoder.
    ///
    /// - Parameter reader: What reads the pickles, with its limits and further Python types.
    public init(reader: PickleReader = PickleReader()) {
        self.reader = reader
    }

    /// Decodes a value from a pickle.
    ///
    /// - Parameters:
    ///   - type: The type of the value.
    ///   - bytes: The whole pickle and nothing else.
    /// - Returns: The value.
    /// - Throws: `DecodingError`. If the pickle itself cannot be read, its underlying error is a ``PickleError``.
    public func decode<T: Decodable>(_ type: T.Type, from bytes: ArraySlice<UInt8>) throws -> T {
        let value: PythonValue
        do {
            value = try self.reader.read(bytes)
        } catch {
            throw DecodingError.dataCorrupted(
                .init(codingPath: [], debugDescription: error.message, underlyingError: error)
            )
        }
        return try self.decode(type, from: value)
    }

    /// Decodes a value from a pickle.
    ///
    /// - Parameters:
    ///   - type: The type of the value.
    ///   - bytes: The whole pickle and nothing else.
    /// - Returns: The value.
    /// - Throws: `DecodingError`. If the pickle itself cannot be read, its underlying error is a ``PickleError``.
    public func decode<T: Decodable>(_ type: T.Type, from bytes: [UInt8]) throws -> T {
        try self.decode(type, from: bytes[...])
    }

    /// Decodes a value from plain Python data.
    ///
    /// - Parameters:
    ///   - type: The type of the value.
    ///   - value: The data.
    /// - Returns: The value.
    /// - Throws: `DecodingError`.
    public func decode<T: Decodable>(_ type: T.Type, from value: PythonValue) throws -> T {
        try self.decode(type, from: value, isJSON: false)
    }

    /// Decodes a value from what ``PythonJSON`` has read, where strings stand for the types that JSON lacks.
    package func decode<T: Decodable>(_ type: T.Type, fromJSON value: PythonValue) throws -> T {
        try self.decode(type, from: value, isJSON: true)
    }

    private func decode<T: Decodable>(_ type: T.Type, from value: PythonValue, isJSON: Bool) throws -> T {
        let options = PickleDecodingOptions(naiveOffset: self.naiveOffset, userInfo: self.userInfo, isJSON: isJSON)
        return try PickleValueDecoder(value: value, path: .root, keyStyle: .names, options: options).decode(type)
    }
}

/// What all decoders of a value share.
private final class PickleDecodingOptions: Sendable {
    let naiveOffset: PythonTimeDelta?
    let userInfo: [CodingUserInfoKey: any Sendable]
    let isJSON: Bool

    init(naiveOffset: PythonTimeDelta?, userInfo: [CodingUserInfoKey: any Sendable], isJSON: Bool) {
        self.isJSON = isJSON
        self.naiveOffset = naiveOffset
        self.userInfo = userInfo
    }
}

private struct PickleValueDecoder: Decoder {
    let value: PythonValue
    let path: PickleCodingPath
    let keyStyle: PickleKeyStyle
    let options: PickleDecodingOptions

    var codingPath: [any CodingKey] { self.path.keys }
    var userInfo: [CodingUserInfoKey: Any] { self.options.userInfo }

    /// Decodes the value itself.
    func decode<T: Decodable>(_ type: T.Type) throws -> T {
        // The usual types need no search for their conversion.
        if type == String.self, let text = sameValue(try self.convert(String.self), as: type) { return text }
        if type == Int.self, let integer = sameValue(try self.convert(Int.self), as: type) { return integer }
        if type == Double.self, let number = sameValue(try self.convert(Double.self), as: type) { return number }
        guard let convertible = type as? any PythonConvertible.Type else { return try self.decode(container: type) }
        let value = self.options.isJSON ? convertible.pythonValue(ofJSON: self.value) : self.value
        if let result = convertible.init(python: self.withOffset(value, for: type)) as? T { return result }
        // JSON can have a `Duration` as `Codable` writes it.
        if self.options.isJSON, type == Duration.self, case .list = value { return try T(from: self) }
        throw self.mismatch(type, expected: "\(type)")
    }

    private func decode<T: Decodable>(container type: T.Type) throws -> T {
        var (style, value) = (PickleKeyStyle.of(type), self.value)
        if style == .integers, self.options.isJSON { style = .strings }
        if style == .pairs, case .dictionary(let pairs) = value {
            if self.options.isJSON, let dictionary = type as? any StringKeyDecodable.Type,
                let result = try dictionary.init(stringKeysFrom: self) as? T
            {
                return result
            }
            value = .list(pairs.flatMap { [$0.key, $0.value] })
        }
        let result = try T(from: Self(value: value, path: self.path, keyStyle: style, options: self.options))
        if style != .names, let count = style == .set ? value.elements?.count : self.value.dictionary?.count,
            (result as? any Collection)?.count != count
        {
            throw self.mismatch(type, expected: "keys or elements that differ in Swift")
        }
        return result
    }

    /// Decodes the value itself, if its type is known when the program is compiled.
    func convert<T: PythonConvertible>(_ type: T.Type) throws -> T {
        guard let result = T(python: self.options.isJSON ? T.pythonValue(ofJSON: self.value) : self.value) else {
            throw self.mismatch(type, expected: "\(type)")
        }
        return result
    }

    /// A value, or the same `datetime` with the offset that the options give it.
    private func withOffset(_ value: PythonValue, for type: Any.Type) -> PythonValue {
        guard case .datetime(let datetime) = value, datetime.time.offset == nil, type != PythonValue.self,
            let offset = self.options.naiveOffset
        else { return value }
        return .datetime(PythonDateTime(date: datetime.date, time: datetime.time.with(offset: offset)))
    }

    func mismatch(_ type: Any.Type, expected: String) -> DecodingError {
        let found = "\(self.value.typeName) \(self.value.description(maximumLength: 100))"
        let context = DecodingError.Context(
            codingPath: self.codingPath,
            debugDescription: self.value.isNone
                ? "\(expected) expected, not None" : "\(expected) expected, not \(found)"
        )
        return self.value.isNone ? .valueNotFound(type, context) : .typeMismatch(type, context)
    }

    /// A decoder of a value inside.
    func inner(_ value: PythonValue, at path: PickleCodingPath) -> Self {
        Self(value: value, path: path, keyStyle: .names, options: self.options)
    }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        guard case .dictionary(let pairs) = self.value else {
            throw self.mismatch([String: PythonValue].self, expected: "a dictionary")
        }
        return KeyedDecodingContainer(try Keyed(decoder: self, dictionary: pairs))
    }

    func unkeyedContainer() throws -> any UnkeyedDecodingContainer {
        guard let elements = self.value.elements else { throw self.mismatch([PythonValue].self, expected: "a list") }
        return Unkeyed(decoder: self, elements: elements)
    }

    func singleValueContainer() -> any SingleValueDecodingContainer { Single(decoder: self) }
}

extension PickleValueDecoder {
    private struct Keyed<Key: CodingKey>: KeyedDecodingContainerProtocol {
        /// From this number of pairs on, a table is faster than a search.
        private static var manyPairs: Int { 12 }

        let decoder: PickleValueDecoder
        let dictionary: PythonDictionary
        private let positions: [PythonValue: Int]?

        init(decoder: PickleValueDecoder, dictionary: PythonDictionary) throws {
            self.decoder = decoder
            self.dictionary = dictionary
            let pairs = dictionary.pairs
            self.positions =
                pairs.count < Self.manyPairs
                ? nil : Dictionary(zip(pairs.lazy.map(\.key), pairs.indices)) { $1 }
            // Other keys of a structure are ignored; those of a dictionary would be lost.
            let isKey: (PythonValue) -> Bool
            switch decoder.keyStyle {
            case .names, .codingKeys, .pairs, .set: return
            case .strings: isKey = { $0.text != nil }
            case .integers: isKey = { $0.int != nil }
            }
            if let key = pairs.first(where: { !isKey($0.key) })?.key {
                throw decoder.inner(key, at: decoder.path).mismatch(
                    decoder.keyStyle == .strings ? String.self : Int.self,
                    expected: decoder.keyStyle == .strings ? "a string as key" : "an integer as key"
                )
            }
        }

        var codingPath: [any CodingKey] { self.decoder.codingPath }

        var allKeys: [Key] {
            self.dictionary.pairs.compactMap { key, _ in
                switch key {
                case .text(let text) where self.decoder.keyStyle != .integers: Key(stringValue: text)
                case .int(let integer) where self.decoder.keyStyle == .integers: Key(intValue: integer)
                default: nil
                }
            }
        }

        private func find(_ key: some CodingKey) -> PythonValue? {
            let key = self.decoder.keyStyle.value(of: key)
            guard let positions = self.positions else {
                guard case .text(let name) = key else { return self.dictionary[key] }
                return self.dictionary.value(ofText: name)
            }
            return positions[key].map { self.dictionary.pairs[$0].value }
        }

        private func inner(_ key: some CodingKey) throws -> PickleValueDecoder {
            guard let value = self.find(key) else {
                throw DecodingError.keyNotFound(
                    key,
                    .init(codingPath: self.codingPath, debugDescription: "there is no key \"\(key.stringValue)\"")
                )
            }
            return self.decoder.inner(value, at: self.decoder.path.appending(key))
        }

        func contains(_ key: Key) -> Bool { self.find(key) != nil }

        func decodeNil(forKey key: Key) throws -> Bool { try self.inner(key).value.isNone }

        func decode<T: Decodable>(_ type: T.Type, forKey key: Key) throws -> T { try self.inner(key).decode(type) }

        // The usual types need no search for their conversion.
        func decode(_ type: Bool.Type, forKey key: Key) throws -> Bool { try self.inner(key).convert(type) }
        func decode(_ type: Int.Type, forKey key: Key) throws -> Int { try self.inner(key).convert(type) }
        func decode(_ type: Int128.Type, forKey key: Key) throws -> Int128 { try self.inner(key).convert(type) }
        func decode(_ type: UInt128.Type, forKey key: Key) throws -> UInt128 { try self.inner(key).convert(type) }
        func decode(_ type: Double.Type, forKey key: Key) throws -> Double { try self.inner(key).convert(type) }
        func decode(_ type: String.Type, forKey key: Key) throws -> String { try self.inner(key).convert(type) }

        func nestedContainer<Inner: CodingKey>(
            keyedBy type: Inner.Type,
            forKey key: Key
        ) throws -> KeyedDecodingContainer<Inner> {
            try self.inner(key).container(keyedBy: type)
        }

        func nestedUnkeyedContainer(forKey key: Key) throws -> any UnkeyedDecodingContainer {
            try self.inner(key).unkeyedContainer()
        }

        func superDecoder() throws -> any Decoder {
            let key = AnyCodingKey.superclass
            return self.decoder.inner(self.find(key) ?? .none, at: self.decoder.path.appending(key))
        }

        func superDecoder(forKey key: Key) throws -> any Decoder { try self.inner(key) }
    }

    private struct Unkeyed: UnkeyedDecodingContainer {
        let decoder: PickleValueDecoder
        let elements: [PythonValue]
        private(set) var currentIndex = 0

        init(decoder: PickleValueDecoder, elements: [PythonValue]) {
            self.decoder = decoder
            self.elements = elements
        }

        var codingPath: [any CodingKey] { self.decoder.codingPath }
        var count: Int? { self.elements.count }
        var isAtEnd: Bool { self.currentIndex >= self.elements.count }

        private func next(_ type: Any.Type) throws -> PickleValueDecoder {
            let path = self.decoder.path.appending(index: self.currentIndex)
            guard !self.isAtEnd else {
                throw DecodingError.valueNotFound(
                    type,
                    .init(codingPath: path.keys, debugDescription: "the list has only \(self.elements.count) elements")
                )
            }
            return self.decoder.inner(self.elements[self.currentIndex], at: path)
        }

        mutating func decodeNil() throws -> Bool {
            guard try self.next(PythonValue.self).value.isNone else { return false }
            self.currentIndex += 1
            return true
        }

        mutating func decode<T: Decodable>(_ type: T.Type) throws -> T { try self.element(type) }
        mutating func decode(_ type: Int128.Type) throws -> Int128 { try self.element(type) }
        mutating func decode(_ type: UInt128.Type) throws -> UInt128 { try self.element(type) }

        private mutating func element<T: Decodable>(_ type: T.Type) throws -> T {
            let result = try self.next(type).decode(type)
            self.currentIndex += 1
            return result
        }

        mutating func nestedContainer<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
            let result = try self.next([String: PythonValue].self).container(keyedBy: type)
            self.currentIndex += 1
            return result
        }

        mutating func nestedUnkeyedContainer() throws -> any UnkeyedDecodingContainer {
            let result = try self.next([PythonValue].self).unkeyedContainer()
            self.currentIndex += 1
            return result
        }

        mutating func superDecoder() throws -> any Decoder {
            let result = try self.next(PythonValue.self)
            self.currentIndex += 1
            return result
        }
    }

    private struct Single: SingleValueDecodingContainer {
        let decoder: PickleValueDecoder

        var codingPath: [any CodingKey] { self.decoder.codingPath }

        func decodeNil() -> Bool { self.decoder.value.isNone }

        func decode<T: Decodable>(_ type: T.Type) throws -> T { try self.decoder.decode(type) }
        func decode(_ type: Int128.Type) throws -> Int128 { try self.decoder.convert(type) }
        func decode(_ type: UInt128.Type) throws -> UInt128 { try self.decoder.convert(type) }
    }
}
