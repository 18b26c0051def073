// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
public import Synchronization

/// A cache in the memory of this process that loads each missing value once, however many callers ask for it.
///
/// Create caches with ``CacheService``. Reads from memory and changes work at any time; loads need the service to run.
///
/// Guarantees:
///
/// - At most one load of a key is in progress in this process. Exceptions are loads that were abandoned, and loads that
///   began before the key was changed or one of its tags was invalidated.
/// - All callers of a load get the same value or the same error.
/// - A value that was loaded before an invalidation is not stored after it.
/// - What a loader returns after its cancellation is not stored.
/// - A loader that never returns frees its key at ``CacheOptions/hardTimeout``.
///
/// The cache may evict any entry, does not notice changes of the source between invalidations, and cannot stop a loader
/// that ignores cancellation.
public final class Cache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline
    typealias Shard = MemoryShard<Key, Value>

    /// The cache's name.
    public let name: String
    /// Options of entries whose call or loader sets none.
    public let options: CacheOptions
    /// The times of `options` in nanoseconds.
    @usableFromInline
    let rule: LifetimeRule
    @usableFromInline
    let service: CacheService
    @usableFromInline
    let generations = Generations()
    /// The caches whose loaders read this one.
    let dependents = DependentCaches()
    let counts = CacheCounts()
    @usableFromInline
    let batchSurplus = BatchSurplus()
    let calls: CallMonitor
    /// Scheduled invalidations.
    let plans = InvalidationPlans<Key>()
    @usableFromInline
    let weigher: (@Sendable (Key, Value) -> Int)?
    /// The largest total weight of the entries.
    let capacity: Int
    /// Measures the memory of entries.
    let sizer: EntrySizer<Key, Value>
    @usableFromInline
    let onRemoval: (@Sendable (Key, Value, RemovalCause) -> Void)?
    /// ``CacheConfiguration/validation``.
    @usableFromInline
    let validation: (@Sendable (Value) throws -> Void)?
    let eviction: Eviction
    @usableFromInline
    let access = AccessObservation<Key>()
    /// Statistics by groups of keys; `nil` unless ``CacheConfiguration/group`` is set.
    @usableFromInline
    let groups: GroupTable?
    /// The string of a key; `nil` unless keys are ``CacheKey``s.
    let keyName = (Key.self as? any CacheKey.Type)?.naming(Key.self)
    /// The shared tier; `nil` for a cache of this process only.
    let tierClient: TierClient?
    let feeds: FeedBacklogs
    /// The other processes of a broadcast cache; `nil` for all other caches.
    @usableFromInline
    let peers: BusPeers<Key>?
    /// Whether the cache's consistency level lets memory alone answer a read.
    @usableFromInline
    let answersFromMemory: Bool
    /// Whether other processes can change entries, so that a read under a lock has to ask the tier.
    @usableFromInline
    let hasTier: Bool
    /// The writer of the source; `nil` unless ``CacheConfiguration/writing`` is set.
    let source: SourceAccess<Key, Value>?
    let shards: [LockedShard<Key, Value>]
    let shardAccess: ShardAccess
    /// The same shards without reference counting, which would make threads that use one shard wait for each other.
    @usableFromInline
    let unretainedShards: [Unmanaged<LockedShard<Key, Value>>]
    @usableFromInline
    let mask: UInt64
    /// Whether entries carry tags by default.
    @usableFromInline
    let isTagged: Bool
    @usableFromInline
    let keyTags: KeyTags<Key>
    /// Whether a value can stand for an absent one, as `nil` of an optional does.
    @usableFromInline
    let isOptional = Content<Value>.isOptional

    init(
        name: String,
        configuration: CacheConfiguration<Key, Value>,
        service: CacheService,
        tierClient: TierClient? = nil,
        peers: BusPeers<Key>? = nil,
        shardAccess: ShardAccess = ShardAccess()
    ) {
        self.shardAccess = shardAccess
        self.name = name
        self.tierClient = tierClient
        self.feeds = tierClient?.feeds ?? FeedBacklogs(clock: service.clock)
        self.peers = peers
        self.hasTier = tierClient != nil
        let level = configuration.options.consistency
        self.answersFromMemory = level == .memory || level == .confirmed && tierClient == nil
        self.source = SourceAccess(configuration, name: name, service: service)
        self.options = configuration.options
        self.rule = LifetimeRule(configuration.options)
        self.isTagged = !configuration.options.tags.isEmpty
        self.keyTags = KeyTags(configuration.tags)
        self.service = service
        self.calls = CallMonitor(clock: service.clock)
        let sizer = EntrySizer(configuration)
        self.sizer = sizer
        if configuration.capacity.isBytes {
            self.weigher = { sizer.weight($0, value: $1) }
        } else {
            self.weigher = configuration.weigher
        }
        self.capacity = configuration.capacity.limit
        self.onRemoval = configuration.onRemoval
        self.validation = configuration.validation
        self.eviction = configuration.eviction
        self.groups = configuration.group.map { group in GroupTable { group($0.unboxed()) } }
        let count = configuration.shardCount
        self.mask = UInt64(count - 1)
        // The first shards get the remainder.
        let (each, remainder) = configuration.capacity.limit.quotientAndRemainder(dividingBy: count)
        let capacities = (0..<count).map { each + ($0 < remainder ? 1 : 0) }
        self.shards = configuration.eviction.policies(capacities, seed: { service.random() }).map {
            LockedShard<Key, Value>(
                Shard(
                    $0,
                    now: service.clock.now,
                    seed: service.random(),
                    usesSlowPathOnly: configuration.group != nil,
                    processors: configuration.isLarge ? Processor.count : 1
                )
            )
        }
        self.unretainedShards = self.shards.map { Unmanaged.passUnretained($0) }
        if configuration.capacity.isBytes { self.changeAll { shard, _ in shard.table.weighsBytes = true } }
    }

    @inlinable
    static func hash(_ key: Key) -> UInt64 { BoxedKey.hash(of: key) }

    /// Runs a closure with exclusive access to the shard that holds a key.
    @inlinable
    @inline(__always)
    func locked<Result: Sendable>(_ hash: UInt64, body: (inout Shard) -> Result) -> Result {
        // The cache keeps its shards alive for as long as it lives itself.
        self.unretainedShards[Int(truncatingIfNeeded: hash & self.mask)]._withUnsafeGuaranteedRef { $0.withLock(body) }
    }

    /// Reads a key without exclusive access, beside other readers.
    @inlinable
    @inline(__always)
    func fastRead(_ key: Key, hash: UInt64, revalidateBelow: UInt64, by reader: FastReader) -> Shard.FastRead {
        self.observe(key, hash: hash)
        return self.unretainedShards[Int(truncatingIfNeeded: hash & self.mask)]._withUnsafeGuaranteedRef {
            $0.fastRead(key, hash: hash, revalidateBelow: revalidateBelow, by: reader) { self.now }
        }
    }

    /// Returns whether a loader of this process is running for a key.
    package func isCallingLoader(for key: Key) -> Bool {
        let key = self.box(key)
        return self.locked(key.hash) { $0.table.loads.open(key)?.isCallingLoader.load(ordering: .relaxed) ?? false }
    }

    /// Whether the reads of the cache are being observed.
    package var isObserved: Bool { self.access.isActive.load(ordering: .relaxed) }

    /// Records a read while the reads of the cache are observed.
    @inlinable
    @inline(__always)
    func observe(_ key: Key, hash: UInt64) {
        if self.access.isActive.load(ordering: .relaxed) { self.access.record(key, hash: hash) }
    }

    @inlinable
    func weight(_ key: Key, content: Content<Value>) -> Int {
        guard let weigher = self.weigher else { return 1 }
        guard case .value(let value) = content else { return self.weight(ofAbsent: key) }
        return max(0, weigher(key, value))
    }

    /// The weight of an entry which says that a key has no value.
    @usableFromInline
    func weight(ofAbsent key: Key) -> Int { self.sizer.capacity.isBytes ? self.sizer.weight(key, value: nil) : 1 }

    /// The current time.
    @usableFromInline
    var now: Int64 { self.service.clock.now }

    /// Changes the shard that holds a key.
    ///
    /// Reports and frees removed entries after the lock is released.
    @inlinable
    func change<Result: Sendable>(
        _ hash: UInt64,
        body: (inout Shard, inout Removals<Key, Value>) -> Result
    ) -> Result {
        var removed = Removals<Key, Value>()
        let result = self.locked(hash) { body(&$0, &removed) }
        if let onRemoval = self.onRemoval { removed.announce(to: onRemoval) }
        return result
    }

    /// Changes all shards, one after the other.
    func changeAll(_ body: (inout Shard, inout Removals<Key, Value>) -> Void) {
        for shard in self.shards {
            var removed = Removals<Key, Value>()
            shard.withLock { body(&$0, &removed) }
            if let onRemoval = self.onRemoval { removed.announce(to: onRemoval) }
        }
    }
}

