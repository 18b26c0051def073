// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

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
public final class SharedCache<Key: CacheKey, Value: Sendable>: Sendable {
    /// The memory of this process, which also runs the loads.
    @usableFromInline
    package let memory: Cache<Key, Value>
    let tierClient: TierClient<Key, Value>

    init(_ memory: Cache<Key, Value>, tierClient: TierClient<Key, Value>) {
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
    /// those of the lock, a second read and a write.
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
    /// tier; their locks are requested at the same time.
    ///
    /// - Parameters:
    ///   - keys: The keys, in any order and any number.
    ///   - options: Options of the entries; `nil` for the cache's options.
    ///   - loader: Loads the missing values. Keys that are missing in the result have no value.
    /// - Returns: The values of the keys that have one.
    /// - Throws: As ``Cache/values(for:options:loader:)-(_,_,Cache<Key,Value>.BatchLoader)``.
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
                "a shared cache needs a tier: CacheService(tier:bus:locks:), or a URL with redis:, file: or memory:"
            )
        }
        guard codec.id > 0 else { throw CacheError(.invalidArgument, "a codec's id must be 1 to 255") }
        var configuration = CacheConfiguration<Key, Value>()
        configure(&configuration)
        try configuration.validate()
        try Self.check(name)
        let tierClient = TierClient<Key, Value>(
            namespace: name,
            tier: tier,
            bus: self.bus,
            recovery: InvalidationRecovery(name, tier: tier, service: self),
            codec: codec,
            packing: ValuePacking(configuration),
            validation: configuration.validation,
            maximumValue: configuration.maximumSharedValue,
            writer: self.name,
            loadLease: configuration.loadLease,
            keyName: { $0.name },
            keyNamed: { Key(cacheKey: $0) },
            group: configuration.group,
            meter: LayerMeter(cache: name, clock: self.clock, observer: self.observer)
        )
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

