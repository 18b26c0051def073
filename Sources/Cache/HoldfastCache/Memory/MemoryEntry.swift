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
}

/// Entries that were removed from a shard of the memory.
///
/// They are reported and freed after its lock is released.
///
/// Freeing a key or value may run code of the user, which may use the cache. The usual case of one removed entry
/// allocates nothing.
@usableFromInline
struct Removals<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline
    struct Removal: Sendable {
        let entry: MemoryEntry<Key, Value>
        let cause: RemovalCause

        @usableFromInline
        init(_ entry: consuming MemoryEntry<Key, Value>, cause: RemovalCause) {
            self.entry = entry
            self.cause = cause
        }
    }

    @usableFromInline
    var first: Removal?
    @usableFromInline
    var others: [Removal] = []

    /// Keys whose failures were forgotten, with the errors.
    ///
    /// Both may be of types of the user.
    @usableFromInline
    var failures: [(key: Key, error: any Error)] = []

    @inlinable
    init() {}

    /// Adds an entry, if there is one.
    @inlinable
    mutating func append(_ entry: consuming MemoryEntry<Key, Value>?, cause: RemovalCause) {
        guard let entry else { return }
        if self.first == nil {
            self.first = Removal(entry, cause: cause)
        } else {
            self.others.append(Removal(entry, cause: cause))
        }
    }

    /// Reports each value, in the order of removal.
    @usableFromInline
    func announce(to onRemoval: (Key, Value, RemovalCause) -> Void) {
        if let first = self.first { Self.announce(first, to: onRemoval) }
        for removal in self.others { Self.announce(removal, to: onRemoval) }
    }

    private static func announce(_ removal: Removal, to onRemoval: (Key, Value, RemovalCause) -> Void) {
        if case .value(let value) = removal.entry.content { onRemoval(removal.entry.key, value, removal.cause) }
    }
}