extension Cache: ServedCache {
    var recovery: InvalidationRecovery? { self.tierClient?.recovery }

    func invalidateEverywhere(tag: String) async throws {
        guard let tierClient = self.tierClient else { return self.invalidate(tag: tag) }
        try await TierChange(self, tierClient: tierClient).invalidate([.tag(tag)])
    }

    func sweep() {
        let now = self.service.clock.now
        var oldestLoad = self.generations.current
        self.changeAll { shard, removed in
            shard.expire(now: now, removed: &removed)
            oldestLoad = min(oldestLoad, shard.table.loads.oldestGeneration ?? .max)
        }
        self.generations.forgetTags(upTo: oldestLoad)
        self.tierClient?.missed.settle()
        self.tierClient?.retention?.sweep(in: self.service)
    }

    func stop() {
        var loads: [InFlightLoad] = []
        self.changeAll { shard, _ in loads += shard.table.loads.closeAll() }
        for load in loads { load.complete(.failure(CacheError(.notRunning, "the cache service has stopped"))) }
    }
}

// Reading and changing entries without a loader.
extension Cache {
    /// Returns the value of a key if memory has a fresh one.
    ///
    /// Counts as a read of the entry. Takes about 0.1 µs and allocates nothing.
    ///
    /// - Parameter key: The key.
    /// - Returns: The value; `nil` when memory has none, it is stale, the key is known to have no value, or the cache's
    ///   ``CacheOptions/consistency`` requires the tier or the source.
    @inlinable
    public func cached(_ key: Key) -> Value? {
        guard self.answersFromMemory, !(self.hasTier && self.isReadUnderLock) else { return nil }
        let hash = Self.hash(key)
        let revalidateBelow = self.generations.revalidateBelow
        switch self.fastRead(key, hash: hash, revalidateBelow: revalidateBelow, by: FastReader(countsMisses: true)) {
        case .hit(let value): return value
        case .miss:
            if self.groups != nil { self.countMissInGroup(of: key, hash: hash) }
            return nil
        case .slowPath: return self.cachedOnSlowPath(key, hash: hash, revalidateBelow: revalidateBelow)
        }
    }

