// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgresClient

/// The tables and functions that the tier, the bus and the feed share.
enum CacheSchema {
    /// The function by which version 2 is known.
    static let version2 = "cache_receive_v2"
    static let script = PostgresScript(
        steps: [
            .init(marker: "cache_swap_v1", files: [PackageResources.tables1_sql]),
            .init(marker: version2, files: [PackageResources.tables2_sql]),
        ],
        functions: [
            PackageResources.entries_sql, PackageResources.upkeep_sql, PackageResources.messages_sql,
            PackageResources.trigger_sql, PackageResources.feed_sql,
        ],
        mainTable: "cache_messages",
        hasLoggedTables: false,
        repairsUnsafeFunctions: true
    )
    static let unreadable = CacheError(.tierUnavailable, "a reply of the cache functions in PostgreSQL cannot be read")
}

extension PostgresPool {
    /// Calls a function of the caches, after installing them if they are missing.
    ///
    /// Even a change of unlogged tables can write to the log, as when it prunes a page of the catalog. Unless the call is
    /// durable, its commit does not wait for that.
    func call(_ function: String, isDurable: Bool = false) async throws(PostgresFailure) -> [String] {
        let setting = isDurable ? "" : " WHERE pg_catalog.set_config('synchronous_commit', 'off', true) IS NOT NULL"
        return try await self.call(function + setting, of: CacheSchema.script, priority: .cache)
    }

    /// Returns whether the caches are migrated, which can happen at any time.
    func hasCacheVersion2() async throws -> Bool {
        try await self.reporting { try await self.installation(of: CacheSchema.script).has(CacheSchema.version2) }
    }

    /// Does work with the database, and throws its failure as that of a cache.
    func reporting<Reply>(_ work: () async throws -> Reply) async throws -> Reply {
        do { return try await work() } catch let failure as PostgresFailure {
            throw CacheError(
                failure.isRefusal ? .tierRefused : .tierUnavailable,
                self.message(for: failure),
                underlying: failure
            )
        }
    }
}
