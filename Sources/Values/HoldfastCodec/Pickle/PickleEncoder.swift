// SPDX-License-Identifier: Apache-2.0

internal import HoldfastSystem
internal import HoldfastTiers

/// Encodes Swift values as pickles that Python programs load.
///
/// | Swift | Python |
/// |---|---|
/// | structures and classes, dictionaries with `String` keys | `dict` with `str` keys; properties that are `nil` are `None` |
/// | other dictionaries | `dict`; a `list` of keys and values if Python has no such keys |
/// | arrays | `list` |
/// | sets | `set`; a `list` if Python has no such elements |
/// | `Date` | `datetime` in UTC, to the microsecond |
/// | `Duration` | `timedelta`; a fraction of a microsecond is an error |
/// | `Data`, `UUID`, `Decimal`, `URL` | `bytes`, `UUID`, `Decimal`, `str` |
/// | ``PythonValue`` | what it says |
public struct PickleEncoder: Sendable {
    /// The version of the format.
    public var version: PickleProtocol

    /// What the types can read while they are encoded.
    public var userInfo: [CodingUserInfoKey: any Sendable] = [:]

    /// Creates an encoder.
    ///
    /// - Parameter version: The version of the format.
    public init(version: PickleProtocol = .four) {
        self.version = version
    }

    /// Encodes a value as a pickle.
    ///
    /// The keys of dictionaries are sorted, so that equal values have equal bytes.
    ///
    /// - Parameter value: The value.
    /// - Returns: The pickle.
    /// - Throws: `EncodingError` if a value has no counterpart in Python, or what the type throws.
    public func encode(_ value: some Encodable) throws -> [UInt8] {
        let python = try self.pythonValue(of: value)
        do {
            return try PickleWriter(version: self.version).write(python)
        } catch {
            throw EncodingError.invalidValue(
                value,
                .init(codingPath: [], debugDescription: error.message, underlyingError: error)
            )
        }
    }

    /// Encodes a value as plain Python data.
    ///
    /// - Parameter value: The value.
    /// - Returns: What ``encode(_:)`` writes.
    /// - Throws: `EncodingError` if a value has no counterpart in Python, or what the type throws.
    public func pythonValue(of value: some Encodable) throws -> PythonValue {
        try self.convert(value, for: .pickle).value
    }

    /// Encodes a value as plain Python data, and tells whether an optional in it has a value that looks like `nil`.
    package func convert(_ value: some Encodable, for target: PythonTarget) throws -> (
        value: PythonValue, hidesNil: Bool
    ) {
        let context = PickleEncodingContext(target: target, userInfo: self.userInfo)
        let python = try PickleValueEncoder.encode(value, at: .root, context: context)
        return (python, context.hidesNil)
    }
}

/// What a Swift value is converted for.
package enum PythonTarget {
    /// A pickle.
    case pickle
    /// A pickle that replaces one of a Python program, so that a dictionary has to be a `dict`.
    case partner
    /// JSON, with strings for what it has no type for, as Django writes it.
    case json
}

/// What all encoders of a value share.
private final class PickleEncodingContext {
    let target: PythonTarget
    let userInfo: [CodingUserInfoKey: any Sendable]
    /// Whether an optional has a value that became `None`.
    var hidesNil = false

    init(target: PythonTarget, userInfo: [CodingUserInfoKey: any Sendable]) {
        self.target = target
        self.userInfo = userInfo
    }
}

/// A value that is being encoded.
private final class PickleEncodedNode {
    enum Kind {
        case empty
        case single
        case list
        case dictionary
    }

    enum Content {
        case value(PythonValue)
        case node(PickleEncodedNode)

        var value: PythonValue {
            switch self {
            case .value(let value): value
            case .node(let node): node.value
            }
        }
    }

    let keyStyle: PickleKeyStyle
    private(set) var kind = Kind.empty
    /// Whether the type has asked for two containers that exclude each other.
    private(set) var isContradictory = false
    private(set) var contents: [Content] = []
    private var keys: [PythonValue] = []

    init(keyStyle: PickleKeyStyle = .names) {
        self.keyStyle = keyStyle
    }

    func begin(_ kind: Kind) {
        if self.kind != .empty, self.kind != kind || kind == .single { self.isContradictory = true }
        self.kind = kind
    }

    func append(_ content: Content) {
        self.contents.append(content)
    }

    func append(_ content: Content, for key: PythonValue) {
        self.keys.append(key)
        self.contents.append(content)
    }

