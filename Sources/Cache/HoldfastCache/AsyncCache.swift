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
    var loader: KeyLoader<Key, Value>?
}

extension AsyncCache {
    /// The memory of this process, which also runs the loads.
    @inlinable
    package var memory: Cache<Key, Value> { self.storage.memory }

    /// The entries in the tier; `nil` in a local cache.
    var shared: SharedEntries<Key, Value>? { SharedEntries(of: self.memory) }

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
    /// A value in memory needs no round trip. A value in the tier needs one, and one more if it has tags. A load adds
    /// two on one Redis server, for the lock and the write. On PostgreSQL, the read of a missing key takes its lock.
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
        let consistency = consistency == .memory && self.memory.isReadUnderLock ? .confirmed : consistency
        if let check = PartCheck(self.memory, level: consistency) {
            await check.dropOutdatedEntries(of: [self.memory.box(key)])
        }
        if consistency == .memory, let value = self.memory.cachedAtAnyLevel(key) { return value }
        let boxed = self.memory.box(key)
        if consistency == .confirmed, self.memory.isShared { self.memory.observe(key, hash: boxed.hash) }
        let content = try await self.memory.calls.counting(.read, askedToWait: self.options.hardTimeout) {
            try await self.content(of: boxed, consistency: consistency)
        }
        return try? content?.get(as: Value.self)
    }

    /// Returns the fresh content of a key that memory cannot answer for.
    private func content(of key: BoxedKey, consistency: CacheOptions.Consistency) async throws -> BoxedContent? {
        switch consistency {
        case .memory: break
        // The memory of a local cache is as new as a confirmed read can be.
        case .confirmed where !self.memory.isShared && !self.memory.isBroadcast:
            if let value = self.memory.cachedAtAnyLevel(key.unboxed()) { return self.memory.box(value: value) }
        case .confirmed:
            let options = self.options.with { $0.consistency = .confirmed }
            var read = ConsistentRead(of: self.memory, options: options, isUnderLock: self.memory.isReadUnderLock)
            var known: [BoxedKey: BoxedContent] = [:]
            try await read.confirm([key], tags: self.memory.tags(of:), into: &known)
            if let content = known[key] { return content }
            self.memory.countMiss(of: key)
            return nil
        case .source:
            throw CacheError(.invalidArgument, "a read from the source needs a loader; use value(for:options:loader:)")
        }
        if let queued = self.memory.queuedWrite(of: key) { return queued }
        guard let tierClient = self.memory.tierClient else { return nil }
        let lookups = try await self.memory.fetch(
            [key],
            from: tierClient,
            options: self.options,
            level: .memory,
            tags: self.memory.tags(of:)
        )
        switch lookups.first {
        case .found(let found)? where found.freshness == .fresh: return found.content
        case .unreadable?: return self.memory.reclaim(key)
        default: return nil
        }
    }
}