    @usableFromInline
    func countMissInGroup(of key: Key, hash: UInt64) {
        self.groups?.count(BoxedKey(key, hash: hash)) { $0.misses &+= 1 }
    }

    @usableFromInline
    func cachedOnSlowPath(_ key: Key, hash: UInt64, revalidateBelow: UInt64) -> Value? {
        let (key, now) = (BoxedKey(key, hash: hash), self.now)
        let outer = RunningLoader.reading(self.dependents)
        let content: BoxedContent? = self.access(key) { entry, table in
            guard let freshness = entry.read(at: now, in: &table), freshness == .fresh || freshness == .refreshing,
                let found = entry.present, found.generation >= revalidateBelow, found.content.hasValue
            else {
                table.counts.misses &+= 1
                return nil
            }
            table.counts.countHit(isNegative: found.content.isNegative)
            outer?.inherit(found.record.tags?.names, from: self)
            return found.content
        }
        self.groups?.count(key) { if content == nil { $0.misses &+= 1 } else { $0.hits &+= 1 } }
        return try? content?.get(as: Value.self)
    }

    /// Returns whether memory has a fresh value of a key.
    ///
    /// Does not count as a read.
    ///
    /// - Parameter key: The key.
    /// - Returns: Whether ``cached(_:)`` would return a value.
    public func contains(_ key: Key) -> Bool {
        guard self.answersFromMemory, !self.isReadUnderLock else { return false }
        let hash = Self.hash(key)
        let now = self.service.clock.now
        let revalidateBelow = self.generations.revalidateBelow
        return self.locked(hash) { shard in
            guard let present = shard.peek(key, hash: hash), case .value = present.0.content else { return false }
            return Self.isFresh(present, at: now) && present.0.generation >= revalidateBelow
                && !present.1.lifetime.isOutdated
        }
    }

    /// Stores a value in the cache only.
    ///
    /// To write it to the source too, use ``writeToSource(_:for:options:)``.
    ///
    /// A load of the key that is in progress continues for its callers, but its value is not stored.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, also with the error of
    ///   ``CacheConfiguration/validation`` as its cause; nothing has changed then.
    @inlinable
    @inline(__always)
    public func set(_ value: Value, for key: Key, options: CacheOptions? = nil) throws(CacheError) {
        if self.validation != nil { try self.validate(value) }
        if options != nil || !self.keyTags.isEmpty || self.keyTags.areSetByLoaders {
            let options = try self.optionsOfWrite(of: key, given: options)
            self.passUpwards(options.tags)
            self.put(value, for: key, rule: LifetimeRule(options), tags: self.generations.tags(options.tags))
        } else {
            if self.isTagged { self.passUpwards(self.options.tags) }
            self.put(
                value,
                for: key,
                rule: self.rule,
                tags: self.isTagged ? self.generations.tags(self.options.tags) : nil
            )
        }
    }

