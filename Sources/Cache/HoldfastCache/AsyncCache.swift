// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// The calls of a ``SharedCache`` and of a ``LoadingCache``, which can be local or shared.
///
/// ```swift
/// func rename(_ id: Int, to name: String, in products: some AsyncCache<Int, Product>) async throws {
///     try await products.update(id) { old in old.map { Product(id: $0.id, name: name) } }
/// }
/// ```
///
/// The comments describe a shared cache. In a local cache, each call is the call of the same name of ``Cache``: it needs no
/// round trip, and no error of a tier can occur. Under `withLock`, each read of a shared cache is at least
/// ``CacheOptions/Consistency/confirmed``, and loads if the tier is down.
///
/// ``Cache`` itself does not conform, because its changes do not suspend.
public protocol AsyncCache<Key, Value>: KeyedCache {
    /// The type of values.
    associatedtype Value: Sendable

    /// The entries on which all calls work.
    @_documentation(visibility: internal)
    var storage: CacheStorage<Key, Value> { get }
}

/// The entries of an ``AsyncCache``.
///
/// Programs cannot open it, because a change of the memory alone would not reach a shared tier.
@_documentation(visibility: internal)
public struct CacheStorage<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline
    let memory: Cache<Key, Value>
    /// The loader of a ``LoadingCache``.
    var loader: BoxedLoader?
}

extension AsyncCache {
    /// The front whose changes reach only the memory of this process.
    @inlinable
    package var memory: Cache<Key, Value> { self.storage.memory }

    var core: CacheCore { self.memory.core }

    /// The entries in the tier; `nil` in a local cache.
    var shared: SharedEntries? { SharedEntries(of: self.core) }

    func box(_ key: Key) -> BoxedKey { self.memory.typed.box(key) }

    /// The name of the cache, which is also its namespace in a shared tier.
    public var name: String { self.memory.name }

    /// Options of entries whose call or loader sets none.
    public var options: CacheOptions { self.memory.options }

    /// Returns the statistics of this process since the cache was created.
    ///
    /// - Returns: The statistics.
    public func statistics() -> CacheStatistics { self.memory.statistics() }

    // MARK: - Reading

    /// Returns the value of a key from memory or the tier, and loads it if it is missing.
    ///
    /// A value in memory needs no round trip. A value in the tier needs one, and one more if it has tags. On Redis and
    /// PostgreSQL the read of a missing key also claims it, so a load adds one, for the write.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options.
    ///     ``Cache/value(for:options:loader:)`` describes which caller's options apply.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none.
    /// - Returns: The value: a fresh one, or a stale one where the options allow it.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    @inlinable
    @inline(__always)
    public func value(
        for key: Key,
        options: CacheOptions? = nil,
        loader: @escaping Cache<Key, Value>.Loader
    ) async throws -> Value {
        try await self.memory.value(for: key, options: options, loader: loader)
    }

    /// Returns the value of a key, and loads it if it is missing.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - tags: Tags of the entry, in addition to those of the options. An entry that lacks one counts as missing.
    ///   - timeToLive: How long the entry is fresh; `nil` for the setting of the options.
    ///   - options: Options of the entry; `nil` for the cache's options.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none.
    /// - Returns: The value.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    @inlinable
    @inline(__always)
    public func value(
        for key: Key,
        tags: Set<String>? = nil,
        timeToLive: Duration? = nil,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await self.memory.value(for: key, tags: tags, timeToLive: timeToLive, options: options, loader: loader)
    }

    /// Returns the value of a key if the memory of this process has a fresh one.
    ///
    /// - Parameter key: The key.
    /// - Returns: The value; always `nil` unless the cache's ``CacheOptions/consistency`` is `memory`, and in a shared
    ///   cache under a lock.
    public func cached(_ key: Key) -> Value? { self.memory.cached(key) }

    /// Returns whether the memory of this process has a fresh value of a key.
    ///
    /// Does not count as a read.
    ///
    /// - Parameter key: The key.
    /// - Returns: Whether ``cached(_:)`` would return a value. ``get(_:)`` may still find one in the tier.
    public func contains(_ key: Key) -> Bool { self.memory.contains(key) }

    /// Returns the value of a key if memory or the tier has a fresh one.
    ///
    /// Needs one round trip if the value is not in memory, and one more for an entry with tags.
    ///
    /// - Parameter key: The key.
    /// - Returns: The value; `nil` when there is none, it is stale, or the key is known to have no value.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/tierUnavailable`` or ``CacheError/Code/tierRefused`` when
    ///   the value is not in memory and the tier is down; otherwise as ``get(_:consistency:)`` at the cache's level.
    public func get(_ key: Key) async throws -> Value? {
        try await self.get(key, consistency: self.memory.options.consistency)
    }

    /// Returns the fresh value of a key at a consistency level, without loading it.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - consistency: The level, in place of the cache's.
    /// - Returns: The value; `nil` when there is none, it is stale, or the key is known to have no value.
    /// - Throws: ``CacheError`` with a code of the tier when it has to be asked and does not answer, or with code
    ///   ``CacheError/Code/invalidArgument`` at the level ``CacheOptions/Consistency/source``, which needs a loader.
    public func get(_ key: Key, consistency: CacheOptions.Consistency) async throws -> Value? {
        let core = self.core
        let level = consistency == .memory && core.isReadUnderLock ? .confirmed : consistency
        if let check = PartCheck(core, level: level) { await check.dropOutdatedEntries(of: [self.box(key)]) }
        // The memory of a local cache is as new as a confirmed read can be.
        let isLocal = !core.isShared && !core.isBroadcast
        let readsMemory = level == .memory || level == .confirmed && isLocal
        if readsMemory, let value = self.memory.cachedAtAnyLevel(key) { return value }
        let boxed = self.box(key)
        if level == .confirmed, core.isShared { self.memory.typed.observe(key, hash: boxed.hash) }
        let content = try await core.calls.counting(.read, askedToWait: self.options.hardTimeout) {
            try await core.freshContent(of: boxed, at: readsMemory ? .memory : level)
        }
        return try? content?.get(as: Value.self)
    }
}
