// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What decides whether the bytes of one release of a type decode to the right value in another.
///
/// An old entry often decodes although it is wrong, as when the type has gained an optional property. So the shape has the
/// names and the shapes of all stored properties, the coding keys, and the cases of enumerations with their raw values.
/// It leaves out what a build or a refactoring changes without a change of the bytes: the names of the program's types
/// and modules, the order of properties, and whether they are optional.
struct ValueShape {
    /// The modules whose types count by their names unless they are generic, because their private properties differ between toolchains.
    private static let libraries: Set<Substring> = [
        "Swift", "Foundation", "FoundationEssentials", "FoundationInternationalization", "FoundationNetworking",
    ]
    /// A generic type can contain ever longer variants of itself.
    private static let maximumTypes = 2000
    private static let maximumDepth = 32

    /// Where a type occurs in a value.
    private struct Occurrence: Hashable {
        /// Whether readers get its values; a structure can keep an object to itself, and copy it on write.
        var isHandedOut = true
        /// Whether a decoder without further context creates its values, so that its code can be asked for keys and raw values.
        var isDecoded: Bool
    }

    /// A class among the types whose instances can change.
    private(set) var mutableClass: Any.Type?
    /// A number that stands for the shape.
    private(set) var fingerprint = Envelope.Provenance.unknownShape
    private var digests: [Occurrence: [ObjectIdentifier: String]] = [:]
    /// The types that are being described, the outermost first.
    private var path: [ObjectIdentifier] = []
    private var count = 0

    /// Finds the shape of the values of a codec, which is known to use `Codable` if it is one of Holdfast's.
    init<Value>(of codec: some CacheCodec<Value>) {
        guard RuntimeType.isUnderstood else { return }
        let occurrence = Occurrence(isDecoded: codec.id < 16 && Value.self is any Decodable.Type)
        let description = self.describe(RuntimeType(Value.self), at: occurrence)
        if !(codec is any FixedFormatCodec) { self.fingerprint = Self.digest(of: [description]) }
    }

    private static func digest(of texts: [String]) -> UInt64 {
        var hash = FNV1a()
        for text in texts { hash.add("\(text.utf8.count):\(text)".utf8) }
        return hash.value
    }

    /// Returns a short text that is the same for types of the same shape.
    private mutating func describe(_ runtime: RuntimeType, at occurrence: Occurrence) -> String {
        let identifier = ObjectIdentifier(runtime.type)
        if let optional = runtime.type as? any OptionalShape.Type {
            return self.describe(RuntimeType(optional.wrapped), at: occurrence)
        }
        if let index = self.path.lastIndex(of: identifier) { return "outer \(self.path.count - index)" }
        if let known = self.digests[occurrence]?[identifier] { return known }
        guard runtime.isCopyable, self.path.count < Self.maximumDepth, self.count < Self.maximumTypes,
            [.structure, .class, .enumeration, .tuple].contains(runtime.kind)
        else { return "opaque" }
        self.count += 1
        self.path.append(identifier)
        defer { self.path.removeLast() }
        let digest = Hex.text(of: Self.digest(of: self.parts(of: runtime, at: occurrence)))
        self.digests[occurrence, default: [:]][identifier] = digest
        return digest
    }

    /// Returns all that the shape of a type consists of.
    private mutating func parts(of runtime: RuntimeType, at occurrence: Occurrence) -> [String] {
        let type = runtime.type
        let name = String(reflecting: type)
        // The elements of a collection are often in memory that no property describes.
        let element = (type as? any Sequence.Type).map { self.describe(RuntimeType($0.elementType), at: occurrence) }
        if Self.libraries.contains(name.prefix { $0 != "." }) {
            if let element { return ["list", element] }
            guard name.contains("<") else { return ["\(type)"] }
        }
        let fields = runtime.kind == .enumeration ? [] : runtime.fields
        let isObject = runtime.kind == .class && (occurrence.isHandedOut || type is any Decodable.Type)
        if isObject, self.mutableClass == nil, fields.contains(where: { $0.isVariable || !$0.isCopyable }) {
            self.mutableClass = type
        }
        var members = fields.enumerated().map { (name: $1.name ?? "\($0)", type: Optional($1.type)) }
        if runtime.kind == .enumeration { members = (runtime.cases ?? []).map { ($0.name, $0.payload) } }

        let keys = occurrence.isDecoded ? Self.codingKeys(of: type) : [:]
        var parts = keys.map { "\($0):\($1)" }.sorted() + [element ?? ""]
        if occurrence.isDecoded, type is any Decodable.Type { parts += Self.rawValues(of: runtime).sorted() }
        for member in members.sorted(by: { $0.name < $1.name }) {
            // The storage of a property wrapper has the key of its property.
            let isListed = keys[member.name] != nil || keys[String(member.name.trimmingPrefix("_"))] != nil
            let inner = Occurrence(
                isHandedOut: isObject || occurrence.isHandedOut && runtime.kind == .tuple,
                isDecoded: occurrence.isDecoded && (keys.isEmpty || isListed)
            )
            parts += [member.name, member.type.map { self.describe($0, at: inner) } ?? ""]
        }
        return parts
    }

    /// Returns the raw value of each case; an implicit number changes with the order of the cases.
    private static func rawValues(of runtime: RuntimeType) -> [String] {
        runtime.valuesOfCases.compactMap { name, value in
            (value as? any RawRepresentable).map { "\(name)=\($0.rawValue)" }
        }
    }

    /// Returns the key of each property, as far as the type asks a decoder for an enumeration of keys.
    private static func codingKeys(of type: Any.Type) -> [String: String] {
        do {
            _ = try (type as? any Decodable.Type)?.init(from: KeyProbe())
        } catch let found as KeyProbe.Found {
            let keys = found.keys.map { RuntimeType($0).valuesOfCases } ?? []
            return Dictionary(keys) { first, _ in first }.compactMapValues { ($0 as? any CodingKey)?.stringValue }
        } catch {
            // The type has thrown an error of its own instead.
        }
        return [:]
    }
}

/// A decoder that ends the initializer of a type at its first request, and tells the type of its keys.
private struct KeyProbe: Decoder {
    struct Found: Error { var keys: Any.Type? }

    var codingPath: [any CodingKey] { [] }
    var userInfo: [CodingUserInfoKey: Any] { [:] }

    func container<Key: CodingKey>(keyedBy type: Key.Type) throws -> KeyedDecodingContainer<Key> {
        throw Found(keys: type)
    }
    func unkeyedContainer() throws -> any UnkeyedDecodingContainer { throw Found() }
    func singleValueContainer() throws -> any SingleValueDecodingContainer { throw Found() }
}

private protocol OptionalShape {
    static var wrapped: Any.Type { get }
}

extension Optional: OptionalShape {
    fileprivate static var wrapped: Any.Type { Wrapped.self }
}

extension Sequence {
    fileprivate static var elementType: Any.Type { Element.self }
}
