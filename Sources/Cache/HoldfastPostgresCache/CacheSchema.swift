// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgresClient

/// The tables and functions that the tier, the bus and the feed share.
enum CacheSchema {
    static let script = PostgresScript(
        function: "cache_swap_v1",
        files: [
            PackageResources.entries_sql, PackageResources.messages_sql, PackageResources.trigger_sql,
            PackageResources.feed_sql,
        ],
        repair: PackageResources.trigger_sql
    )
    static let unreadable = CacheError(.tierUnavailable, "a reply of the cache functions in PostgreSQL cannot be read")
}

extension PostgresPool {
    /// Calls a function of the caches, after installing them if they are missing.
    func call(_ function: String) async throws(PostgresFailure) -> [String] {
        try await self.call(function, of: CacheSchema.script)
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
