// SPDX-License-Identifier: Apache-2.0

import Holdfast
public import HoldfastCache
public import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache

extension HoldfastService {
    /// Invalidates cache entries at each commit that changes their rows, for as long as this service runs.
    ///
    /// ```swift
    /// try holdfast.follow(["products"], invalidating: [products])
    /// ```
    ///
    /// An entry follows the rows whose ``TableTags`` it has, and without a tag of these tables all of them.
    ///
    /// This runs a `PostgresChangeFeed` on the connections of the service. Call it in every process, before or after
    /// the start; all calls share one poll. A table that is still missing is watched as soon as a migration has created it.
    ///
    /// If locks and caches are in two databases, the feed follows the one that has the first existing table, and that of the
    /// caches if both have it. If both are in `memory:`, there is no database to follow, so that tests can run the same setup.
    ///
    /// The service reports its part `feed` as failing if the feed cannot read, cannot watch a table for 5 s, or is over
    /// 10 s behind. After a start, a shared cache uses older entries with table tags only once the feed has caught up.
    /// Its first reads wait for that, at most for the tier's timeout, and then load instead.
    ///
    /// - Parameters:
    ///   - tables: The tables in the service's database, written as in SQL.
    ///   - caches: The caches, each a `Cache`, a `SharedCache` or a `LoadingCache`.
    ///   - tags: The tags of their entries.
    /// - Throws: `LockError` when the service has stopped, or its store is not PostgreSQL.
    public func follow(_ tables: [String], invalidating caches: [any TaggedCache], tags: TableTags = TableTags())
        throws(LockError)
    {
        guard let feed = try self.feed(of: tables) else { return }
        try self.follow(feed, invalidating: caches, tags: tags)
    }

    /// Makes a cache follow a table whose primary key is the key of the cache.
    ///
    /// ```swift
    /// try holdfast.follow(table: "products", byPrimaryKeyIn: products)
    /// ```
    ///
    /// Every entry gets the tags of its row, whichever call stores it. A commit that changes the row then invalidates the
    /// entry, as with `follow(_:invalidating:tags:)` for a list of tables.
    ///
    /// Call it in every process, before the cache is used.
    ///
    /// - Parameters:
    ///   - table: The table in the service's database, written as in SQL.
    ///   - cache: The cache. The description of a key must be the text of its primary key, as for a number, a string or
    ///     a `UUID`.
    ///   - tags: The tags of the database.
    /// - Throws: `LockError` when the service has stopped, or its store is not PostgreSQL.
    public func follow(
        table: String,
        byPrimaryKeyIn cache: some KeyedCache<some CustomStringConvertible & Hashable & Sendable>,
        tags: TableTags = TableTags()
    ) throws(LockError) {
        try self.follow(self.feed(of: [table]), of: table, byPrimaryKeyIn: cache, tags: tags)
    }

    /// Makes a cache follow a table in a database that is not the store of the service.
    ///
    /// ```swift
    /// try holdfast.follow(table: "products", byPrimaryKeyIn: products, databaseURL: "postgres://shop@db/shop")
    /// ```
    ///
    /// The rest is as for `follow(table:byPrimaryKeyIn:tags:)`. Calls with the same URL share connections and one poll.
    ///
    /// - Parameters:
    ///   - table: The table, written as in SQL.
    ///   - cache: The cache, whose key is the primary key.
    ///   - databaseURL: The URL of the table's database, as a `PostgresPool` takes it.
    ///   - tags: The tags of the database.
    /// - Throws: `LockError` when the service has stopped, or the URL is invalid.
    public func follow(
        table: String,
        byPrimaryKeyIn cache: some KeyedCache<some CustomStringConvertible & Hashable & Sendable>,
        databaseURL: String,
        tags: TableTags = TableTags()
    ) throws(LockError) {
        let feed = PostgresChangeFeed(try PostgresPool(url: databaseURL), watching: [table])
        try self.follow(feed, of: table, byPrimaryKeyIn: cache, tags: tags)
    }

    private func follow(
        _ feed: PostgresChangeFeed?,
        of table: String,
        byPrimaryKeyIn cache: some KeyedCache<some CustomStringConvertible & Hashable & Sendable>,
        tags: TableTags
    ) throws(LockError) {
        cache.addTags { tags.row($0, of: table) }
        if let feed { try self.follow(feed, invalidating: [cache], tags: tags) }
    }

    /// The databases of the caches and of the locks, if they are PostgreSQL.
    private var databases: [PostgresPool] {
        let ofCaches = (self.caches.servers.first as? PostgresCacheTier)?.pool
        let ofLocks = (self.locks.store as? PostgresLockStore)?.pool
        return [ofCaches, ofLocks?.description == ofCaches?.description ? nil : ofLocks].compactMap(\.self)
    }

    /// Returns the feed of tables in the service's own database; `nil` for a service in memory.
    private func feed(of tables: [String]) throws(LockError) -> PostgresChangeFeed? {
        if let pool = self.databases.first {
            var feed = PostgresChangeFeed(pool, watching: tables)
            feed.alternative = self.databases.dropFirst().first
            return feed
        }
        if self.locks.store is MemoryStore, self.caches.sharedTier is MemoryTier { return nil }
        throw LockError(
            .invalidArgument,
            "the store of this service is not PostgreSQL; pass the databaseURL: of the table to follow, or a PostgresChangeFeed"
        )
    }

    /// Invalidates in all processes what is made from followed tables, which feeds notice only seconds after `ALTER TABLE`.
    package func invalidateFollowedTables() async throws {
        // A migration in `configure` runs before `follow`.
        let own = self.databases.map { PostgresChangeFeed($0) }
        var databases: Set<String> = []
        for case let feed as PostgresChangeFeed in self.feeds + own where databases.insert("\(feed.pool)").inserted {
            try await feed.reportAllTables()
        }
    }
}
