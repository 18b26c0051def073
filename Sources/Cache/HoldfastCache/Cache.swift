// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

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
    /// The cache's name.
    public let name: String
    /// Options of entries whose call or loader sets none.
    public let options: CacheOptions

    @usableFromInline
    let core: CacheCore
    @usableFromInline
    let typed: TypedMemory<Key, Value>
    /// The writer of the source; `nil` unless ``CacheConfiguration/writing`` is set.
    let source: SourceAccess<Key, Value>?
    /// Scheduled invalidations.
    let plans = InvalidationPlans<Key>()
    /// Whether the cache's consistency level lets memory alone answer a read.
    @usableFromInline
    let answersFromMemory: Bool
    /// Whether entries carry tags by default.
    @usableFromInline
    let isTagged: Bool
    @usableFromInline
    let isBroadcast: Bool

    init(
        name: String,
        configuration: CacheConfiguration<Key, Value>,
        sharing: CacheCore.Sharing = CacheCore.Sharing(),
        service: CacheService,
        makeAccessor: TypedMemory<Key, Value>.MakeAccessor
    ) {
        self.name = name
        self.options = configuration.options.ofCache
        self.typed = TypedMemory(configuration, tierClient: sharing.tierClient, service: service)
        self.source = SourceAccess(configuration, name: name, memory: self.typed, service: service)
        self.core = CacheCore(
            name: name,
            configuration: configuration,
            memory: self.typed,
            accessEntry: makeAccessor(self.typed),
            source: self.source,
            sharing: sharing,
            service: service
        )
        let level = configuration.options.consistency
        self.answersFromMemory = level == .memory || level == .confirmed && sharing.tierClient == nil
        self.isTagged = !configuration.options.tags.isEmpty
        self.isBroadcast = sharing.peers != nil
    }

    /// Whether a read has to ask the tier, because other processes can change entries and the task holds a lock.
    @inlinable
    @inline(__always)
    var isReadUnderLock: Bool { self.typed.hasTier && self.core.isReadUnderLock }

    /// Reads a key without exclusive access, beside other readers.
    @inlinable
    @inline(__always)
    func fastRead(_ key: Key, hash: UInt64, by reader: FastReader)
        -> MemoryShard<Key, Value>.FastRead
    {
        self.typed.observe(key, hash: hash)
        return self.typed.unretainedShards[Int(truncatingIfNeeded: hash & self.typed.mask)]._withUnsafeGuaranteedRef {
            $0.fastRead(
                key,
                hash: hash,
                by: reader,
                now: { self.core.now },
                isInLoader: { RunningLoader.exists }
            )
        }
    }

    /// Returns whether a loader of this process is running for a key.
    package func isCallingLoader(for key: Key) -> Bool {
        let key = self.typed.box(key)
        return self.core.access(key) { _, table in table.loads.open(key)?.withState { $0.phase != .preparing } ?? false
        }
    }

    /// Whether the reads of the cache are being observed.
    package var isObserved: Bool { self.typed.observation.isActive.load(ordering: .relaxed) }
}

// Reading and changing entries without a loader.
extension Cache {
    /// Returns the value of a key if memory has a fresh one.
    ///
    /// Counts as a read of the entry. Takes about 0.1 µs and allocates nothing.
    ///
    /// - Parameter key: The key.
    /// - Returns: The value; `nil` when memory has none, it is stale, the key is known to have no value, or the cache's
    ///   ``CacheOptions/consistency`` requires the tier or the source. In the loader of a shared cache, also for an entry
    ///   of a shared cache that has tags, because only the tier can confirm that.
    @inlinable
    public func cached(_ key: Key) -> Value? {
        guard self.answersFromMemory, !self.isReadUnderLock else { return nil }
        let hash = BoxedKey.hash(of: key)
        let revalidateBelow = self.core.generations.revalidateBelow
        switch self.fastRead(key, hash: hash, by: FastReader(revalidateBelow: revalidateBelow, countsMisses: true)) {
        case .hit(let value): return value
        case .miss:
            if self.core.groups != nil { self.countMissInGroup(of: key, hash: hash) }
            return nil
        case .slowPath: return self.cachedOnSlowPath(key, hash: hash, revalidateBelow: revalidateBelow)
        }
    }

    @usableFromInline
    func countMissInGroup(of key: Key, hash: UInt64) {
        self.core.groups?.count(BoxedKey(key, hash: hash)) { $0.misses &+= 1 }
    }

    @usableFromInline
    func cachedOnSlowPath(_ key: Key, hash: UInt64, revalidateBelow: UInt64, isPartChecked: Bool = false) -> Value? {
        let key = BoxedKey(key, hash: hash)
        return try? self.core.cached(key, revalidateBelow: revalidateBelow, isPartChecked: isPartChecked)?.get(
            as: Value.self
        )
    }

