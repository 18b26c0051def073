// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The cached content of a key: a value, or the fact that there is none.
@usableFromInline
enum Content<Value: Sendable>: Sendable {
    case value(Value)
    case notFound

    /// Whether the key has no value: the loader said so, or the value is an optional that is `nil`.
    @usableFromInline
    var isNegative: Bool {
        switch self {
        case .value(let value): (Value.self as? any AnyOptional.Type)?.isPresent(value) == false
        case .notFound: true
        }
    }

    /// Whether values of this type can be absent.
    static var isOptional: Bool { Value.self is any AnyOptional.Type }

    /// Returns the value, or throws ``NotFound``.
    func get() throws -> Value {
        switch self {
        case .value(let value): value
        case .notFound: throw NotFound()
        }
    }
}

/// The part of an entry that a hit needs.
@usableFromInline
struct MemoryEntry<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline
    let key: Key
    @usableFromInline
    var content: Content<Value>
    /// Whether the entry has tags.
    @usableFromInline
    var isTagged: Bool
    /// Until when a fast read may return the value.
    @usableFromInline
    var fastReadUntil: Int64
    /// The invalidation generation up to which the entry is valid; see ``Generations``.
    @usableFromInline
    var generation: UInt64

    @inlinable
    init(key: Key, content: Content<Value>, fastReadUntil: Int64, generation: UInt64, isTagged: Bool) {
        self.key = key
        self.content = content
        self.fastReadUntil = fastReadUntil
        self.generation = generation
        self.isTagged = isTagged
    }
}

/// The part of an entry that a hit does not need.
@usableFromInline
struct MemoryRecord: Sendable {
    /// Grows with each change of the key.
    ///
    /// The version of the shared tier, or one of this process.
    var version: UInt64
    /// When the entry was stored.
    var storedAt: Int64
    /// When the entry was last read, if it has an idle limit.
    var readAt: Int64
    /// The lifetime.
    var lifetime: Lifetime
    /// The tags.
    var tags: TagSet?
    /// The entity tag that the loader set.
    var entityTag: String?
    /// Where the value came from.
    var origin: ValueOrigin
}

/// Where a value in memory came from.
@usableFromInline
enum ValueOrigin: UInt8, Sendable {
    case loader, tier, set
    /// The loader of a shared cache, whose tier cannot have the value.
    case unshared
}