    var value: PythonValue {
        switch self.kind {
        case .single: return self.contents.last?.value ?? .none
        case .list: return .list(self.contents.map(\.value))
        case .empty, .dictionary:
            var pairs = zip(self.keys, self.contents).map { (key: $0, value: $1.value) }
            switch self.keyStyle {
            case .names, .pairs, .set: break
            case .strings, .codingKeys: pairs.sort { $0.key.text ?? "" < $1.key.text ?? "" }
            case .integers: pairs.sort { $0.key.int ?? 0 < $1.key.int ?? 0 }
            }
            return .dictionary(PythonDictionary(pairs))
        }
    }

    /// Whether this or a value inside is contradictory.
    var hasContradiction: Bool {
        self.isContradictory
            || self.contents.contains { if case .node(let node) = $0 { node.hasContradiction } else { false } }
    }
}

private struct PickleValueEncoder: Encoder {
    let node: PickleEncodedNode
    let path: PickleCodingPath
    let context: PickleEncodingContext

    var codingPath: [any CodingKey] { self.path.keys }
    var userInfo: [CodingUserInfoKey: Any] { self.context.userInfo }

    static func encode<T: Encodable>(
        _ value: T,
        at path: PickleCodingPath,
        context: PickleEncodingContext
    ) throws -> PythonValue {
        func failure(_ problem: String) -> EncodingError {
            // Foundation cannot print a `Date` that is out of range.
            let printable: Any = (value as? Date)?.timeIntervalSince1970 ?? value
            return .invalidValue(printable, .init(codingPath: path.keys, debugDescription: problem))
        }
        // The usual types need no search for their conversion.
        if let text = sameValue(value, as: String.self) { return .text(text) }
        if let integer = sameValue(value, as: Int.self) { return .int(integer) }
        if let number = sameValue(value, as: Double.self) { return .float(number) }
        if let convertible = value as? any PythonConvertible {
            guard let python = context.target == .json ? convertible.jsonValue : convertible.pythonValue else {
                throw failure("Python has no such \(T.self)")
            }
            if case .none = python, isPresentOptional(value) { context.hidesNil = true }
            return python
        }
        guard path.depth <= PickleLimits().nesting else {
            throw failure("the value is nested deeper than \(PickleLimits().nesting) levels")
        }
        var style = PickleKeyStyle.of(T.self)
        if context.target == .json {
            if style == .pairs, let dictionary = value as? any StringKeyEncodable {
                return try Self.encode(dictionary.withStringKeys(), at: path, context: context)
            }
            style = style == .integers ? .strings : style == .set ? .names : style
        }
        let encoder = Self(node: PickleEncodedNode(keyStyle: style), path: path, context: context)
        try value.encode(to: encoder)
        guard !encoder.node.hasContradiction else { throw failure("\(T.self) encodes itself in more than one way") }
        let python = encoder.node.value
        if case .none = python, isPresentOptional(value) { context.hidesNil = true }
        guard style == .pairs || style == .set, case .list(let elements) = python else { return python }
        let keys = style == .set ? elements : stride(from: 0, to: elements.count, by: 2).map { elements[$0] }
        guard keys.allSatisfy(\.isHashable) else {
            if style == .pairs, context.target == .partner {
                throw failure("Python has no keys such as those of \(T.self)")
            }
            return python
        }
        guard Set(keys).count == keys.count else { throw failure("two keys or elements are equal in Python") }
        if style == .set { return .set(PythonSet(keys)) }
        let order = keys.indices.map { (name: keys[$0].plainText, index: $0) }.sorted { $0.name < $1.name }
        return .dictionary(PythonDictionary(order.map { (keys[$0.index], elements[2 * $0.index + 1]) }))
    }

    func encode(_ value: some Encodable, at path: PickleCodingPath) throws -> PickleEncodedNode.Content {
        .value(try Self.encode(value, at: path, context: self.context))
    }

    func inner(_ node: PickleEncodedNode, at path: PickleCodingPath) -> Self {
        Self(node: node, path: path, context: self.context)
    }

    func container<Key: CodingKey>(keyedBy type: Key.Type) -> KeyedEncodingContainer<Key> {
        self.node.begin(.dictionary)
        return KeyedEncodingContainer(Keyed(encoder: self))
    }

    func unkeyedContainer() -> any UnkeyedEncodingContainer {
        self.node.begin(.list)
        return Unkeyed(encoder: self)
    }

    func singleValueContainer() -> any SingleValueEncodingContainer { Single(encoder: self) }
}

extension PickleValueEncoder {
    private struct Keyed<Key: CodingKey>: NilWritingContainer {
        let encoder: PickleValueEncoder

        var codingPath: [any CodingKey] { self.encoder.codingPath }

