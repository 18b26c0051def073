// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
public import HoldfastCore
package import HoldfastKeyValue
public import HoldfastPostgresClient
import Synchronization

/// A cache tier in an unlogged table of PostgreSQL.
///
/// ```swift
/// let postgres = try PostgresPool(url: "postgres://shop@db.internal/shop")
/// let caches = try CacheService(tier: PostgresCacheTier(postgres), bus: PostgresCacheBus(postgres))
/// ```
///
/// Entries are not written to the write-ahead log, and do not reach standbys. A crash or a failover therefore empties
/// the table, which costs loads and never makes a removed or invalidated value valid again. Above
/// `PostgresSettings.cacheSize`, the entries that were written first are evicted.
///
/// A miss takes two statements, and three if the table has a stale or invalidated entry. It waits for no disk and no
/// standby. Running cache services share the deletion of entries, in small steps:
///
/// - Expired entries go about a minute after their end, and after the timeout of a load that could still replace them.
/// - A search for invalidated entries begins within about 10 s, and reads at most 1,000 entries a second where it finds
///   few.
/// - Eviction ends at 90 % of the limit. A large table is measured by a sample, so a burst can exceed the limit
///   briefly. A program without `cache_size=` follows the limit that another one has named within the last hour.
/// - A deleted value leaves a row with its key for up to two minutes, or longer with a longer `hardTimeout`. `remove`
///   leaves one for an hour. These rows refuse late writes, and do not count towards the limit.
public final class PostgresCacheTier: CacheTier, CountingTier, ClaimingTier, TagTrimmingTier, SizeLimitedTier {
    /// The connections.
    public let pool: PostgresPool
    let sweeper: EntrySweeper
    private let entryClaims: EntryClaims
    private let table: EntryTable
    private let tier: KeyValueTier
    private let values: ValueTable
    private let isRunning = Atomic(false)

    /// `postgres`.
    public var name: String { "postgres" }
    /// Counts its keys for operators.
    public var traits: TierTraits {
        var traits = TierTraits(server: self) { server in
            server.counter = self
            server.trimmer = self
            server.sizeLimit = self
        }
        traits.readsVersions = true
        traits.claims = self
        traits.batches = self
        traits.durability = self
        return traits
    }
    package var claims: (any TierClaimStore)? { self.pool.hasCaches ? self.entryClaims : nil }
    /// The schema.
    public var keyspace: String { "postgres/\(self.pool.settings.schema)" }
    /// The timeout of a round trip.
    public var timeout: Duration? { self.pool.settings.timeout }
    /// `true`: the tier lets one process load a key for all.
    public var keepsLoadLocks: Bool { true }

    /// Creates a tier without connecting yet.
    ///
    /// - Parameter pool: The connections to the database.
    public convenience init(_ pool: PostgresPool) { self.init(pool, clock: ServerClock()) }

    package init(_ pool: PostgresPool, clock: ServerClock) {
        let table = EntryTable(in: pool)
        (self.pool, self.tier) = (pool, KeyValueTier(table, clock: clock, keepsTombstones: true))
        pool.serve(CacheSchema.script)
        self.table = table
        self.values = ValueTable(in: pool)
        self.sweeper = EntrySweeper(of: self.tier, table: table, in: pool)
        self.entryClaims = EntryClaims(of: self.tier, table: table, sweeper: self.sweeper, in: pool)
    }

    /// Returns one statement that creates the tables and functions of caches unless they exist, for a migration.
    ///
    /// It also migrates and repairs those of an earlier version, for which it must run as the owner. A watched table that
    /// lacks a trigger for its keys gets it; the statement spends half a second on that, and warns if tables are left.
    ///
    /// - Parameter schema: The schema, which is created if it is missing.
    /// - Returns: The statement, which also serves the bus and the feed.
    /// - Throws: `LockError` with code `invalidArgument` if the name of the schema is invalid.
    public static func installationSQL(schema: String = "holdfast") throws(LockError) -> String {
        try CacheSchema.script.statement(for: schema)
    }

    /// Returns one statement that creates the logged table of `HoldfastPersistDriver` unless it exists, for a migration.
    ///
    /// - Parameter schema: The schema, which is created if it is missing.
    /// - Returns: The statement, to run after that of ``installationSQL(schema:)``.
    /// - Throws: `LockError` with code `invalidArgument` if the name of the schema is invalid.
    public static func persistenceSQL(schema: String = "holdfast") throws(LockError) -> String {
        try ValueTable.script.statement(for: schema)
    }

