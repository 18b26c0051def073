// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSupport

/// A cache that several processes share: memory in each process, in front of a shared tier.
///
/// ```swift
/// let redis = try RedisCacheConnection(url: url)
/// let caches = try CacheService(tier: RedisCacheTier(redis), bus: RedisCacheBus(redis), locks: locks)
/// let products = try caches.sharedCache("products", of: Product.self, keyedBy: Int.self) {
///     $0.options.timeToLive = .seconds(60)
/// }
/// let product = try await products.value(for: 42) { try await database.product(42) }
/// try await products.remove(42)  // here, in the tier, and in the memory of every other process
/// ```
///
/// Create shared caches with ``CacheService/sharedCache(_:of:keyedBy:codec:configure:)``. All processes must configure
/// a cache alike.
///
/// Guarantees in addition to those of ``Cache``:
///
/// - With locks, one process at a time loads a key, and its value never replaces a newer one. When that process dies,
///   another one loads after ``CacheConfiguration/loadLease`` at the latest, and a late write of the first is rejected.
/// - A process that reads the tier never gets a value that was loaded before an invalidation.
///
/// The memory of other processes follows a change when the bus delivers the message, usually within milliseconds. When
/// messages may have been lost, entries in memory are checked against the tier before they are served. While the tier,
/// the lock service or the bus is down, caches work without it; statistics and events report that.
/// ``CacheOptions/consistency`` makes reads ask the tier or the source instead.
///
/// **Loads.** If a loader throws, the callers in its process get the error, and each process that has waited returns a
/// stale value or calls its own loader at once. They also load at once after a value that is not shared. With
/// ``CacheOptions/lockOutage`` set to `fail`, they take turns instead. A background refresh that finds the lock taken leaves the load to the holder.
///
/// **Outages.** After a timeout or three failures in a row, the service stops calling the tier and probes it once a
/// second. A load waits at most 20 ms for a probe. A value that is loaded meanwhile stays in this process, so it cannot
/// overwrite a newer one. A removal that failed or was cancelled is repeated at least once a second while the process
/// lives, and the process does not use the old entry meanwhile. More than 10,000 such keys, or as many tags and prefixes,
/// become one invalidation of everything.
///
/// **Late loads.** A removed key leaves a record in the tier for 61 minutes, about 70 bytes in Redis, so that no late
/// load brings the value back. An entry of `set` or `update` keeps its key for `hardTimeout` + 30 s, even if it expires
/// sooner. A load that takes longer can store an older value once that entry has expired, so give the cache the longest
/// `hardTimeout` of any of its loads.
///
/// **Write-behind.** A change in a write-behind queue is treated as the value of the source, even after a `set`.
public final class SharedCache<Key: CacheKey, Value: Sendable>: Sendable {
    /// The memory of this process, which also runs the loads.
    @usableFromInline
    package let memory: Cache<Key, Value>
    let tierClient: TierClient

    init(_ memory: Cache<Key, Value>, tierClient: TierClient) {
        self.memory = memory
        self.tierClient = tierClient
    }

    /// The name of the cache, which is also its namespace in the tier.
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
    ///     ``Cache/value(for:options:loader:)-(_,_,Cache<Key,Value>.Loader)`` describes which caller's options apply.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none.
    /// - Returns: The value: a fresh one, or a stale one where the options allow it.
    /// - Throws: As ``Cache/value(for:options:loader:)-(_,_,Cache<Key,Value>.Loader)``.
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
    ///   - options: Options of the entry; `nil` for the cache's options.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none.
    /// - Returns: The value.
    /// - Throws: As ``Cache/value(for:options:loader:)-(_,_,Cache<Key,Value>.Loader)``.
    @inlinable
    @inline(__always)
    public func value(
        for key: Key,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await self.memory.value(for: key, options: options, loader: loader)
    }

    /// Returns the values of several keys, and loads those together that are neither in memory nor in the tier.
    ///
    /// The loader is called once, with the keys that no other process is loading. All keys share the round trips to the
    /// tier; their locks are requested at the same time. Keys that another process leaves unloaded are loaded together
    /// in a further call.
    ///
    /// - Parameters:
    ///   - keys: The keys, in any order and any number.
    ///   - options: Options of the entries; `nil` for the cache's options.
    ///   - loader: Loads the missing values. Keys that are missing in the result have no value.
    /// - Returns: The values of the keys that have one.
    /// - Throws: As ``Cache/values(for:options:loader:)-(_,_,Cache<Key,Value>.BatchLoader)``.
    @inlinable
    public func values(
        for keys: some Sequence<Key>,
        options: CacheOptions? = nil,
        loader: @escaping Cache<Key, Value>.BatchLoader
    ) async throws -> [Key: Value] {
        try await self.memory.values(for: keys, options: options, loader: loader)
    }

