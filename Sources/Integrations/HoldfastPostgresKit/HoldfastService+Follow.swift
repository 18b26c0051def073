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
    /// This runs a `PostgresChangeFeed` on the connections of the service. Call it in every process, before or after
    /// the start. A table that is still missing is watched as soon as a migration has created it.
    /// With the URL `memory:`, the function does nothing, so that tests can run the same setup.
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
        if self.caches.sharedTier is MemoryTier { return }
        let poolOfCaches = (self.caches.servers.first as? PostgresCacheTier)?.pool
        guard let pool = poolOfCaches ?? (self.locks.store as? PostgresLockStore)?.pool else {
            throw LockError(
                .invalidArgument,
                "the store of this service is not PostgreSQL; pass a PostgresChangeFeed to follow instead of the tables"
            )
        }
        try self.follow(PostgresChangeFeed(pool, watching: tables), invalidating: caches, tags: tags)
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
        cache.addTags { tags.row($0, of: table) }
        try self.follow([table], invalidating: [cache], tags: tags)
    }

    /// Invalidates in all processes what is made from followed tables, because no trigger sees `ALTER TABLE`.
    package func invalidateFollowedTables() async throws {
        // A migration in `configure` runs before `follow`.
        let own = (self.caches.servers.first as? PostgresCacheTier).map { [PostgresChangeFeed($0.pool)] } ?? []
        var databases: Set<String> = []
        for case let feed as PostgresChangeFeed in self.feeds + own where databases.insert("\(feed.pool)").inserted {
            try await feed.reportAllTables()
        }
    }
}
