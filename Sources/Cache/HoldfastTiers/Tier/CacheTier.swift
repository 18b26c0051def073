// SPDX-License-Identifier: Apache-2.0

/// A store that processes share cache entries in: bytes, versions, and invalidations.
///
/// A tier does not know types, lifetimes in memory or loaders. It guarantees:
///
/// - **Versions** of a key only grow, also when it is removed: a removal leaves a tombstone with a version, for as long
///   as a value that was loaded before it may still be written.
/// - **Conditional writes** are atomic. A write takes effect only while the key has the version that the writer has
///   read, or one that an earlier holder of the lock made of it.
/// - **Generations** (*marks* in the names of this API) order invalidations. The generation of a namespace grows with
///   each invalidation of a tag, of a prefix, or of everything. An entry that was loaded under a lower generation than
///   that of one of its tags is invalid, whoever writes it and whenever.
///
/// A tier may drop any entry at any time. If it loses a tombstone or a generation before its TTL ends, it must report
/// higher generations and refuse the writes that the lost record could have concerned.
///
/// Keys, tags and namespaces are bytes: a composed and a decomposed `ä` are two keys, although Swift's `String` calls them
/// equal. The limits are those of ``CacheLimits``, whose `check` functions a tier calls first.
public protocol CacheTier: Sendable {
    /// The name of the tier in statistics and messages, such as `redis`.
    var name: String { get }

    /// The tiers to which this one forwards its calls; empty by default.
    ///
    /// ``keyspace``, ``switches``, ``timeout``, ``keepsLoadLocks``, ``timeUncertainty`` and ``traits`` then follow from
    /// theirs. Such a tier should also forward ``read(_:in:for:)``.
    var wrapped: [any CacheTier] { get }

    /// What the tier offers beyond this protocol; by default, what the ``wrapped`` tiers offer.
    var traits: TierTraits { get }

    /// Identifies the entries of this tier among all whose changes are sent on one bus.
    ///
    /// It must be the same in all processes that share them. Messages about others are ignored. Empty if unknown; then
    /// no message is ignored.
    var keyspace: String { get }
    /// How often the tier has switched to another store, whose versions and generations cannot be compared with those
    /// from before; 0 for a tier that never switches.
    var switches: UInt64 { get }

    /// The timeout of a call; `nil` if unknown.
    ///
    /// A load also waits no longer than this for the lock service.
    var timeout: Duration? { get }

    /// Whether the tier keeps the locks of loads, so that one process loads a key for all.
    ///
    /// This needs only reads and conditional writes. Otherwise the lock service guards the loads, if there is one.
    var keepsLoadLocks: Bool { get }

    /// By how much the tier may report an entry older than it is, because its server counts coarsely.
    ///
    /// Caches let the tier keep each entry for at least this time, so that waiting processes find it.
    var timeUncertainty: Duration { get }

    /// Runs the tier until the task is cancelled.
    ///
    /// Returns at once if it has nothing to run.
    ///
    /// - Throws: ``CacheError`` when the tier cannot be used.
    func run() async throws

    /// Reads entries of one namespace, and the generations of the namespace.
    ///
    /// One round trip for all keys; on a cluster, one to each node at the same time.
    ///
    /// - Parameters:
    ///   - keys: The keys, at most ``CacheLimits/maximumBatch``.
    ///   - namespace: The namespace.
    /// - Returns: An entry for each key, in order, and generations that are not newer than the entries.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/tierUnavailable``.
    func read(_ keys: [String], in namespace: String) async throws -> TierReading

    /// Reads entries as ``read(_:in:)`` does, and prepares for what the reader does next.
    ///
    /// By default, it calls ``read(_:in:)``.
    func read(_ keys: [String], in namespace: String, for purpose: TierReadPurpose) async throws -> TierReading

