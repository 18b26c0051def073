// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// A tier that divides its entries among several servers, which do not know each other.
///
/// ```swift
/// let tier = try ShardedTier([
///     ShardedTier.Shard("a", tier: RedisCacheTier(configuration: a)),
///     ShardedTier.Shard("b", tier: RedisCacheTier(configuration: b)),
/// ])
/// ```
///
/// **Placement.** The names of the shards decide which one has a key, by `ServerRing`. A shard keeps its
/// keys when its address changes, but not when its name does.
///
/// **The first shard** by name also has the generations of all invalidations. While it is down, the whole tier is. If
/// it loses its data, all entries become invalid.
///
/// **Other shards** may be down, one by one. Their keys are then loaded by each process and kept in memory, and changes
/// of them throw an error. The other keys are not affected.
///
/// **Another list of shards** makes all entries invalid once, when the first process uses it. Entries from before do not
/// come back with the old list. Replace the list in all processes at about the same time: until then, one process does
/// not see which keys another one has changed or removed in shards of its own list, and can read them from the tier
/// until their time to live ends.
public final class ShardedTier: CacheTier {
    /// One of the tiers among which the keys are divided.
    public struct Shard: Sendable {
        /// The name, the same in all processes.
        public let name: String
        /// The tier with the entries.
        public let tier: any CacheTier
        /// The share of the keys beside the other shards.
        public let weight: Int

        /// Creates a shard.
        ///
        /// - Parameters:
        ///   - name: The name, the same in all processes.
        ///   - tier: The tier with the entries, which no other shard uses.
        ///   - weight: The share of the keys beside the other shards, from 1 to 100.
        public init(_ name: String, tier: any CacheTier, weight: Int = 1) {
            self.name = name
            self.tier = tier
            self.weight = weight
        }
    }

    /// The shards, sorted by name.
    public let shards: [Shard]
    /// Which shards are down; that of the first one stays closed, because the cache itself watches over the whole tier.
    let breakers: ShardBreakers
    /// The generations of each namespace at its last read.
    let known = Mutex<[[UInt8]: KnownGenerations]>([:])
    /// Whether the tier may invalidate all entries in order to start with its own list of shards.
    let mayBegin: Bool
    let clock: CacheClock
    private let ring: ServerRing

    /// Combines shards.
    ///
    /// Nothing is sent.
    ///
    /// - Parameters:
    ///   - shards: The shards, the same in all processes.
    ///   - clock: The clock of the pauses after which a shard that was down is tried again; replace it in tests.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if there is no shard, if two have the same
    ///   name, or if a weight is out of range.
    public convenience init(_ shards: [Shard], clock: any LeaseClock = ContinuousClock()) throws(CacheError) {
        try self.init(shards, mayBegin: true, clock: clock)
    }