    /// Stores a value with a lifetime and tags.
    @inlinable
    func put(_ value: Value, for key: Key, rule: LifetimeRule, tags: TagSet?) {
        let hash = Self.hash(key)
        let generation = self.generations.current
        let weight = self.weight(key, content: .value(value))
        let now = self.now
        let isNegative = self.isOptional && Content.value(value).isNegative
        if isNegative, rule.skipsNegativeEntries { return self.remove(key) }
        self.change(hash) { shard, removed in
            shard.supersede(key, hash: hash, removed: &removed)
            let attributes = EntryTable.Attributes(
                weight: weight,
                version: shard.nextVersion(),
                generation: generation,
                storedAt: now,
                lifetime: rule.isEndless && !isNegative
                    ? Lifetime() : shard.lifetime(rule, isNegative: isNegative, now: now, loadTime: 0),
                tags: tags
            )
            shard.store(key, hash: hash, content: .value(value), attributes: attributes, removed: &removed)
        }
        self.peers?.changed(key)
    }

    /// Removes a key from the cache only.
    ///
    /// To remove it from the source too, use ``removeFromSource(_:)``.
    ///
    /// A load of the key that is in progress continues for its callers, but its value is not stored, and new callers do
    /// not join it.
    ///
    /// - Parameter key: The key.
    public func remove(_ key: Key) {
        defer { self.peers?.changed(key) }
        let hash = Self.hash(key)
        let now = self.service.clock.now
        self.change(hash) { shard, removed in
            shard.supersede(key, hash: hash, removed: &removed)
            shard.remove(key, hash: hash, event: .init(.removed, at: now), removed: &removed)
        }
    }

    /// Makes a value stale: the next read loads the key, and returns the old value if the load fails and the options
    /// allow it.
    ///
    /// The effect is that of a time to live that ends now. Where the options allow no stale values, the entry is
    /// removed.
    ///
    /// - Parameter key: The key.
    public func expire(_ key: Key) {
        self.expire(self.box(key), olderThan: .max)
        self.peers?.expired(key)
    }

    /// Invalidates all entries that carry a tag.
    ///
    /// Takes the same time for any number of entries, because each entry is checked when it is read. A load in progress
    /// continues for its callers, and its value is not stored if it carries the tag. New callers wait for its end,
    /// and then share the next load.
    ///
    /// The tag is also invalidated in the caches whose loaders have read this one in this process.
    ///
    /// - Parameter tag: The tag.
    public func invalidate(tag: String) {
        self.invalidate(tag: tag, from: .thisProcess)
        self.peers?.invalidated(.tag(tag))
    }

    func invalidate(tag: String, from origin: DependentCaches.Origin) {
        self.generations.invalidate(tag: tag, at: self.service.clock.now)
        let isHidden = self.hidesNames && tag != self.service.sourceTag && tag != CacheLimits.anyTag
        self.dependents.invalidate(tag: tag, isHidden: isHidden, from: origin)
    }

    /// Removes all entries.
    ///
    /// Visits each entry, one shard after the other. After this returns, no new caller gets a value that was stored or
    /// being loaded before.
    public func invalidateAll() {
        self.invalidateMemory()
        self.peers?.invalidated(.all)
    }

    /// Removes all entries of this process.
    func invalidateMemory() {
        self.generations.invalidateAll()
        let now = self.service.clock.now
        self.changeAll { shard, removed in
            shard.supersedeAll(removed: &removed)
            shard.removeAll(.init(.all, at: now), removed: &removed)
        }
    }

    @usableFromInline
    func validate(_ value: Value) throws(CacheError) {
        do { try self.validation?(value) } catch {
            throw CacheError(
                .invalidArgument,
                "the validation of cache '\(self.name)' rejects the value",
                underlying: error
            )
        }
    }

