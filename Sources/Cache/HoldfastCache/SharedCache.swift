// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem

/// A cache that several processes share: memory in each process, in front of a shared tier.
///
/// ```swift
/// let redis = try RedisCacheConnection(url: url)
/// let caches = try CacheService(tier: RedisCacheTier(redis), bus: RedisCacheBus(redis), locks: locks)
/// let products = try caches.sharedCache("products", of: Product.self, keyedBy: Int.self) {
///     $0.options.timeToLive = .seconds(60)
/// }.withLoader { id in
///     try await database.product(id)
/// }
/// let product = try await products.value(for: 42)
/// try await products.remove(42)  // here, in the tier, and in the memory of every other process
/// ```
///
/// Create shared caches with ``CacheService/sharedCache(_:of:keyedBy:codec:configure:)``. All processes must configure
/// a cache alike. ``AsyncCache`` has the calls.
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
/// sooner. The value of a load that takes longer than the `hardTimeout` of its cache is therefore not shared.
///
/// **Write-behind.** A change in a write-behind queue is treated as the value of the source, even after a `set`.
public final class SharedCache<Key: CacheKey, Value: Sendable>: AsyncCache {
    /// The entries of the cache.
    @_documentation(visibility: internal)
    public let storage: CacheStorage<Key, Value>

    init(_ memory: Cache<Key, Value>) { self.storage = CacheStorage(memory: memory) }
}

extension CacheService {
    /// Creates a cache that is shared with other processes.
    ///
    /// - Parameters:
    ///   - name: The name, the same in all processes: 1 to `CacheLimits.maximumNamespace` bytes.
    ///   - value: The type of values.
    ///   - key: The type of keys.
    ///   - codec: Encodes values; the same in all processes.
    ///   - configure: Changes the default configuration.
    /// - Returns: The cache.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when the service has no tier, the name is
    ///   in use, a setting is out of range, or the values are or contain objects that can change.
    @inlinable
    public func sharedCache<Key: CacheKey, Value: Sendable>(
        _ name: String,
        of value: Value.Type = Value.self,
        keyedBy key: Key.Type = Key.self,
        codec: some CacheCodec<Value>,
        configure: (inout CacheConfiguration<Key, Value>) -> Void = { _ in }
    ) throws(CacheError) -> SharedCache<Key, Value> {
        try self.makeSharedCache(name, codec: codec, makeAccessor: { $0.accessor }, configure: configure)
    }

    @usableFromInline
    func makeSharedCache<Key: CacheKey, Value>(
        _ name: String,
        codec: some CacheCodec<Value>,
        makeAccessor: TypedMemory<Key, Value>.MakeAccessor,
        configure: (inout CacheConfiguration<Key, Value>) -> Void
    ) throws(CacheError) -> SharedCache<Key, Value> {
        guard let tier = self.tier else {
            throw CacheError(
                .invalidArgument,
                "a shared cache needs a tier, and this service has only locks; pass cachesURL: or set HOLDFAST_CACHES_STORE "
                    + "to memory:, \(StoreKind.with(.caches, .service).forms), or use CacheService(tier:bus:locks:)"
            )
        }
        guard codec.id > 0 else { throw CacheError(.invalidArgument, "a codec's id must be 1 to 255") }
        if let type = ValueShape(of: codec).mutableClass {
            throw CacheError(
                .invalidArgument,
                "all readers of \(name) in a process would share one \(type), and see each other's changes of it; "
                    + "cache a structure, or a class whose properties are all `let`"
            )
        }
        var configuration = CacheConfiguration<Key, Value>()
        configuration.guardsLoadsWithLocks = self.configuration.guardsLoadsWithLocks
        configure(&configuration)
        try configuration.validate()
        guard !configuration.guardsLoadsWithLocks || self.locks != nil else {
            throw CacheError(.invalidArgument, "guardsLoadsWithLocks needs a lock service; pass locks: to CacheService")
        }
        guard configuration.encryption == nil || !tier.traits.servers.contains(where: \.hasForeignKeys) else {
            throw CacheError(.invalidArgument, "a cache that is shared with another language cannot have encryption")
        }
        try Self.check(name)
        let tierClient = try TierClient(name, configuration: configuration, codec: codec, tier: tier, service: self)
        let memory = Cache(
            name: name,
            configuration: configuration,
            sharing: .init(tierClient: tierClient),
            service: self,
            makeAccessor: makeAccessor
        )
        // The versions in memory are those of the former names.
        tierClient.names?.watchSecret { [generations = memory.core.generations] in generations.requireRevalidation() }
        let shared = SharedCache(memory)
        _ = try self.add(memory) { try await shared.remove($0) }
        return shared
    }

    /// Creates a cache that is shared with other processes and stores values as JSON.
    ///
    /// - Parameters:
    ///   - name: The name, the same in all processes: 1 to `CacheLimits.maximumNamespace` bytes.
    ///   - value: The type of values.
    ///   - key: The type of keys.
    ///   - configure: Changes the default configuration.
    /// - Returns: The cache.
    /// - Throws: As ``sharedCache(_:of:keyedBy:codec:configure:)``.
    @inlinable
    public func sharedCache<Key: CacheKey, Value: Codable & Sendable>(
        _ name: String,
        of value: Value.Type = Value.self,
        keyedBy key: Key.Type = Key.self,
        configure: (inout CacheConfiguration<Key, Value>) -> Void = { _ in }
    ) throws(CacheError) -> SharedCache<Key, Value> {
        try self.sharedCache(name, of: value, keyedBy: key, codec: JSONCacheCodec<Value>(), configure: configure)
    }
}