    /// Combines shards for a program that looks at the entries of others.
    ///
    /// - Parameters:
    ///   - shards: The shards, as in the other programs.
    ///   - mayBegin: Whether entries of another list of shards become invalid. Otherwise reads fail, so that an operator
    ///     who names the wrong servers changes nothing.
    ///   - clock: The clock of pauses.
    /// - Throws: ``CacheError``, as for the other programs.
    package init(
        _ shards: [Shard],
        mayBegin: Bool,
        clock: any LeaseClock = ContinuousClock()
    ) throws(CacheError) {
        guard !shards.isEmpty else { throw CacheError(.invalidArgument, "a sharded tier needs at least one shard") }
        guard Set(shards.map { Array($0.name.utf8) }).count == shards.count else {
            throw CacheError(.invalidArgument, "two shards have the same name; the names decide which one has a key")
        }
        if let shard = shards.first(where: { !ServerRing.weights.contains($0.weight) }) {
            let (least, most) = (ServerRing.weights.lowerBound, ServerRing.weights.upperBound)
            throw CacheError(
                .invalidArgument,
                "the weight of shard '\(shard.name)' must be from \(least) to \(most), and is \(shard.weight)"
            )
        }
        // Processes that name the same shards in another order still share the entries.
        self.shards = shards.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }
        self.mayBegin = mayBegin
        self.clock = CacheClock(clock)
        self.breakers = ShardBreakers(self.shards.map { "shard '\($0.name)'" }, clock: clock)
        self.ring = ServerRing(self.shards.map { ServerRing.Node($0.name, weight: $0.weight) })
    }

    /// The name of the first shard's tier, such as `redis`.
    public var name: String { self.shards[0].tier.name }

    /// The tiers of the shards.
    public var wrapped: [any CacheTier] { self.shards.map(\.tier) }

    /// The keyspace that all shards have; empty if they differ, because any of them is the first in some list.
    public var keyspace: String { self.wrapped.commonKeyspace }

    /// The longest timeout of a shard; `nil` if one is unknown.
    public var timeout: Duration? { self.wrapped.longestTimeout }

    /// The largest uncertainty of a shard.
    public var timeUncertainty: Duration { self.wrapped.timeUncertainty }

    /// How often any shard has switched to another store.
    public var switches: UInt64 { self.wrapped.switches }

    /// Runs all shards.
    ///
    /// - Throws: The error of a shard as soon as it has one, so that the service reports it and runs all shards again.
    public func run() async throws {
        try await withThrowingTaskGroup(of: Void.self) { group in
            for shard in self.shards { group.addTask { try await shard.tier.run() } }
            for try await _ in group {}
        }
    }

    /// Returns the name of the shard that has a key.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - namespace: The namespace.
    /// - Returns: The name of the shard.
    public func shard(of key: String, in namespace: String) -> String {
        self.shards[self.shardIndex(of: key, in: namespace)].name
    }

    package func shardIndex(of key: String, in namespace: String) -> Int { self.ring.index(of: "\(namespace):\(key)") }

    // MARK: - CacheTier

    /// Writes entries; see ``CacheTier/write(_:in:)``.
    ///
    /// - Parameters:
    ///   - writes: The writes.
    ///   - namespace: The namespace.
    /// - Returns: A reply for each write, in order.
    /// - Throws: ``CacheError`` also if only one of several shards is down; any of the writes may have taken effect then.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try CacheLimits.check(writes.map(\.key), in: namespace)
        try await self.checkList(in: namespace)
        return try await self.collect(writes, in: namespace, keyedBy: \.key) { index, writes in
            try await self.shards[index].tier.write(writes, in: namespace)
        }
    }

    /// Removes entries; see ``CacheTier/remove(_:in:keepFor:)``.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the tombstones stay.
    /// - Returns: The versions of the tombstones, in order.
    /// - Throws: ``CacheError`` also if only one of several shards is down; any of the keys may have been removed then.
    public func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try CacheLimits.check(keys, in: namespace)
        try await self.checkList(in: namespace)
        return try await self.collect(keys, in: namespace, keyedBy: \.self) { index, keys in
            try await self.shards[index].tier.remove(keys, in: namespace, keepFor: keepFor)
        }
    }

    /// Invalidates entries by a new generation in the first shard; see ``CacheTier/invalidate(_:in:keepFor:)``.
    ///
    /// - Parameters:
    ///   - scope: The entries.
    ///   - namespace: The namespace.
    ///   - keepFor: How long the generation is kept.
    /// - Returns: The new generation.
    /// - Throws: ``CacheError`` if the first shard is down; the generation may have been set then.
    public func invalidate(
        _ scope: InvalidationScope,
        in namespace: String,
        keepFor: Duration
    ) async throws -> UInt64 {
        try CacheLimits.check(scope, in: namespace)
        // The generation must be higher than those that the first read sets.
        let isKnown = self.known.withLock { $0[Array(namespace.utf8)] != nil }
        if !isKnown { _ = try await self.read([], in: namespace) }
        let generation = try await self.shards[0].tier.invalidate(scope, in: namespace, keepFor: keepFor)
        self.known.withLock { known in
            let name = Array(namespace.utf8)
            if generation > known[name]?.highest ?? .max { known[name]?.highest = generation }
        }
        return generation
    }

    /// Reads the generations of tags in the first shard; see ``CacheTier/marks(of:in:)``.
    ///
    /// - Parameters:
    ///   - tags: The tags.
    ///   - namespace: The namespace.
    /// - Returns: The generation of each tag, in order; 0 for a tag that was never invalidated.
    /// - Throws: ``CacheError`` if the first shard is down.
    public func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.shards[0].tier.marks(of: tags, in: namespace)
    }

    /// Lists the keys of one shard after the other; see ``CacheTier/keys(in:prefix:after:)``.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - prefix: The prefix of the keys.
    ///   - cursor: `nil` for the first page, then ``TierKeyPage/next`` of the page before.
    /// - Returns: A page.
    /// - Throws: ``CacheError`` if the shard is down.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try CacheLimits.check([prefix], in: namespace)
        // The cursor has the index of the shard and, after the first page, the shard's own cursor.
        let parts = (cursor ?? "0").split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard let index = Int(parts[0]), self.shards.indices.contains(index) else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of a sharded tier")
        }
        let inner = parts.count == 2 ? String(parts[1]) : nil
        var page = try await self.call(index) { try await $0.keys(in: namespace, prefix: prefix, after: inner) }
        // Entries from before the list of shards changed can be in the wrong one.
        page.keys.removeAll { self.shardIndex(of: $0, in: namespace) != index }
        if let next = page.next {
            page.next = "\(index):\(next)"
        } else {
            page.next = index + 1 < self.shards.count ? "\(index + 1)" : nil
        }
        return page
    }
}
