// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
public import Synchronization

/// The memory of a cache as its ``CacheCore`` sees it: all that needs the types of the keys and values.
///
/// Most calls run code of the user, so make none under a lock unless its comment allows that.
protocol CacheMemory: AnyObject, Sendable {
    /// Runs a closure under the lock of the shard of a hash, or of each shard in turn.
    func withTable(of hash: UInt64, _ body: (inout EntryTable) -> Void)
    func forEachTable(_ body: (inout EntryTable) -> Void)
    func removeExpired(at now: Int64)
    func removeAll(_ event: KeyHistory.Event, supersedingLoads: Bool)
    /// Calls a closure without a lock for each key of an entry, a load or a failure whose text has a prefix.
    func forEachKey(withPrefix prefix: String, _ body: (BoxedKey) -> Void)

    func weigh(_ key: BoxedKey, content: BoxedContent) -> Int
    /// Throws the error of ``CacheConfiguration/validation``.
    func validate(_ content: BoxedContent) throws
    /// The text of a key, also in a cache without a tier; `nil` unless it is a ``CacheKey``. May be called under a lock.
    func text(of key: BoxedKey) -> String?
    /// The key with a text, and with its name in the tier.
    func key(withText text: String) -> BoxedKey?
    /// The tags that every entry of a key has.
    func tags(of key: BoxedKey) -> Set<String>
    /// Notes that a loader has given an entry tags.
    func noteLoaderWithTags()

    /// Adds the counts and the size of the memory.
    func addFigures(to statistics: inout CacheStatistics, at now: Int64)
    func profile(ofCacheNamed name: String, largest: Int) -> MemoryProfile
    /// The group of a key in profiles.
    func profileGroup(of key: BoxedKey) -> String
    /// Adds the keys that were read most often since the last call; reads are counted from the first call on.
    func addHotKeys(to state: inout ProcessReport.CacheState)
    func endHotKeys()
    func entriesToCheck() -> [MemoryCheck.Entry]
}

/// Runs a closure with the entry of a key under the lock of its shard, and makes the change that it asks for.
@usableFromInline
typealias EntryAccessor = @Sendable (BoxedKey, inout EntryAccess, (inout EntryAccess, inout EntryTable) -> Void) -> Void

