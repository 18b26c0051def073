// SPDX-License-Identifier: Apache-2.0

package import HoldfastKeyValue
public import HoldfastTiers

/// A cache tier in a key-value bucket of NATS JetStream, version 2.9 or later.
///
/// ```swift
/// let url = "nats://nats-1.internal,nats-2.internal?bucket=shop&subject=shop.cache"
/// let caches = try CacheService(tier: try NATSCacheTier(url: url), bus: try NATSCacheBus(url: url))
/// ```
///
/// A missing bucket is created in the memory of the servers, unless `NATSConfiguration.storesOnDisk` is set. When it is
/// full, it drops the items that were written first, and a value whose load began before those is not stored. The
/// loss of the bucket costs loads, and never makes a removed or invalidated value valid again.
///
/// - To detect an overflow during a load, a process remembers its last 16,384 misses.
/// - A running process invalidates its caches if, after a new connection, the bucket has fewer messages than it has
///   seen.
/// - A bucket on disk without replicas loses its entries when its server starts again, because it may lack removals.
/// - Servers before 2.11 keep expired entries until the bucket is full. They are never returned.
/// - `holdfast cache ls` and `stats` read the whole bucket.
public final class NATSCacheTier: CacheTier, CountingTier {
    /// The address and options of the servers.
    package let configuration: NATSConfiguration
    private let bucket: NATSBucket
    private let tier: KeyValueTier

    /// `nats`.
    public var name: String { "nats" }
    /// Counts its keys for operators.
    public var traits: TierTraits { TierTraits(counting: self) }
    /// The bucket.
    public var keyspace: String { "nats/\(self.configuration.bucket)" }
    /// The timeout of a round trip.
    public var timeout: Duration? { self.configuration.timeout }
    /// `true`: the tier lets one process load a key for all.
    public var keepsLoadLocks: Bool { true }

    /// Creates a tier without connecting yet.
    ///
    /// - Parameter configuration: The address and options of the servers.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range, a file that it names cannot be
    ///   used, or the build lacks the trait for it.
    package convenience init(_ configuration: NATSConfiguration) throws(CacheError) {
        try self.init(configuration, clock: ServerClock())
    }

    /// Creates a tier from a URL; <doc:HoldfastNATS-Library> has its settings.
    ///
    /// - Parameter url: The URL. Errors never quote it.
    /// - Throws: `CacheError` with code `invalidArgument` if the URL is invalid.
    public convenience init(url: String) throws(CacheError) { try self.init(NATSConfiguration(url: url)) }

    package init(_ configuration: NATSConfiguration, clock: ServerClock) throws(CacheError) {
        try configuration.check()
        self.configuration = configuration
        self.bucket = try NATSBucket(configuration)
        self.tier = KeyValueTier(self.bucket, clock: clock)
    }

    /// Checks once whether the servers accept this client, and returns.
    ///
    /// - Throws: `CacheError` with code `tierRefused`, for example for a wrong password. Servers that cannot be reached
    ///   are no error.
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
        KeyValueTier.count(names: try await self.bucket.names(prefix: ItemName.start(of: namespace)), next: nil)
    }

    package func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        try await self.tier.discard(entries, after: cursor)
    }
}