    /// Writes entries of one namespace.
    ///
    /// One round trip for all. Each write succeeds or fails on its own, in no order, so the keys of one call must
    /// differ.
    ///
    /// - Parameters:
    ///   - writes: The writes, at most ``CacheLimits/maximumBatch``.
    ///   - namespace: The namespace.
    /// - Returns: A reply for each write, in order.
    /// - Throws: ``CacheError``; any of the writes may have taken effect then.
    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply]

    /// Removes entries and leaves a tombstone for each.
    ///
    /// A tombstone rejects values that were loaded before the removal for its whole time, also when an entry that was
    /// written over it expires earlier, and when a later removal has a shorter time.
    ///
    /// - Parameters:
    ///   - keys: The keys, at most ``CacheLimits/maximumBatch``.
    ///   - namespace: The namespace.
    ///   - keepFor: How long tombstones stay: longer than any load takes.
    /// - Returns: The versions of the tombstones, in order.
    /// - Throws: ``CacheError``; any of the keys may have been removed then.
    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64]

    /// Invalidates entries by a new generation.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the generation is kept: longer than the TTL of any entry.
    /// - Returns: The new generation, higher than all earlier ones of the namespace.
    /// - Throws: ``CacheError``; the generation may have been set then.
    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64

    /// Reads the generations of tags.
    ///
    /// - Parameters:
    ///   - tags: The tags, at most ``CacheLimits/maximumBatch``.
    ///   - namespace: The namespace.
    /// - Returns: The generation of each tag, in order; 0 for a tag that is known never to have been invalidated.
    /// - Throws: ``CacheError``.
    func marks(of tags: [String], in namespace: String) async throws -> [UInt64]

    /// Lists keys, for operators.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - prefix: The prefix of the keys.
    ///   - cursor: `nil` for the first page, then ``TierKeyPage/next`` of the page before. It is opaque and not a key;
    ///     any other string is refused with ``CacheError/Code/invalidArgument``.
    /// - Returns: A page. Keys that change meanwhile may be missing or repeated.
    /// - Throws: ``CacheError``.
    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage
}

extension CacheTier {
    /// None.
    public var wrapped: [any CacheTier] { [] }

    /// Those of the wrapped tiers; without any, those of one server that offers nothing more.
    public var traits: TierTraits {
        self.wrapped.isEmpty ? TierTraits(server: self) : TierTraits(wrapping: self.wrapped)
    }

    /// The keyspace that all wrapped tiers have; otherwise unknown.
    public var keyspace: String { self.wrapped.commonKeyspace }

    /// The sum of the wrapped tiers.
    public var switches: UInt64 { self.wrapped.switches }

    /// The longest timeout of the wrapped tiers; unknown without any, or if one is unknown.
    public var timeout: Duration? { self.wrapped.longestTimeout }

    /// Whether all wrapped tiers do; `false` without any.
    public var keepsLoadLocks: Bool {
        !self.wrapped.isEmpty && self.wrapped.allSatisfy(\.keepsLoadLocks)
    }

    /// The largest uncertainty of the wrapped tiers; zero without any.
    public var timeUncertainty: Duration { self.wrapped.timeUncertainty }

    /// Makes calls whose results are compared with each other, and repeats them if the tier switched to another store
    /// meanwhile.
    ///
    /// - Parameter look: Makes the calls.
    /// - Returns: Its result.
    /// - Throws: Its error, or ``CacheError`` with code ``CacheError/Code/tierUnavailable`` when the tier switched
    ///   during each attempt.
    package func retryingOnFailover<Answer>(_ look: () async throws -> Answer) async throws -> Answer {
        for _ in 0..<CacheLimits.maximumSwitchAttempts {
            let before = self.switches
            let answer = try await look()
            if self.switches == before { return answer }
        }
        throw CacheError(.tierUnavailable, "the \(self.name) tier switched to another store during each attempt")
    }
}

extension [any CacheTier] {
    var commonKeyspace: String { Set(self.map(\.keyspace)).count == 1 ? self[0].keyspace : "" }
    var switches: UInt64 { self.reduce(0) { $0 &+ $1.switches } }
    var longestTimeout: Duration? { self.contains { $0.timeout == nil } ? nil : self.compactMap(\.timeout).max() }
    var timeUncertainty: Duration { self.map(\.timeUncertainty).max() ?? .zero }
}

/// The entry of one key in a tier.
public struct TierEntry: Sendable, Hashable {
    /// The bytes that were written; `nil` for a tombstone or no entry.
    public var payload: [UInt8]?
    /// The version of the entry or tombstone; 0 if there is neither.
    public var version: UInt64
    /// How long ago it was written, by the clock of the tier; zero if there is nothing.
    public var age: Duration

    /// No entry.
    public static let absent = TierEntry(payload: nil, version: 0)

    /// Creates an entry.
    public init(payload: [UInt8]?, version: UInt64, age: Duration = .zero) {
        self.payload = payload
        self.version = version
        self.age = age
    }
}

/// The invalidation generations of a namespace that concern all its entries.
public struct TierMarks: Sendable, Hashable {
    /// The highest generation of the namespace.
    ///
    /// Without invalidations it is 0 in some tiers. Others begin higher, so that they can detect the loss of their
    /// generations.
    ///
    /// A value that is loaded from now on is valid against all invalidations up to this generation.
    public var current: UInt64
    /// The generation of the last invalidation of everything, or the generation with which the tier began.
    public var all: UInt64
    /// The generations of invalidated prefixes.
    ///
    /// Where two prefixes differ in their bytes and are equal as strings, ``all`` must be as high as the higher
    /// generation.
    public var prefixes: [String: UInt64]

    /// The value that replaces generations that cannot be read.
    ///
    /// All entries are older, so no invalidation is lost.
    package static let unreadable = UInt64.max

