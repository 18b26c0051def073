// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// A cache without the types of its keys and values: all that loads, changes of the tier and the service work on.
///
/// ``Cache``, ``SharedCache`` and ``LoadingCache`` are its fronts. They answer hits from the ``TypedMemory``, and box the key
/// for all else; see ``BoxedKey``. A shared cache is a core with a tier, and a broadcast cache one with peers.
@usableFromInline
final class CacheCore: Sendable {
    let name: String
    /// The options of calls that have none.
    @usableFromInline
    let policy: EntryPolicy
    let service: CacheService
    let clock: CacheClock
    @usableFromInline
    let generations = Generations()
    /// The caches whose loaders read this one.
    let dependents = DependentCaches()
    /// The tables whose changes invalidate entries.
    let followed: FollowedTables
    let counts = CacheCounts()
    @usableFromInline
    let batchSurplus = BatchSurplus()
    /// How calls and loads have ended; hits of the fast path are not among them.
    let calls: CallMonitor
    /// Statistics by groups of keys; `nil` unless ``CacheConfiguration/group`` is set.
    @usableFromInline
    let groups: GroupTable?
    let memory: any CacheMemory
    /// The writer of the source; `nil` unless ``CacheConfiguration/writing`` is set.
    let source: (any CacheSource)?
    /// The shared tier; `nil` for a cache of this process only.
    let tierClient: TierClient?
    let feeds: FeedBacklogs
    /// The other processes of a broadcast cache; `nil` for all other caches.
    let peers: BusPeers?
    /// Whether changes wait in a queue, and are newer than the source meanwhile.
    let writesBehind: Bool
    private let hasWeigher: Bool
    private let hasValidation: Bool
    private let accessEntry: EntryAccessor

    init<Key, Value>(
        name: String,
        configuration: CacheConfiguration<Key, Value>,
        memory: TypedMemory<Key, Value>,
        accessEntry: @escaping EntryAccessor,
        source: SourceAccess<Key, Value>? = nil,
        sharing: Sharing = Sharing(),
        service: CacheService
    ) {
        self.name = name
        self.policy = EntryPolicy(configuration.options.ofCache)
        self.service = service
        self.clock = service.clock
        self.calls = CallMonitor(clock: service.clock)
        self.groups = configuration.group.map { group in GroupTable { group($0.unboxed()) } }
        self.memory = memory
        self.source = source
        self.tierClient = sharing.tierClient
        self.feeds = sharing.tierClient?.feeds ?? FeedBacklogs(clock: service.clock)
        self.followed = sharing.tierClient?.followed ?? FollowedTables()
        self.peers = sharing.peers
        self.writesBehind = source?.journalled != nil
        self.hasWeigher = memory.weigher != nil
        self.hasValidation = memory.validation != nil
        self.accessEntry = accessEntry
    }

    /// How a cache reaches other processes; a local one has neither.
    struct Sharing {
        var tierClient: TierClient?
        var peers: BusPeers?
    }

    var options: CacheOptions { self.policy.options }
    /// The current time.
    @usableFromInline
    var now: Int64 { self.clock.now }
    var isShared: Bool { self.tierClient != nil }
    var isBroadcast: Bool { self.peers != nil }
    /// Whether other processes get only ``HiddenNames`` of its keys and tags.
    var hidesNames: Bool { self.tierClient?.names != nil || self.peers?.names != nil }
    /// Repeats removals that failed; `nil` for a cache of this process only.
    var recovery: InvalidationRecovery? { self.tierClient?.recovery }

    /// Whether the cache is shared, and the current task works under a lock.
    @usableFromInline
    var isReadUnderLock: Bool { self.isShared && HeldLocks.isAnyHeld }

    /// Returns the policy of a call.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    @usableFromInline
    func policy(for options: borrowing CacheOptions?) throws(CacheError) -> EntryPolicy {
        guard let given = copy options else { return self.policy }
        let options = self.options.overridden(by: given)
        try options.validate()
        return EntryPolicy(options)
    }

    // MARK: - Entries in memory

    /// Reads and changes the entry and the loads of a key, under the lock of its shard.
    @inline(__always)
    func access<Result>(_ key: BoxedKey, body: (inout EntryAccess, inout EntryTable) -> Result) -> Result {
        var access = EntryAccess()
        var result: Result?
        self.accessEntry(key, &access) { result = body(&$0, &$1) }
        guard let result else { preconditionFailure("the closure was not called") }
        return result
    }

    /// Calls the weigher, and so must not be called under a lock.
    func weight(of key: BoxedKey, content: BoxedContent) -> Int {
        self.hasWeigher ? self.memory.weigh(key, content: content) : 1
    }

    /// Returns loaded content, or the error of ``CacheConfiguration/validation`` for its value.
    func validated(_ content: BoxedContent) -> Result<BoxedContent, any Error> {
        self.hasValidation ? Result { try self.memory.validate(content) }.map { content } : .success(content)
    }

    /// Throws if ``CacheConfiguration/validation`` rejects what a call is about to store.
    func validate(_ content: BoxedContent) throws(CacheError) {
        if case .failure(let error) = self.validated(content) { throw self.rejection(by: error) }
    }

    /// The error of a call whose value the validation has rejected.
    @usableFromInline
    func rejection(by error: any Error) -> CacheError {
        CacheError(.invalidArgument, "the validation of cache '\(self.name)' rejects the value", underlying: error)
    }

    /// Stores a value under the lock of its shard, unless a tag, a prefix or the whole cache was invalidated since it was made.
    ///
    /// Loads, entries of the tier, updates and write-throughs all come into memory here.
    ///
    /// - Returns: Whether the value is stored.
    @discardableResult
    func commit(
        _ new: borrowing NewEntry,
        lifetime: Lifetime,
        at now: Int64,
        to entry: inout EntryAccess,
        in table: inout EntryTable
    ) -> Bool {
        let key = new.key
        guard self.generations.admits(new.generation, keyText: self.memory.text(of: key), tags: new.tags) else {
            return false
        }
        let attributes = EntryTable.Attributes(
            weight: new.weight,
            // A value that is not in the tier is older than everything in the tier.
            version: new.version ?? (self.isShared ? 0 : table.nextVersion()),
            generation: new.generation,
            storedAt: now,
            lifetime: lifetime,
            tags: new.tags,
            entityTag: new.entityTag,
            origin: new.origin
        )
        entry.edit = .store(new.content, attributes)
        return true
    }

    // MARK: - For the service

    /// Removes expired entries.
    func sweep() {
        var oldestLoad = self.generations.current
        self.memory.removeExpired(at: self.now)
        self.memory.forEachTable { oldestLoad = min(oldestLoad, $0.loads.oldestGeneration ?? .max) }
        self.generations.forgetTags(upTo: oldestLoad)
        self.tierClient?.missed.settle()
        self.tierClient?.retention?.sweep(in: self.service)
    }
}

/// A value on its way into memory; see ``CacheCore/commit(_:lifetime:at:to:in:)``.
struct NewEntry {
    let key: BoxedKey
    let content: BoxedContent
    let weight: Int
    /// The invalidation generation before the value was read or made.
    var generation: UInt64
    let tags: TagSet?
    /// The version in the tier; `nil` for a version of this process.
    var version: UInt64?
    var entityTag: String?
    var origin = ValueOrigin.set

    /// Weighs a value, and so must not be called under a lock.
    init(_ content: BoxedContent, for key: BoxedKey, in core: CacheCore, generation: UInt64, tags: TagSet?) {
        self.key = key
        self.content = content
        self.weight = core.weight(of: key, content: content)
        self.generation = generation
        self.tags = tags
    }
}