// Reading and changing entries without a loader.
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
        switch consistency {
        case .memory: if let value = self.memory.cachedAtAnyLevel(key) { return value }
        case .confirmed:
            let requirement = self.memory.requirement(.confirmed)
            let read = ConsistentRead(cache: self.memory, requirement: requirement, options: self.options)
            self.memory.observe(key, hash: Cache<Key, Value>.hash(key))
            if let content = try await read.confirm([key])[key] { return try? content.get() }
            self.memory.countMiss(of: key)
            return nil
        case .source:
            throw CacheError(.invalidArgument, "a read from the source needs a loader; use value(for:options:loader:)")
        }
        switch self.memory.source?.behind?.pending(key) {
        case .set(let value)?: return value
        case .remove?: return nil
        case nil: break
        }
        let name = self.tierClient.keyName(key)
        let watch = self.tierClient.watches.begin(name)
        defer { self.tierClient.watches.end(watch, of: name) }
        let generation = self.memory.generations.current
        let outer = RunningLoader.reading(self.memory.dependents)
        let lookup = await self.tierClient.lookUp(name, mayUseReplica: true)
        self.memory.count(lookup)
        self.memory.dropUnconfirmed(key, by: lookup, since: generation)
        switch lookup {
        case .nothing: return nil
        case .unreadable:
            guard case .value(let value)? = self.memory.reclaim(key, hash: Cache<Key, Value>.hash(key)) else {
                return nil
            }
            return value
        case .unavailable(let error): throw error
        case .found(let found):
            outer?.inherit(found.metadata.tags, from: self.memory)
            let update = self.memory.update(from: found, options: self.options, since: generation)
            self.memory.apply(update, to: key, watch: watch, supersedesLoads: false)
            guard found.freshness == .fresh, case .value(let value) = found.content else { return nil }
            return value
        }
    }

    /// Stores a value in the tier and in memory, and notifies the other processes.
    ///
    /// The source does not change. To write the value there too, use ``writeToSource(_:for:options:)``.
    ///
    /// Needs two round trips, and two more if the tier switches to another store meanwhile. Loads of the key in
    /// progress, in any process, do not replace the value.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, and nothing has changed; or with a code
    ///   of the tier. In that case the key is removed, as after an error of ``remove(_:)-(Key)``.
    public func set(_ value: Value, for key: Key, options: CacheOptions? = nil) async throws {
        try await self.set(value, for: key, options: options, purpose: .change)
    }

    func set(_ value: Value, for key: Key, options: CacheOptions?, purpose: TierWrite.Purpose) async throws {
        try await self.withChange(of: key, options: options) { change in
            var change = change
            change.purpose = purpose
            try await self.forgetOnFailure(change, removesKey: true) {
                for _ in 0..<CacheLimits.maximumSwitchAttempts {
                    let generation = try await self.tierClient.ask(.read) { [name = change.name] in
                        try await $0.read([name], in: self.name, for: .lookup).marks.current
                    }
                    if try await self.write(value, as: change, generation: generation, if: .always) { return }
                    // The tier switched to another store, which does not know the generation.
                }
                throw CacheError(
                    .tierUnavailable,
                    "the shared tier switched to another store during each attempt"
                )
            }
        }
    }

    /// Replaces a value by a new one that is computed from it, or removes it, also when other processes change it at
    /// the same time.
    ///
    /// Needs two round trips for each attempt, and one more when the old value had tags that the new one does not have.
    /// Loads of the key in progress, in any process, do not replace the value.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the new entry; `nil` for the cache's options.
    ///   - makeValue: Computes the new value from the present fresh value, if there is one; `nil` removes the entry.
    ///     Called again when the entry was changed meanwhile.
    /// - Returns: The new value.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict`` after a hundred attempts,
    ///   ``CacheError/Code/invalidArgument``, or the error of `makeValue`, and nothing has changed; or ``CacheError`` with
    ///   a code of the tier, and it is unknown whether the entry has changed.
    @discardableResult
    public func update(
        _ key: Key,
        options: CacheOptions? = nil,
        _ makeValue: (Value?) throws -> Value?
    ) async throws -> Value? {
        try await self.withChange(of: key, options: options) { initial in
            var change = initial
            let outer = RunningLoader.reading(self.memory.dependents)
            var pauses = CacheLimits.pausesBetweenAttempts
            var generator = SystemRandomNumberGenerator()
            for _ in 0..<CacheLimits.maximumAttempts {
                change.generation = self.memory.generations.current
                let lookup = await self.tierClient.lookUp(change.name)
                if case .unavailable(let error) = lookup { throw error }
                guard self.tierClient.mayReplace(lookup) else {
                    throw CacheError(
                        .invalidArgument,
                        "the entry is not of type \(Value.self); set or remove it to replace it"
                    )
                }
                var old: Value?
                if case .found(let entry) = lookup, entry.freshness == .fresh, case .value(let value) = entry.content {
                    old = value
                    outer?.inherit(entry.metadata.tags, from: self.memory)
                }
                let new = try makeValue(old)
                let isDone = try await self.forgetOnFailure(change, removesKey: false) {
                    guard try await self.replace(lookup.keyState ?? .empty, with: new, as: change) else { return false }
                    guard case .found(let entry) = lookup, old != nil,
                        try await self.tierClient.isInvalid(entry, besides: change.options.tags)
                    else { return true }
                    // The old value was invalidated while the new one was made of it.
                    try await self.remove(key)
                    return false
                }
                if isDone { return new }
                try await self.memory.service.clock.sleeper.sleep(for: pauses.next(using: &generator))
            }
            throw CacheError(.conflict, Self.conflict)
        }
    }

    /// A change of one key by this process, from the first read of the tier until the new value is in memory.
    private struct Change {
        let key: Key
        /// The name of the key in the tier.
        let name: String
        let options: CacheOptions
        /// Receives changes of the key by other processes.
        let watch: KeyWatch
        /// The invalidation generation of this process before the change.
        var generation: UInt64
        /// The number of the last failed removal before the change, which replaces it.
        let pending: UInt64
        var purpose = TierWrite.Purpose.change
    }

    private static var conflict: String { "other writers changed the entry during each attempt" }

    /// Changes a key, and watches meanwhile what other processes change.
    private func withChange<Result>(
        of key: Key,
        options: CacheOptions?,
        _ body: (Change) async throws -> Result
    ) async throws -> Result {
        let options = options ?? self.options
        try options.validate()
        self.memory.passUpwards(options.tags)
        let name = self.tierClient.keyName(key)
        let watch = self.tierClient.watches.begin(name)
        defer { self.tierClient.watches.end(watch, of: name) }
        let (generation, pending) = (self.memory.generations.current, self.tierClient.recovery.pending.last)
        return try await body(
            Change(key: key, name: name, options: options, watch: watch, generation: generation, pending: pending)
        )
    }

    /// Writes to the tier; all processes forget the key after an error that leaves the result unknown.
    ///
    /// - Parameters:
    ///   - change: The key.
    ///   - removesKey: Whether the entry in the tier has to go too, because it is older than the change.
    ///   - write: Writes.
    /// - Returns: Its result.
    /// - Throws: Its error.
    private func forgetOnFailure<Result>(
        _ change: Change,
        removesKey: Bool,
        write: () async throws -> Result
    ) async throws -> Result {
        do {
            return try await write()
        } catch {
            // Errors of the codec and of the validation come before the write.
            guard error is CancellationError || (error as? CacheError).map({ $0.code != .invalidArgument }) ?? false
            else { throw error }
            if removesKey {
                self.tierClient.recovery.add(keys: [change.name], after: error)
            } else {
                self.tierClient.publish(.changed(key: change.name, version: .max))
            }
            self.tierClient.watches.distrust(change.name)
            self.memory.remove(change.key)
            throw error
        }
    }

    /// Writes a value in place of what was read, or removes that, if it is still there.
    ///
    /// - Returns: Whether it was.
    private func replace(_ keyState: KeyState, with new: Value?, as change: Change) async throws -> Bool {
        if let new {
            return try await self.write(
                new,
                as: change,
                generation: keyState.generation,
                if: .version(keyState.version)
            )
        }
        guard let removal = self.tierClient.removal(of: change.name, at: keyState) else { return false }
        let replies = try await self.tierClient.ask(.write) { try await $0.write([removal], in: self.name) }
        guard case .written(let version)? = replies.first else { return false }
        self.tierClient.changed(change.name, version: version)
        self.memory.remove(change.key)
        self.tierClient.publish(.changed(key: change.name, version: version))
        return true
    }

    /// Writes a value to the tier and, if the tier accepts it, to memory.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - change: The key, and the lifetime of the value.
    ///   - generation: The tier's invalidation generation before the value was made.
    ///   - condition: When the write takes effect.
    /// - Returns: Whether the tier accepted it.
    /// - Throws: ``CacheError``, or the error of the codec.
    private func write(
        _ value: Value,
        as change: Change,
        generation: UInt64,
        if condition: TierWrite.Condition
    ) async throws -> Bool {
        let content = Content.value(value)
        let now = self.memory.now
        let lifetime = Lifetime(change.options, isNegative: content.isNegative, now: now)
        let metadata = EntryMetadata(lifetime, now: now, tags: change.options.tags)
        guard
            var write = try self.tierClient.write(
                content,
                for: change.name,
                metadata: metadata,
                generation: generation,
                if: condition
            )
        else {
            throw CacheError(
                .invalidArgument,
                "the value has more than \(self.tierClient.maximumValue) bytes (maximumSharedValue)"
            )
        }
        write.purpose = change.purpose
        let replies = try await self.tierClient.ask(.write) { [write] in try await $0.write([write], in: self.name) }
        guard case .written(let version)? = replies.first else { return false }
        let update = Cache<Key, Value>.TierUpdate(
            content: content,
            version: version,
            lifetime: lifetime.inMemory(for: change.options.memoryTimeToLive, from: now),
            tags: change.options.tags,
            generation: change.generation,
            origin: .set
        )
        self.tierClient.recovery.settle(keys: [change.name], upTo: change.pending)
        self.tierClient.changed(change.name, version: version)
        self.memory.apply(update, to: change.key, watch: change.watch, supersedesLoads: true)
        self.tierClient.publish(.changed(key: change.name, version: version))
        return true
    }

    /// Removes a key from the cache of all processes.
    ///
    /// To remove it from the source too, use ``removeFromSource(_:)``.
    ///
    /// Needs one round trip. Loads of the key in progress, in any process, are not stored.
    ///
    /// - Parameter key: The key.
    /// - Throws: ``CacheError`` with a code of the tier, or `CancellationError`. The service then repeats the removal
    ///   until the tier has it. This process does not get the old value meanwhile; others may.
    public func remove(_ key: Key) async throws { try await self.remove([key]) }

    /// Removes keys from the cache of all processes.
    ///
    /// Needs one round trip for ``CacheLimits/maximumBatch`` keys. The tier keeps a small tombstone for each key,
    /// whether it was there or not, for an hour and a minute: longer than any load (``CacheLimits/longestLoad``). An
    /// entry with a shorter lifetime that is written over a tombstone costs readers of a Redis tier a second round trip
    /// during that time.
    ///
    /// - Parameter keys: The keys.
    /// - Throws: As ``remove(_:)-(Key)``.
    public func remove(_ keys: some Sequence<Key>) async throws {
        let keys = Array(keys)
        var left = keys[...]
        let pending = self.tierClient.recovery.pending.last
        do {
            // The tier first; otherwise a reader could bring the old value from there back into memory.
            for batch in keys.batches {
                let names = batch.map(self.tierClient.keyName)
                let versions = try await self.tierClient.ask(.removal) {
                    try await $0.remove(names, in: self.name, keepFor: CacheLimits.tombstoneTTL)
                }
                self.tierClient.recovery.settle(keys: names, upTo: pending)
                for (text, version) in zip(names, versions) { self.tierClient.changed(text, version: version) }
                for key in batch { self.memory.remove(key) }
                for (text, version) in zip(names, versions) {
                    self.tierClient.publish(.changed(key: text, version: version))
                }
                left = left.dropFirst(batch.count)
            }
        } catch {
            let names = left.map(self.tierClient.keyName)
            self.tierClient.recovery.add(keys: names, after: error)
            for text in names { self.tierClient.watches.distrust(text) }
            for key in left { self.memory.remove(key) }
            throw error
        }
    }

    /// Makes a value stale in all processes: the next read loads the key, and returns the old value if the load fails
    /// and the options allow it.
    ///
    /// Needs two round trips, and two more for each change by others meanwhile. Loads of the key in progress, in any
    /// process, are not stored. If the key has no entry, this leaves a tombstone as ``remove(_:)-(Key)`` does.
    ///
    /// - Parameter key: The key.
    /// - Throws: ``CacheError`` with a code of the tier, or ``CacheError/Code/conflict``. In that case the value is
    ///   stale in this process, and the service removes the key from the tier as soon as it can.
    public func expire(_ key: Key) async throws {
        defer { self.memory.expire(key) }
        do {
            try await self.expireInTier(key)
        } catch {
            let name = self.tierClient.keyName(key)
            self.tierClient.recovery.add(keys: [name], after: error)
            self.tierClient.watches.distrust(name)
            throw error
        }
    }

    private func expireInTier(_ key: Key) async throws {
        let name = self.tierClient.keyName(key)
        var pauses = CacheLimits.pausesBetweenAttempts
        var generator = SystemRandomNumberGenerator()
        for _ in 0..<CacheLimits.maximumAttempts {
            switch await self.tierClient.lookUp(name) {
            case .unavailable(let error): throw error
            // Another process may be loading it, or only this process does not use the entry after an outage.
            case .nothing, .unreadable: return try await self.remove(key)
            case .found(let found):
                guard let metadata = found.metadata.expired(at: found.age),
                    let write = try self.tierClient.write(
                        found.content,
                        for: name,
                        metadata: metadata,
                        generation: found.generation,
                        if: .version(found.keyState.version)
                    )
                else { return try await self.remove(key) }
                let replies = try await self.tierClient.ask(.write) { try await $0.write([write], in: self.name) }
                if case .written(let version)? = replies.first {
                    self.tierClient.changed(name, version: version)
                    self.memory.expire(key)
                    return self.tierClient.publish(.expired(key: name, version: version))
                }
            }
            try await self.memory.service.clock.sleeper.sleep(for: pauses.next(using: &generator))
        }
        throw CacheError(.conflict, Self.conflict)
    }

    // MARK: - Invalidation

    /// Invalidates all entries that carry a tag, in all processes.
    ///
    /// Needs one round trip for any number of entries. Values with the tag that are being loaded in any process are not
    /// stored. New callers do not join such loads, as described for ``Cache/invalidate(tag:)``.
    ///
    /// - Parameter tag: The tag.
    /// - Throws: As ``remove(_:)-(Key)``.
    public func invalidate(tag: String) async throws {
        try await self.invalidate(.tag(tag)) { self.memory.invalidate(tag: tag) }
    }

    /// Removes all entries whose key starts with a prefix, in all processes.
    ///
    /// Needs one round trip for any number of entries.
    ///
    /// - Parameter prefix: The prefix, compared by bytes after Unicode normalization.
    /// - Throws: As ``remove(_:)-(Key)``.
    public func invalidate(prefix: String) async throws {
        try await self.invalidate(.prefix(prefix)) { self.memory.invalidate(prefix: prefix) }
    }

    /// Removes all entries, in all processes.
    ///
    /// Needs one round trip.
    ///
    /// - Throws: As ``remove(_:)-(Key)``.
    public func invalidateAll() async throws {
        try await self.invalidate(.all) { self.memory.invalidateAll() }
    }

    private func invalidate(_ scope: InvalidationScope, locally: () -> Void) async throws {
        // Memory again after the tier, because a reader may have brought old values back meanwhile.
        defer { locally() }
        let pending = self.tierClient.recovery.pending.last
        do {
            for scope in scope.unicodeForms {
                let generation = try await self.tierClient.ask(.removal) {
                    try await $0.invalidate(scope, in: self.name, keepFor: CacheLimits.markLife)
                }
                locally()
                self.tierClient.publish(.invalidated(scope, generation: generation))
            }
            self.tierClient.recovery.settle(scope, upTo: pending)
        } catch {
            self.tierClient.recovery.add(scope, after: error)
            throw error
        }
    }
}
