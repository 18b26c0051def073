// SPDX-License-Identifier: Apache-2.0

package import HoldfastKeyValue
public import HoldfastTiers

/// An experimental cache tier in a map of Hazelcast 4 or 5.
///
/// ```swift
/// let tier = try HazelcastTier(url: "hazelcast://member-1.internal,member-2.internal?cluster=shop&map=cache")
/// let caches = try CacheService(tier: tier)
/// ```
///
/// **It has not been tested against a released version of Hazelcast.** Its tests use the reference messages of the Open
/// Binary Client Protocol and a scripted member. An earlier version of it passed the contract on a development build of 5.4.
///
/// The client talks to one member at a time, which passes requests on. Times have the resolution of Hazelcast, one
/// second. The loss of the whole map costs loads, and never makes a removed or invalidated value valid again. A
/// tombstone that is evicted or lost during the load of a key without an entry no longer refuses the value of that load.
///
/// Give the map split-brain protection: when a cluster that was split merges, removals of one half can be undone.
///
/// - Hazelcast cannot replace a value and set its time to live in one step. An entry takes memory for at least 61
///   minutes, and until it is evicted if its writer dies between the steps. It is never returned after its time to
///   live. A late second step can end a later entry or tombstone early, after 61 minutes at the soonest.
/// - After the loss of a member, the cluster can repeat a write. If another client replaces the entry just then, the
///   write is reported as refused, so an `update` can be applied twice.
/// - While the owner of a partition does not respond, calls for its keys time out. So do all calls of a cache whose
///   invalidations are there, and those of new processes if the item `clock` or `comparison` is. A write that has timed
///   out can still take effect, but only if its item has not changed.
/// - The client moves to the next listed member if its member fails, shuts down, or is refused by split-brain
///   protection. It does not learn of other members.
/// - On early members of version 4, a map with `statistics-enabled=false` is refused.
public final class HazelcastTier: CacheTier, CountingTier {
    /// The address and options of the cluster.
    package let configuration: HazelcastConfiguration
    private let map: HazelcastMap
    private let tier: KeyValueTier

    /// `hazelcast`.
    public var name: String { "hazelcast" }
    /// Counts its keys for operators.
    public var traits: TierTraits { TierTraits(counting: self) }
    /// The cluster and the map.
    public var keyspace: String { "hazelcast/\(self.configuration.cluster)/\(self.configuration.map)" }
    /// The timeout of a round trip.
    public var timeout: Duration? { self.configuration.timeout }
    /// `true`: the tier lets one process load a key for all.
    public var keepsLoadLocks: Bool { true }
    /// Two seconds, because the times of the write and of the read are whole seconds.
    public var timeUncertainty: Duration { .seconds(2) }

    /// Creates a tier without connecting yet.
    ///
    /// - Parameter configuration: The address and options of the cluster.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range, a file that it names cannot be
    ///   used, or the build lacks the trait for it.
    package convenience init(_ configuration: HazelcastConfiguration) throws(CacheError) {
        try self.init(configuration, clock: ServerClock())
    }

    /// Creates a tier from a URL; <doc:HoldfastHazelcast-Library> has its settings.
    ///
    /// - Parameter url: The URL. Errors never quote it.
    /// - Throws: `CacheError` with code `invalidArgument` if the URL is invalid.
    public convenience init(url: String) throws(CacheError) { try self.init(HazelcastConfiguration(url: url)) }

    package init(_ configuration: HazelcastConfiguration, clock: ServerClock) throws(CacheError) {
        try configuration.check()
        self.configuration = configuration
        self.map = try HazelcastMap(configuration)
        self.tier = KeyValueTier(self.map, clock: clock)
    }

    /// Checks once whether the servers accept this client, and returns.
    ///
    /// - Throws: `CacheError` with code `tierRefused`, for example for a wrong password or a map whose settings cannot
    ///   work. Servers that cannot be reached are no error.
    public func run() async throws { try await self.tier.check() }

    /// Reads entries and generations in one round trip, or two after an invalidation.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.tier.read(keys, in: namespace)
    }

    /// Writes entries after reading them.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.tier.write(writes, in: namespace)
    }

    /// Replaces entries by tombstones.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.tier.remove(keys, in: namespace, keepFor: keepFor)
    }

    /// Invalidates entries by a new generation.
    public func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.tier.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    /// Reads the generations of tags.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.tier.marks(of: tags, in: namespace)
    }

    /// Lists keys, for operators, by going through the items of all namespaces.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.tier.keys(in: namespace, prefix: prefix, after: cursor)
    }

    package func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        try await self.tier.countKeys(of: namespace, after: cursor)
    }

    package func surveyKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        let page = try await self.map.names(prefix: ItemName.start(of: namespace), after: cursor)
        return KeyValueTier.count(names: page.names, next: page.next)
    }

    package func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        try await self.tier.discard(entries, after: cursor)
    }
}
