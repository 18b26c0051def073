// SPDX-License-Identifier: Apache-2.0

/// A key without its type.
///
/// Generic code of a library is not specialised, and looks up each of its types at run time. A call that goes beyond
/// memory therefore boxes its key and value once, and only the shard, the loader and the codec unbox them.
@usableFromInline
package final class BoxedKey: Hashable, Sendable {
    /// The hash of the key in memory.
    @usableFromInline
    let hash: UInt64
    /// The name of the key in the tier; empty in a cache without one.
    package let name: String
    /// The text and all names of the key; `nil` unless the cache has ``HiddenNames``.
    package let hidden: HiddenNames.Key?
    private let key: any Hashable & Sendable

    @usableFromInline
    convenience init(_ key: any Hashable & Sendable, hash: UInt64) { self.init(key, hash: hash, name: "", hidden: nil) }

    init(_ key: any Hashable & Sendable, hash: UInt64, name: String, hidden: HiddenNames.Key?) {
        self.key = key
        self.hash = hash
        self.name = name
        self.hidden = hidden
    }

    /// Whether the name is short enough for a tier; a longer key has no entry there.
    var fitsTier: Bool { self.name.utf8.count <= CacheLimits.maximumKey }

    /// The hash of a key in memory.
    ///
    /// Its seed differs in each process, so nobody outside can choose keys that collide.
    @inlinable
    static func hash(of key: some Hashable) -> UInt64 { UInt64(bitPattern: Int64(key.hashValue)) }

    /// Creates a key that no memory has.
    package convenience init(named name: String, hidden: HiddenNames.Key? = nil) {
        self.init(name, hash: 0, name: name, hidden: hidden)
    }

    /// Whether the key has a type.
    func isOf(_ type: Any.Type) -> Bool {
        func staticType<Stored>(of key: Stored) -> Any.Type { Stored.self }
        return staticType(of: self.key) == type
    }

    /// Returns the key, which must have this type.
    @usableFromInline
    func unboxed<Key>(as type: Key.Type = Key.self) -> Key {
        func cast<Stored>(_ key: Stored) -> Key {
            precondition(Stored.self == type, "the key is of another cache")
            return unsafeBitCast(key, to: type)
        }
        return cast(self.key)
    }

    /// Compares the keys, of which one with a NaN is not equal to itself.
    func hasKey(of other: BoxedKey) -> Bool {
        func isEqual<Key: Hashable>(_ key: Key) -> Bool { key == other.unboxed(as: Key.self) }
        return self.hash == other.hash && isEqual(self.key)
    }

    @usableFromInline
    package static func == (one: BoxedKey, other: BoxedKey) -> Bool { one === other || one.hasKey(of: other) }

    @usableFromInline
    package func hash(into hasher: inout Hasher) { hasher.combine(self.hash) }
}

/// A ``Content`` without the type of its value; see ``BoxedKey``.
@usableFromInline
struct BoxedContent: Sendable {
    @usableFromInline
    final class Box<Value: Sendable>: Sendable {
        @usableFromInline
        let value: Value

        @inlinable
        init(_ value: Value) { self.value = value }
    }

    /// The fact that a key has no value.
    @usableFromInline
    static var notFound: BoxedContent { BoxedContent() }

    /// Whether the key has no value: the loader said so, or the value is an optional that is `nil`.
    @usableFromInline
    let isNegative: Bool
    @usableFromInline
    let box: (any AnyObject & Sendable)?

    private init() {
        self.box = nil
        self.isNegative = true
    }

    /// Boxes a value; `isOptional` is that of its ``Content``, which takes long to find out.
    @inlinable
    init(_ value: some Sendable, isOptional: Bool) {
        self.box = Box(value)
        self.isNegative = isOptional && Content.value(value).isNegative
    }

    /// Whether there is a value, which may be `nil`.
    @inlinable
    var hasValue: Bool { self.box != nil }

    /// Returns the value, which must have this type, or throws ``NotFound``.
    @inlinable
    func get<Value: Sendable>(as type: Value.Type) throws(NotFound) -> Value {
        guard let box = self.box else { throw NotFound() }
        return unsafeDowncast(box, to: Box<Value>.self).value
    }
}

extension Content {
    /// Unboxes content of this type.
    @inlinable
    init(_ boxed: BoxedContent) {
        do { self = .value(try boxed.get(as: Value.self)) } catch { self = .notFound }
    }

    /// Boxes the content; see ``BoxedContent/init(_:isOptional:)``.
    @inlinable
    func boxed(isOptional: Bool) -> BoxedContent {
        if case .value(let value) = self { BoxedContent(value, isOptional: isOptional) } else { .notFound }
    }
}