    /// Returns the fresh value in memory, whatever the cache's level is, and after a ``PartCheck`` if one is needed.
    func cachedAtAnyLevel(_ key: Key) -> Value? {
        guard !self.answersFromMemory || RunningLoader.isOfSharedCache else { return self.cached(key) }
        let hash = BoxedKey.hash(of: key)
        self.typed.observe(key, hash: hash)
        let revalidateBelow = self.core.generations.revalidateBelow
        return self.cachedOnSlowPath(key, hash: hash, revalidateBelow: revalidateBelow, isPartChecked: true)
    }

    /// Returns whether memory has a fresh value of a key.
    ///
    /// Does not count as a read.
    ///
    /// - Parameter key: The key.
    /// - Returns: Whether ``cached(_:)`` would return a value.
    public func contains(_ key: Key) -> Bool {
        guard self.answersFromMemory, !self.isReadUnderLock else { return false }
        let hash = BoxedKey.hash(of: key)
        let now = self.core.now
        let revalidateBelow = self.core.generations.revalidateBelow
        return self.typed.locked(hash) { shard in
            guard let (entry, record) = shard.peek(key, hash: hash), case .value = entry.content else { return false }
            return record.isFresh(since: entry.generation, at: now) && entry.generation >= revalidateBelow
                && !record.lifetime.isOutdated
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
        if let validation = self.typed.validation {
            do { try validation(value) } catch { throw self.core.rejection(by: error) }
        }
        if options != nil || self.isTagged || !self.typed.keyTags.isEmpty || self.typed.keyTags.areSetByLoaders {
            let options = try self.optionsOfWrite(of: key, given: options)
            self.core.passUpwards(options.tags)
            self.put(value, for: key, rule: LifetimeRule(options), tags: self.core.generations.tags(options.tags))
        } else {
            self.put(value, for: key, rule: self.core.policy.rule, tags: nil)
        }
    }

    /// Stores a value with a lifetime and tags, without boxing it.
    @inlinable
    func put(_ value: Value, for key: Key, rule: LifetimeRule, tags: TagSet?) {
        let hash = BoxedKey.hash(of: key)
        let generation = self.core.generations.current
        let weight = self.typed.weight(key, content: .value(value))
        let now = self.core.now
        let isNegative = self.typed.isOptional && Content.value(value).isNegative
        if isNegative, rule.skipsNegativeEntries { return self.remove(key) }
        self.typed.change(hash) { shard, removed in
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
        if self.isBroadcast { self.core.announceChange(of: BoxedKey(key, hash: hash)) }
    }

    /// Removes a key from the cache only.
    ///
    /// To remove it from the source too, use ``removeFromSource(_:)``.
    ///
    /// A load of the key that is in progress continues for its callers, but its value is not stored, and new callers do
    /// not join it.
    ///
    /// - Parameter key: The key.
    public func remove(_ key: Key) { self.core.remove(BoxedKey(key, hash: BoxedKey.hash(of: key))) }

    /// Makes a value stale: the next read loads the key, and returns the old value if the load fails and the options
    /// allow it.
    ///
    /// The effect is that of a time to live that ends now. Where the options allow no stale values, the entry is
    /// removed.
    ///
    /// - Parameter key: The key.
    public func expire(_ key: Key) {
        let key = self.typed.box(key)
        self.core.expire(key, olderThan: .max)
        self.core.peers?.expired(self.typed.text(of: key) ?? "")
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
    public func invalidate(tag: String) { self.core.invalidateLocally(.tag(tag)) }

    /// Removes all entries.
    ///
    /// Visits each entry, one shard after the other. After this returns, no new caller gets a value that was stored or
    /// being loaded before.
    public func invalidateAll() { self.core.invalidateLocally(.all) }

    /// Replaces a value by a new one that is computed from it, also when others change it at the same time.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the new entry, which keeps the tags of the old one. Unless they assign a time to live, that
    ///     of the old entry begins anew.
    ///   - change: Computes the new value from the present fresh value, if there is one; `nil` removes the entry.
    ///     Called without a lock, and again when the entry was changed meanwhile.
    /// - Returns: The new value.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict`` after ten thousand attempts, an error as from
    ///   ``set(_:for:options:)``, or the error of `change`; nothing has changed then.
    @discardableResult
    public func update(
        _ key: Key,
        options: CacheOptions? = nil,
        _ change: (Value?) throws -> Value?
    ) throws -> Value? {
        guard self.source == nil else { throw CacheError.updateWithoutLoader(in: self.name) }
        let options = try self.options(for: key, given: options)
        return try self.core.update(self.typed.box(key), options: options) { old in
            try change(old?.get(as: Value.self)).map(self.typed.box(value:))
        }?.get(as: Value.self)
    }
}

extension Cache where Key: CacheKey {
    /// Removes all entries whose key starts with a prefix.
    ///
    /// Visits each entry, one shard after the other. Values of such keys that are being loaded are not stored.
    ///
    /// - Parameter prefix: The prefix, compared by bytes after Unicode normalization.
    public func invalidate(prefix: String) { self.core.invalidateLocally(.prefix(prefix)) }
}