    /// Returns the values of several keys, and loads the missing ones together.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - options: Options of the entries; `nil` for the cache's options.
    ///   - loader: Loads the missing values.
    /// - Returns: The values of the keys that have one.
    /// - Throws: As ``Cache/values(for:options:loader:)-(_,_,Cache<Key,Value>.BatchLoader)``.
    @inlinable
    public func values(
        for keys: some Sequence<Key>,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> [Key: Value] {
        try await self.memory.values(for: keys, options: options) { keys, _ in try await loader(keys) }
    }

    /// Returns the value of a key if the memory of this process has a fresh one.
    ///
    /// - Parameter key: The key.
    /// - Returns: The value; always `nil` unless the cache's ``CacheOptions/consistency`` is `memory`.
    public func cached(_ key: Key) -> Value? { self.memory.cached(key) }

    /// Returns whether the memory of this process has a fresh value of a key.
    ///
    /// Does not count as a read.
    ///
    /// - Parameter key: The key.
    /// - Returns: Whether ``cached(_:)`` would return a value. ``get(_:)`` may still find one in the tier.
    public func contains(_ key: Key) -> Bool { self.memory.contains(key) }
}

extension CacheService {
    /// Creates a cache that is shared with other processes.
    ///
    /// - Parameters:
    ///   - name: The name, the same in all processes: 1 to ``CacheLimits/maximumNamespace`` bytes.
    ///   - value: The type of values.
    ///   - key: The type of keys.
    ///   - codec: Encodes values; the same in all processes.
    ///   - configure: Changes the default configuration.
    /// - Returns: The cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the service has no tier, the name is
    ///   in use, or a setting is out of range.
    public func sharedCache<Key: CacheKey, Value: Sendable>(
        _ name: String,
        of value: Value.Type = Value.self,
        keyedBy key: Key.Type = Key.self,
        codec: some CacheCodec<Value>,
        configure: (inout CacheConfiguration<Key, Value>) -> Void = { _ in }
    ) throws(CacheError) -> SharedCache<Key, Value> {
        guard let tier = self.tier else {
            throw CacheError(
                .invalidArgument,
                "a shared cache needs a tier, and this service has only locks; pass cachesURL: or set HOLDFAST_CACHES_STORE "
                    + "to memory:, \(StoreKind.with(.caches, .service).forms), or use CacheService(tier:bus:locks:)"
            )
        }
        guard codec.id > 0 else { throw CacheError(.invalidArgument, "a codec's id must be 1 to 255") }
        var configuration = CacheConfiguration<Key, Value>()
        configuration.guardsLoadsWithLocks = self.configuration.guardsLoadsWithLocks
        configure(&configuration)
        try configuration.validate()
        guard !configuration.guardsLoadsWithLocks || self.locks != nil else {
            throw CacheError(.invalidArgument, "guardsLoadsWithLocks needs a lock service; pass locks: to CacheService")
        }
        try Self.check(name)
        let tierClient = TierClient(name, configuration: configuration, codec: codec, tier: tier, service: self)
        let memory = Cache(name: name, configuration: configuration, service: self, tierClient: tierClient)
        let shared = SharedCache(memory, tierClient: tierClient)
        _ = try self.add(memory) { try await shared.remove($0) }
        return shared
    }

    /// Creates a cache that is shared with other processes and stores values as JSON.
    ///
    /// - Parameters:
    ///   - name: The name, the same in all processes: 1 to ``CacheLimits/maximumNamespace`` bytes.
    ///   - value: The type of values.
    ///   - key: The type of keys.
    ///   - configure: Changes the default configuration.
    /// - Returns: The cache.
    /// - Throws: As ``sharedCache(_:of:keyedBy:codec:configure:)``.
    public func sharedCache<Key: CacheKey, Value: Codable & Sendable>(
        _ name: String,
        of value: Value.Type = Value.self,
        keyedBy key: Key.Type = Key.self,
        configure: (inout CacheConfiguration<Key, Value>) -> Void = { _ in }
    ) throws(CacheError) -> SharedCache<Key, Value> {
        try self.sharedCache(name, of: value, keyedBy: key, codec: JSONCacheCodec<Value>(), configure: configure)
    }
}

// Reading entries without a loader.
extension SharedCache {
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
        if let check = PartCheck(self.memory, level: consistency) {
            await check.dropOutdatedEntries(of: [self.memory.box(key)])
        }
        if consistency == .memory, let value = self.memory.cachedAtAnyLevel(key) { return value }
        let boxed = self.memory.box(key)
        if consistency == .confirmed { self.memory.observe(key, hash: boxed.hash) }
        let content = try await self.memory.calls.counting(.read, askedToWait: self.options.hardTimeout) {
            try await self.content(of: boxed, consistency: consistency)
        }
        return try? content?.get(as: Value.self)
    }

    /// Returns the fresh content of a key that memory cannot answer for.
    private func content(of key: BoxedKey, consistency: CacheOptions.Consistency) async throws -> BoxedContent? {
        switch consistency {
        case .memory: break
        case .confirmed:
            let requirement = self.memory.requirement(.confirmed)
            let read = ConsistentRead(cache: self.memory, requirement: requirement, options: self.options)
            if let content = try await read.confirm([key], tags: self.memory.tags(of:))[key] { return content }
            self.memory.countMiss(of: key)
            return nil
        case .source:
            throw CacheError(.invalidArgument, "a read from the source needs a loader; use value(for:options:loader:)")
        }
        if let queued = self.memory.queuedWrite(of: key) { return queued }
        let lookups = try await self.memory.fetch(
            [key],
            from: self.tierClient,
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