    /// Replaces a value by a new one that is computed from it, also when others change it at the same time.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the new entry; `nil` for the cache's options.
    ///   - change: Computes the new value from the present fresh value, if there is one; `nil` removes the entry.
    ///     Called without a lock, and again when the entry was changed meanwhile.
    /// - Returns: The new value.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict`` after ten thousand attempts, or the error of
    ///   `change` or of ``CacheConfiguration/validation``; nothing has changed then.
    @discardableResult
    public func update(
        _ key: Key,
        options: CacheOptions? = nil,
        _ change: (Value?) throws -> Value?
    ) throws -> Value? {
        guard self.source == nil else { throw CacheError.updateWithoutLoader(in: self.name) }
        let options = try self.options(for: key, given: options)
        self.passUpwards(options.tags)
        let rule = LifetimeRule(options)
        let hash = Self.hash(key)
        for _ in 0..<CacheLimits.maximumSwaps {
            let generation = self.generations.current
            let (old, version) = self.present(key, hash: hash)
            let new = try change(old)
            if let new { try self.validation?(new) }
            let tags = self.generations.tags(options.tags)
            let weight = new.map { self.weight(key, content: .value($0)) } ?? 0
            let now = self.service.clock.now
            let isNegative = new.map { Content.value($0).isNegative } ?? true
            let isDone = self.change(hash) { shard, removed in
                let present = shard.peek(key, hash: hash)
                guard (present?.1.version ?? 0) == version else { return false }
                // Expiry and the invalidation of a tag change no version.
                if old != nil, !(present.map { Self.isFresh($0, at: now) } ?? false) { return false }
                shard.supersede(key, hash: hash, removed: &removed)
                guard let new, !(isNegative && rule.skipsNegativeEntries) else {
                    shard.remove(key, hash: hash, event: .init(.removed, at: now), removed: &removed)
                    return true
                }
                let attributes = EntryTable.Attributes(
                    weight: weight,
                    version: shard.nextVersion(),
                    generation: generation,
                    storedAt: now,
                    lifetime: shard.lifetime(rule, isNegative: isNegative, now: now, loadTime: 0),
                    tags: tags
                )
                shard.store(key, hash: hash, content: .value(new), attributes: attributes, removed: &removed)
                return true
            }
            guard isDone else { continue }
            self.peers?.changed(key)
            return new
        }
        throw CacheError(.conflict, "other writers changed the entry during each attempt")
    }

    /// The fresh value of a key, and the version of its entry.
    private func present(_ key: Key, hash: UInt64) -> (Value?, UInt64) {
        let now = self.service.clock.now
        let outer = RunningLoader.reading(self.dependents)
        return self.locked(hash) { shard in
            guard let present = shard.peek(key, hash: hash) else { return (nil, 0) }
            outer?.inherit(present.1.tags?.names, from: self)
            guard Self.isFresh(present, at: now), case .value(let value) = present.0.content else {
                return (nil, present.1.version)
            }
            return (value, present.1.version)
        }
    }

    /// Whether an entry may be served as fresh.
    static func isFresh(_ present: (MemoryEntry<Key, Value>, MemoryRecord), at now: Int64) -> Bool {
        present.1.isFresh(since: present.0.generation, at: now)
    }
}

extension Cache where Key: CacheKey {
    /// Removes all entries whose key starts with a prefix.
    ///
    /// Visits each entry, one shard after the other. Values of such keys that are being loaded are not stored.
    ///
    /// - Parameter prefix: The prefix, compared by bytes after Unicode normalization.
    public func invalidate(prefix: String) {
        self.invalidateMemory(prefix: prefix)
        self.peers?.invalidated(.prefix(prefix))
    }
}

extension Cache {
    /// Removes all keys whose text starts with a prefix.
    ///
    /// Converts the keys to strings without holding a lock.
    func invalidateMemory(prefix: String) {
        guard let text = self.keyName else { return }
        for prefix in UnicodeNormalization.forms(prefix) { self.invalidate(exactPrefix: prefix, text: text) }
    }

    private func invalidate(exactPrefix prefix: String, text: (Key) -> String) {
        let generation = self.generations.invalidate(prefix: prefix)
        let now = self.service.clock.now
        for shard in self.shards {
            for key in shard.withLock({ $0.keys }) where text(key).utf8.starts(with: prefix.utf8) {
                let key = BoxedKey(key, hash: Self.hash(key))
                self.access(key) { entry, table in
                    if table.loads.open(key)?.generation ?? 0 < generation {
                        entry.forgotten = table.loads.supersede(key)
                    }
                    guard entry.present?.generation ?? .max < generation else { return }
                    entry.edit = .remove(.init(.prefix, at: now, detail: prefix))
                }
            }
        }
    }
}