    /// Deletes entries that are expired, invalidated or over the limit of size, and wakes waiting loads, until the task
    /// is cancelled.
    ///
    /// - Throws: `CacheError` with code `tierRefused` if the server refuses this client at the start, or the role
    ///   lacks a right for this. A server that cannot be reached is no error.
    public func run() async throws {
        try await self.tier.check()
        // Of several calls, one does the work.
        while self.isRunning.exchange(true, ordering: .acquiring) {
            guard (try? await Task.sleep(for: .seconds(5))) != nil else { return }
        }
        defer { self.isRunning.store(false, ordering: .releasing) }
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { await self.entryClaims.signals.run() }
            group.addTask { await self.values.sweep() }
            try await self.sweeper.run()
        }
    }

    /// Reads entries and generations, also those of their tags, in one round trip.
    public func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.tier.read(keys, in: namespace)
    }

    /// Reads as ``read(_:in:)`` does; the read of a load also claims the keys that have no entry.
    public func read(_ keys: [String], in namespace: String, for purpose: TierReadPurpose) async throws -> TierReading {
        if purpose == .versions {
            return try await self.tier.readVersions(keys, in: namespace, by: self.table.versions)
        }
        guard let claimant = purpose.claimant else { return try await self.read(keys, in: namespace) }
        let claims = Mutex<[String: ClaimReply]>([:])
        var reading = try await self.tier.read(keys, in: namespace) { names in
            let found = try await self.entryClaims.get(names, claiming: keys, for: claimant)
            claims.withLock { $0 = found.claims }
            return found.items
        }
        reading.claims = claims.withLock { $0 }
        return reading
    }

    package func claimedKeys() async throws -> [ClaimedKey] {
        self.pool.hasCaches ? try await self.entryClaims.claimedKeys() : []
    }

    /// Writes entries, after reading them unless a load has just done so.
    public func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.entryClaims.write(writes, in: namespace).map { try $0.write.get() }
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

    package func trimTags(in namespace: String, olderThan age: Duration, keepingAtMost count: Int) async throws
        -> Duration?
    {
        let call = "cache_trim_v3($1, interval '1 ms' * \(age.millisecondsRoundedUp)::float8, \(count)::bigint)"
        let rows = try await self.pool.reporting {
            try await self.pool.call(call, binding: [ItemName.start(of: namespace)])
        }
        return rows.first.flatMap { Int64($0) }.map { .milliseconds($0) }
    }

    package func enforceSizeLimit() async throws { try await self.sweeper.enforceLimit() }

    /// Lists keys, for operators.
    public func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.tier.keys(in: namespace, prefix: prefix, after: cursor)
    }

    package func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        var (page, others) = try await EntryInventory(pool: self.pool).count(namespace, after: cursor)
        for (name, counts) in try await self.tier.count(others) { page.counts[name, default: KeyCounts()].add(counts) }
        guard cursor == nil else { return page }
        for (name, count) in try await EntryInventory(pool: self.pool).countTags(namespace) {
            page.counts[name, default: KeyCounts()].marks += count
        }
        return page
    }

    package func sizes(of namespace: String) async throws -> TierSizes? {
        try await EntryInventory(pool: self.pool).sizes(of: namespace)
    }

    package func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        // A hold-off follows the tags.
        let prefix = ItemName.start(of: entries.namespace, keyPrefix: "")
        let page = try await EntryInventory(pool: self.pool).heads(
            prefix: prefix,
            after: cursor,
            bytes: EntryHead.longest
        )
        return (try await self.tier.discard(entries, among: page.items), page.next)
    }

    package func exists() async throws -> Bool {
        try await self.pool.reporting {
            do throws(PostgresFailure) {
                _ = try await self.pool.installation(of: CacheSchema.script, installs: false)
                return true
            } catch {
                guard error.isNotInstalled else { throw error }
                return false
            }
        }
    }
}

extension PostgresCacheTier: BatchInvalidatingTier {
    package var maximumInvalidations: Int { CacheLimits.maximumBatch }

    package func invalidate(all scopes: [InvalidationScope], in namespace: String, keepFor: Duration) async throws
        -> [UInt64]
    {
        try await self.tier.invalidate(all: scopes, in: namespace, keepFor: keepFor)
    }
}

extension PostgresCacheTier: VolatileTier {
    package func durableTable(insisting: Bool) async throws -> (any DurableTable)? {
        try await self.values.install(insisting: insisting) ? self.values : nil
    }

    package func existingDurableTable() async throws -> (any DurableTable)? {
        try await self.values.find(creating: false) ? self.values : nil
    }
}

extension PostgresCacheTier: WarningSource {
    package func onWarning(_ handler: @escaping Handler) {
        self.pool.serve(CacheSchema.script, onWarning: handler)
        self.values.onWarning(handler)
    }

    /// Compares the installed SQL of caches with that of this version, and changes nothing.
    package func diagnose() async -> [Finding] {
        await self.pool.diagnose(CacheSchema.script) + self.pool.diagnose(ValueTable.script)
    }
}