    /// Creates the generations of a namespace.
    public init(current: UInt64 = 0, all: UInt64 = 0, prefixes: [String: UInt64] = [:]) {
        self.current = current
        self.all = all
        self.prefixes = prefixes
    }

    /// Whether an entry that was loaded under a generation is valid, apart from its tags.
    public func admits(_ key: String, since generation: UInt64) -> Bool {
        self.invalidation(of: key, since: generation) == nil
    }

    /// The later invalidation of everything, or else of the longest prefix of a key, with its generation.
    package func invalidation(of key: String, since generation: UInt64) -> (InvalidationScope, UInt64)? {
        if generation < self.all { return (.all, self.all) }
        let later = self.prefixes.filter { generation < $0.value && key.utf8.starts(with: $0.key.utf8) }
        return later.max { $0.key.utf8.count < $1.key.utf8.count }.map { (.prefix($0.key), $0.value) }
    }
}

/// The result of a read.
public struct TierReading: Sendable {
    /// An entry for each key, in order.
    public var entries: [TierEntry]
    /// The generations of the namespace.
    public var marks: TierMarks
    /// Returns the generation of a tag, if the tier has read it together with the entries.
    package var generationOfTag: (@Sendable (String) -> UInt64?)?
    /// Who has the claims of the keys that a read for a ``TierReadPurpose/claimant`` has not found.
    package var claims: [String: ClaimReply] = [:]
    /// The errors of the keys whose servers are down, by their positions; their entries say nothing.
    ///
    /// A read for ``TierReadPurpose/takesPartialAnswer`` gets these instead of an error for all keys.
    package var outages: [Int: CacheError] = [:]

    /// Creates a result.
    public init(entries: [TierEntry], marks: TierMarks) {
        self.entries = entries
        self.marks = marks
    }
}

/// A write of one entry.
public struct TierWrite: Sendable, Hashable {
    /// When a write takes effect.
    public enum Condition: Sendable, Hashable {
        /// Always.
        case always
        /// If the key still has this version (0: no entry) or no entry any more, and no entry with a higher fencing
        /// token. A write without a token (0) is not compared with that of the entry.
        ///
        /// Also if the entry was written since by a former holder of the lock: with a lower token above 0, and on the
        /// condition of this version or an older one. An entry that was written over a removal or a `set` that the
        /// writer has not seen is never replaced. An entry that ends before the tombstone that it was written over leaves
        /// a tombstone with the entry's version.
        ///
        /// A tier that can lose tombstones refuses the entry of a cache if the key had a version and has none any more.
        case version(UInt64)
    }

    /// Why an entry is written, which decides whether a tier waits for its replicas.
    package enum Purpose: Sendable, Hashable {
        /// A caller that is no cache stores a value that it cannot load again, such as a session.
        case storage
        /// A cache changes an entry.
        case change
        /// A write-behind change: the tier waits for replicas, but does not fail without them.
        ///
        /// After a failure the entry would be removed, and other processes would load the older value of the source.
        case queuedChange
        /// A write whose loss would only cost loads, so the tier does not wait for replicas.
        case expendable
    }

    /// The key.
    public var key: String
    /// The bytes of the entry.
    public var payload: [UInt8]
    /// How long the tier keeps the entry; shorter times than 1 ms count as 1 ms.
    public var timeToLive: Duration
    /// When the write takes effect.
    public var condition: Condition
    /// The fencing token of the lock under which the value was loaded; 0 without one.
    public var token: UInt64
    /// How long the write also counts as a removal: an entry that ends sooner leaves a tombstone for the remaining time.
    ///
    /// Zero by default. A cache sets it for a change, so that a load that began earlier is refused.
    public var tombstoneTTL = Duration.zero
    /// Why the entry is written.
    package var purpose = Purpose.storage

    /// Creates a write.
    public init(key: String, payload: [UInt8], timeToLive: Duration, condition: Condition = .always, token: UInt64 = 0)
    {
        self.key = key
        self.payload = payload
        self.timeToLive = timeToLive
        self.condition = condition
        self.token = token
    }

    /// The same write, for a record whose loss would only cost loads.
    package var expendable: TierWrite {
        var write = self
        write.purpose = .expendable
        return write
    }
}

/// The result of a write.
public enum TierWriteReply: Sendable, Hashable {
    /// The entry was written, and has this version.
    case written(version: UInt64)
    /// Nothing was written, because the key has this newer version.
    case refused(version: UInt64)
}

/// A page of the keys of a namespace.
public struct TierKeyPage: Sendable, Hashable {
    /// The keys, without namespace.
    public var keys: [String]
    /// The cursor of the next page; `nil` on the last one.
    public var next: String?

    /// Creates a page.
    public init(keys: [String], next: String?) {
        self.keys = keys
        self.next = next
    }
}