/// The shards of a cache, and the functions of its configuration that take keys and values.
@usableFromInline
final class TypedMemory<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    @usableFromInline
    typealias Shard = MemoryShard<Key, Value>
    /// Creates the way from a boxed key to its shard; see ``accessor``.
    @usableFromInline
    typealias MakeAccessor = (TypedMemory) -> EntryAccessor

    let shards: [LockedShard<Key, Value>]
    /// The same shards without reference counting, which would make threads that use one shard wait for each other.
    @usableFromInline
    let unretainedShards: [Unmanaged<LockedShard<Key, Value>>]
    @usableFromInline
    let mask: UInt64
    @usableFromInline
    let weigher: (@Sendable (Key, Value) -> Int)?
    /// Measures the memory of entries.
    let sizer: EntrySizer<Key, Value>
    let eviction: Eviction
    @usableFromInline
    let onRemoval: (@Sendable (Key, Value, RemovalCause) -> Void)?
    @usableFromInline
    let validation: (@Sendable (Value) throws -> Void)?
    @usableFromInline
    let observation = AccessObservation<Key>()
    @usableFromInline
    let keyTags: KeyTags<Key>
    /// Whether a value can stand for an absent one, as `nil` of an optional does.
    @usableFromInline
    let isOptional = Content<Value>.isOptional
    /// Whether keys have names in a tier.
    @usableFromInline
    let hasTier: Bool
    private let hiddenNames: HiddenNames?
    /// The text of a key; `nil` unless keys are ``CacheKey``s.
    private let keyText = (Key.self as? any CacheKey.Type)?.naming(Key.self)

    init(_ configuration: CacheConfiguration<Key, Value>, tierClient: TierClient?, service: CacheService) {
        let sizer = EntrySizer(configuration)
        self.sizer = sizer
        if configuration.capacity.isBytes {
            self.weigher = { sizer.weight($0, value: $1) }
        } else if configuration.hasDefaultCapacity, configuration.weigher == nil, sizer.canBeLarge {
            // An entry that is heavier than its shard would never be cached.
            let heaviest = max(1, configuration.capacity.limit / configuration.shardCount / 2)
            self.weigher = { min(sizer.defaultWeight($0, value: $1), heaviest) }
        } else {
            self.weigher = configuration.weigher
        }
        self.eviction = configuration.eviction
        self.onRemoval = configuration.onRemoval
        self.validation = configuration.validation
        self.keyTags = KeyTags(configuration.tags)
        self.hasTier = tierClient != nil
        self.hiddenNames = tierClient?.names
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
        if configuration.capacity.isBytes { self.forEachTable { $0.weighsBytes = true } }
    }

    // MARK: - Shards

    /// Runs a closure with exclusive access to the shard that holds a key.
    @inlinable
    @inline(__always)
    func locked<Result: Sendable>(_ hash: UInt64, body: (inout Shard) -> Result) -> Result {
        // The memory keeps its shards alive for as long as it lives itself.
        self.unretainedShards[Int(truncatingIfNeeded: hash & self.mask)]._withUnsafeGuaranteedRef { $0.withLock(body) }
    }

    /// Changes the shard that holds a key.
    ///
    /// Reports and frees removed entries after the lock is released.
    @inlinable
    @inline(__always)
    func change(_ hash: UInt64, body: (inout Shard, inout Removals<Key, Value>) -> Void) {
        var removed = Removals<Key, Value>()
        self.locked(hash) { body(&$0, &removed) }
        if let onRemoval = self.onRemoval { removed.announce(to: onRemoval) }
    }

    /// Changes all shards, one after the other.
    func changeAll(_ body: (inout Shard, inout Removals<Key, Value>) -> Void) {
        for index in 0...self.mask { self.change(index, body: body) }
    }

    /// The way from a boxed key to its shard, which is specialised in the module that creates the cache.
    @inlinable
    var accessor: EntryAccessor {
        { key, access, body in self.change(key.hash) { $0.access(key, by: &access, removed: &$1, body: body) } }
    }

    /// Records a read while the reads of the cache are observed.
    @inlinable
    @inline(__always)
    func observe(_ key: Key, hash: UInt64) {
        if self.observation.isActive.load(ordering: .relaxed) { self.observation.record(key, hash: hash) }
    }

    // MARK: - Keys and values

    /// Boxes a key with its name in the tier, which claims, locks, messages and reports use too.
    @inlinable
    func box(_ key: Key, hash: UInt64? = nil) -> BoxedKey {
        let hash = hash ?? BoxedKey.hash(of: key)
        return self.hasTier ? self.box(named: key, hash: hash) : BoxedKey(key, hash: hash)
    }

    @usableFromInline
    func box(named key: Key, hash: UInt64) -> BoxedKey {
        let text = self.keyText?(key) ?? ""
        let hidden = self.hiddenNames?.key(text)
        return BoxedKey(key, hash: hash, name: hidden?.names[0] ?? text, hidden: hidden)
    }

    @inlinable
    func box(value: Value) -> BoxedContent { BoxedContent(value, isOptional: self.isOptional) }

    @inlinable
    func weight(_ key: Key, content: Content<Value>) -> Int {
        guard let weigher = self.weigher else { return 1 }
        guard case .value(let value) = content else { return self.weight(ofAbsent: key) }
        return max(0, weigher(key, value))
    }

    /// The weight of an entry which says that a key has no value.
    @usableFromInline
    func weight(ofAbsent key: Key) -> Int { self.sizer.capacity.isBytes ? self.sizer.weight(key, value: nil) : 1 }
}

extension TypedMemory: CacheMemory {
    func withTable(of hash: UInt64, _ body: (inout EntryTable) -> Void) { self.locked(hash) { body(&$0.table) } }

    func forEachTable(_ body: (inout EntryTable) -> Void) {
        for shard in self.shards { shard.withLock { body(&$0.table) } }
    }

    func removeExpired(at now: Int64) { self.changeAll { $0.expire(now: now, removed: &$1) } }

    func removeAll(_ event: KeyHistory.Event, supersedingLoads: Bool) {
        self.changeAll { shard, removed in
            if supersedingLoads { shard.supersedeAll(removed: &removed) }
            shard.removeAll(event, removed: &removed)
        }
    }

    func forEachKey(withPrefix prefix: String, _ body: (BoxedKey) -> Void) {
        guard let text = self.keyText else { return }
        for shard in self.shards {
            for key in shard.withLock({ $0.keys }) where text(key).utf8.starts(with: prefix.utf8) {
                body(BoxedKey(key, hash: BoxedKey.hash(of: key)))
            }
        }
    }

    func weigh(_ key: BoxedKey, content: BoxedContent) -> Int { self.weight(key.unboxed(), content: Content(content)) }

    func validate(_ content: BoxedContent) throws {
        if content.hasValue { try self.validation?(content.get(as: Value.self)) }
    }

    func text(of key: BoxedKey) -> String? { self.keyText?(key.unboxed()) }

    func key(withText text: String) -> BoxedKey? {
        func key<Named: CacheKey>(of type: Named.Type) -> Key? { Named(cacheKey: text) as? Key }
        guard let type = Key.self as? any CacheKey.Type, let key = key(of: type) else { return nil }
        return self.box(key)
    }

    func tags(of key: BoxedKey) -> Set<String> { self.keyTags(key.unboxed()) }

    func noteLoaderWithTags() {
        if !self.keyTags.areSetByLoaders { self.keyTags.hasLoaderWithTags.store(true, ordering: .relaxed) }
    }
}