        private func add(_ content: PickleEncodedNode.Content, for key: some CodingKey) {
            self.encoder.node.append(content, for: self.encoder.node.keyStyle.value(of: key))
        }

        private func addNode(for key: some CodingKey) -> PickleValueEncoder {
            let node = PickleEncodedNode()
            self.add(.node(node), for: key)
            return self.encoder.inner(node, at: self.encoder.path.appending(key))
        }

        mutating func encodeNil(forKey key: Key) throws { self.add(.value(.none), for: key) }

        mutating func encode(_ value: some Encodable, forKey key: Key) throws {
            self.add(try self.encoder.encode(value, at: self.encoder.path.appending(key)), for: key)
        }

        mutating func encode<Value: Encodable>(optional value: Value?, forKey key: Key) throws {
            guard let value else {
                // In an optional of an optional, `None` is the inner `nil`.
                if !(Value.self is any AnyOptional.Type), NilProperties.writeOne() { try self.encodeNil(forKey: key) }
                return
            }
            let content = try self.encoder.encode(value, at: self.encoder.path.appending(key))
            if case .value(.none) = content { self.encoder.context.hidesNil = true }
            self.add(content, for: key)
        }

        mutating func encode(_ value: Int128, forKey key: Key) throws { try self.encode(optional: value, forKey: key) }
        mutating func encode(_ value: UInt128, forKey key: Key) throws { try self.encode(optional: value, forKey: key) }

        // The usual types need no search for their conversion.
        mutating func encode(_ value: Bool, forKey key: Key) throws { self.add(.value(.bool(value)), for: key) }
        mutating func encode(_ value: Int, forKey key: Key) throws { self.add(.value(.int(value)), for: key) }
        mutating func encode(_ value: Double, forKey key: Key) throws { self.add(.value(.float(value)), for: key) }
        mutating func encode(_ value: String, forKey key: Key) throws { self.add(.value(.text(value)), for: key) }

        mutating func nestedContainer<Inner: CodingKey>(
            keyedBy keyType: Inner.Type,
            forKey key: Key
        ) -> KeyedEncodingContainer<Inner> {
            self.addNode(for: key).container(keyedBy: keyType)
        }

        mutating func nestedUnkeyedContainer(forKey key: Key) -> any UnkeyedEncodingContainer {
            self.addNode(for: key).unkeyedContainer()
        }

        mutating func superEncoder() -> any Encoder { self.addNode(for: AnyCodingKey.superclass) }

        mutating func superEncoder(forKey key: Key) -> any Encoder { self.addNode(for: key) }
    }

    private struct Unkeyed: UnkeyedEncodingContainer {
        let encoder: PickleValueEncoder

        var codingPath: [any CodingKey] { self.encoder.codingPath }
        var count: Int { self.encoder.node.contents.count }

        private func addNode() -> PickleValueEncoder {
            let node = PickleEncodedNode()
            let path = self.encoder.path.appending(index: self.count)
            self.encoder.node.append(.node(node))
            return self.encoder.inner(node, at: path)
        }

        mutating func encodeNil() throws { self.encoder.node.append(.value(.none)) }

        mutating func encode(_ value: some Encodable) throws {
            self.encoder.node.append(try self.encoder.encode(value, at: self.encoder.path.appending(index: self.count)))
        }

        mutating func encode(_ value: Int128) throws { try self.encode(PythonValue(value)) }
        mutating func encode(_ value: UInt128) throws { try self.encode(PythonValue(value)) }

        mutating func nestedContainer<Key: CodingKey>(keyedBy keyType: Key.Type) -> KeyedEncodingContainer<Key> {
            self.addNode().container(keyedBy: keyType)
        }

        mutating func nestedUnkeyedContainer() -> any UnkeyedEncodingContainer { self.addNode().unkeyedContainer() }

        mutating func superEncoder() -> any Encoder { self.addNode() }
    }

    private struct Single: SingleValueEncodingContainer {
        let encoder: PickleValueEncoder

        var codingPath: [any CodingKey] { self.encoder.codingPath }

        mutating func encodeNil() throws {
            self.encoder.node.begin(.single)
            self.encoder.node.append(.value(.none))
        }

        mutating func encode(_ value: some Encodable) throws {
            self.encoder.node.begin(.single)
            self.encoder.node.append(try self.encoder.encode(value, at: self.encoder.path))
        }

        mutating func encode(_ value: Int128) throws { try self.encode(PythonValue(value)) }
        mutating func encode(_ value: UInt128) throws { try self.encode(PythonValue(value)) }
    }
}
