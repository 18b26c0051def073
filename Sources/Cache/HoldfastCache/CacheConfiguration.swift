// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The configuration of a cache: memory, eviction, options of entries, and the writer of the source.
///
/// The weigher, `heapBytes`, loaders, codecs and `onRemoval` run outside of all locks and may use the cache. `==`,
/// `hash(into:)` and `cacheKey` of a key run under a lock and must not use it.
///
/// With a capacity in bytes, each entry is estimated once, when it is stored. The cache adds about 160 bytes for its
/// tables, and 120 more if the entry expires. The tables do not shrink when entries leave.
public struct CacheConfiguration<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// The capacity of the memory.
    ///
    /// By default 10,000 entries or about 256 MiB, whichever is less: an entry counts once for each 26 KB that it takes.
    public var capacity = CacheCapacity.entries(10_000) { didSet { self.hasDefaultCapacity = false } }
    private(set) var hasDefaultCapacity = true
    /// The weight of an entry, 0 or more.
    ///
    /// Entries of weight 0 are never evicted. With a capacity in bytes it is optional, returns the bytes that the key and
    /// the value keep on the heap, and the cache adds its own.
    ///
    /// Called without a lock, once for each stored value, and for explanations.
    public var weigher: (@Sendable (Key, Value) -> Int)?
    /// Which entries are evicted when the memory is full.
    public var eviction = Eviction.adaptive
    /// Options of entries whose call or loader sets none.
    public var options = CacheOptions()
    /// Returns the tags of the entry of a key, which it gets in addition to all others, whichever call stores it.
    ///
    /// Called without a lock when an entry is loaded or stored, and not for a hit. An entry of the shared tier that lacks
    /// these tags counts as missing.
    public var tags: (@Sendable (Key) -> Set<String>)?
    /// The number of shards of the memory, each with a lock of its own; a power of two.
    ///
    /// `nil` chooses by capacity. Small caches have one shard, because each shard evicts on its own. So do caches with
    /// a capacity by weight or in bytes, because a value has to fit into one shard; ``CacheStatistics/tooHeavy`` counts
    /// values that do not. More shards are faster where many threads write.
    public var shards: Int?
    /// Called for each value that has left the memory, on the thread that removed it.
    public var onRemoval: (@Sendable (Key, Value, RemovalCause) -> Void)?
    /// How ``Cache/writeToSource(_:for:options:)`` and ``Cache/removeFromSource(_:)`` write to the source; `nil`
    /// disables them.
    public var writing: CacheWriting<Key, Value>?

    /// The group of a key for statistics, such as a tenant.
    ///
    /// The first `CacheLimits.maximumGroups` groups are counted; the keys of further groups count as
    /// `CacheLimits.otherGroup`. Called without a lock on each read, which makes a hit some tenths of a microsecond
    /// slower. `nil`, the default, costs nothing; a ``MemoryProfile`` then groups keys by their first part.
    public var group: (@Sendable (Key) -> String)?

    /// The largest value in bytes that is written to or read from a shared tier.
    ///
    /// 1 MiB by default.
    public var maximumSharedValue = CacheLimits.defaultMaximumValue
    /// Compresses the values in the shared tier; `nil`, the default, does not.
    ///
    /// A value is stored compressed only if that is smaller. Versions 0.1 and older of this library cannot read such
    /// values, and load the keys again; see ``packsValues``.
    public var compression: (any CacheCompression)?
    /// Other compressions that stored values may have, such as that of an earlier configuration.
    public var readableCompressions: [any CacheCompression] = []
    /// Encrypts the values in the shared tier and in the journal of ``writing``; `nil`, the default, does not.
    ///
    /// A cache that encrypts uses a value in clear only if a process with the keys has signed it; see
    /// ``encryptsValues``. Its tier, bus, locks and reports get only keyed hashes of its keys and tags, so it cannot
    /// invalidate or warm a prefix. Lifetimes are authenticated and not encrypted. The journal has keys in clear.
    public var encryption: (any CacheEncryption)?
    /// Whether a cache with ``encryption`` writes encrypted values.
    ///
    /// `true` by default. With `false`, it shares the entries of a cache without encryption: it writes signed values under
    /// keys in clear. It still reads an encrypted journal.
    public var encryptsValues = true
    /// Whether values are written compressed, encrypted and with their schema version, and not only read that way.
    ///
    /// `true` by default. With `false`, a process writes what a program without any of these settings reads, and reads
    /// both forms. Do not use it for a cache that has one of the settings already.
    public var packsValues = true
    /// The version of the type of the values, stored with each of them.
    ///
    /// 0 by default. Raise it when a property keeps its name and changes its meaning; the cache notices other changes of
    /// the type itself. Older values count as a miss, and older changes stay in the journal of ``writing``; see ``CacheWriting/convertingJournal(with:)``.
    public var schemaVersion: UInt32 = 0
    /// Other schema versions whose values are used, in the shared tier and in the journal, whatever properties they had.
    public var readableSchemaVersions: Set<UInt32> = []
    /// Throws an error for a value that must not be used.
    ///
    /// Called for each value that enters the cache. The error fails a write, or the load of that key; a value from the
    /// shared tier counts as a miss.
    public var validation: (@Sendable (Value) throws -> Void)?
    /// The lease of the lock under which one process loads a key for all.
    ///
    /// Renewed during the load. When the process dies, another one loads after this time at the latest. 5 s by default.
    ///
    /// With write-through, it is also how long an old value can stay after the commit. That commit may arrive up to
    /// twice this time after the error or the death of its writer.
    public var loadLease: Duration = .seconds(5)
    /// Whether the lock service guards the loads of this shared cache, instead of the tier.
    ///
    /// It begins as ``CacheServiceConfiguration/guardsLoadsWithLocks``, which describes it.
    public var guardsLoadsWithLocks = false
    /// The most invalidated tags that the shared tier keeps apart; 250,000 by default.
    ///
    /// A tag is kept for as long as an entry can live. Beyond this number the oldest ones are forgotten, and the entries
    /// with any tags from before their invalidation are loaded again.
    public var maximumInvalidatedTags = 250_000

    /// Creates a configuration with default values.
    public init() {}

    /// The maximum number of shards.
    private static var maximumShards: Int { 64 }
    /// The number of shards per processor, which makes it unlikely that two threads use one shard at the same time.
    private static var shardsOfCore: Int { 32 }
    /// The minimum number of entries in a shard: smaller shards fill up unevenly.
    private static var smallestShard: Int { 1024 }
    /// The weight from which a memory uses a lock per processor for readers.
    private static var largeWeight: Int { 32 << 20 }

    /// Whether readers on different processors use different locks.
    var isLarge: Bool {
        self.shardCount > 1
            || self.shards == nil && self.capacity.isWeighed && self.capacity.limit >= Self.largeWeight
    }

    /// The number of shards of the memory.
    var shardCount: Int {
        if let shards = self.shards { return shards }
        guard !self.capacity.isWeighed else { return 1 }
        let wanted = self.capacity.limit / Self.smallestShard
        let most = min(Self.maximumShards, Self.shardsOfCore * Processor.count)
        var count = 1
        while count * 2 <= wanted, count * 2 <= most { count *= 2 }
        return count
    }

    /// Validates the settings.
    ///
    /// - Parameter canMeasure: Whether the sizes of entries can be estimated.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    func validate(canMeasure: Bool = RuntimeType.isUnderstood) throws(CacheError) {
        guard self.capacity.limit > 0 else { throw CacheError(.invalidArgument, "capacity must be above zero") }
        if self.capacity.unit == .weight, self.weigher == nil {
            throw CacheError(.invalidArgument, "a capacity by weight needs a weigher")
        }
        if self.capacity.isBytes, self.weigher == nil, !canMeasure {
            throw CacheError(
                .invalidArgument,
                "a capacity in bytes needs a weigher here: Holdfast does not know how this Swift runtime describes types"
            )
        }
        let count = self.shardCount
        guard count > 0, count & (count - 1) == 0, count <= 1024, count <= self.capacity.limit else {
            throw CacheError(
                .invalidArgument,
                "shards must be a power of two from 1 to 1024 and at most the capacity"
            )
        }
        guard (1...CacheLimits.largestValue).contains(self.maximumSharedValue) else {
            throw CacheError(.invalidArgument, "maximumSharedValue must be 1 to \(CacheLimits.largestValue) bytes")
        }
        guard self.loadLease >= .milliseconds(100), self.loadLease <= CacheLimits.longestLoad else {
            throw CacheError(.invalidArgument, "loadLease must be from 100 ms to an hour")
        }
        guard (1...100_000_000).contains(self.maximumInvalidatedTags) else {
            throw CacheError(.invalidArgument, "maximumInvalidatedTags must be 1 to 100,000,000")
        }
        try self.writing?.validate()
        try self.options.validate()
    }

    /// Returns the names of keys and tags outside of the process; `nil` unless the cache writes encrypted values.
    func hiddenNames(in namespace: String) throws(CacheError) -> HiddenNames? {
        guard let encryption = self.encryption, ValuePacking(self).encrypts else { return nil }
        return try HiddenNames(in: namespace, encryption: encryption)
    }
}

extension ValuePacking {
    /// Packs values as a configuration says.
    init<Key, Value>(_ configuration: CacheConfiguration<Key, Value>) {
        self.init(
            compressions: configuration.readableCompressions + (configuration.compression.map { [$0] } ?? []),
            encryption: configuration.encryption
        )
        self.compression = configuration.compression
        self.isWriting = configuration.packsValues
        self.encrypts = configuration.packsValues && configuration.encryptsValues
        self.schema = configuration.packsValues ? configuration.schemaVersion : 0
        // A process always reads what it writes.
        self.readsUnencrypted = !self.encrypts
        self.schemas = configuration.readableSchemaVersions.union([self.schema, configuration.schemaVersion])
    }
}
