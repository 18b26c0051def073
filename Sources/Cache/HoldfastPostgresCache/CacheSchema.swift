// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgresClient

/// The tables and functions that the tier, the bus and the feed share.
enum CacheSchema {
    static let script = PostgresScript(
        steps: [
            .init(marker: "cache_swap_v1", files: [PackageResources.tables1_sql]),
            .init(marker: "cache_receive_v2", files: [PackageResources.tables2_sql]),
            .init(marker: "cache_claim_v3", files: [PackageResources.tables3_sql]),
        ],
        functions: [
            PackageResources.entries_sql, PackageResources.upkeep_sql, PackageResources.messages_sql,
            expanded(PackageResources.trigger_sql), expanded(PackageResources.feed_sql), PackageResources.claims_sql,
            PackageResources.tags_sql,
        ],
        mainTable: "cache_messages",
        hasLoggedTables: false,
        ownDefects: expanded(PackageResources.trigger_defects_sql)
    )
    /// Keeps a commit from waiting for the log, to which any statement writes when it prunes a page of the catalog.
    fileprivate static let withoutFlush = " WHERE pg_catalog.set_config('synchronous_commit', 'off', true) IS NOT NULL"
    static let unreadable = CacheError(.tierUnavailable, "a reply of the cache functions in PostgreSQL cannot be read")

    /// The columns among which a collector finds the key with a kept plan; a query can have 64 more than a table.
    private static let paddedColumns = 64

    /// Fills in the queries that the files of the change feed share, and their long lists.
    private static func expanded(_ file: [UInt8]) -> [UInt8] {
        let key = PostgresScript.text(PackageResources.key_sql, for: "holdfast")
        let text = String(decoding: file, as: UTF8.self).filling([
            "@OUTDATED_COLLECTORS@": PostgresScript.text(PackageResources.outdated_collectors_sql, for: "holdfast"),
            "@KEY OF TG_RELID@": key.filling(["@TABLE@": "TG_RELID"]),
            "@KEY OF sender.tgrelid@": key.filling(["@TABLE@": "sender.tgrelid"]),
            "@COLUMNS@": (1...Self.paddedColumns).map { "hf_column_\($0)" }.joined(separator: ", "),
            "@PADDING@": repeatElement("0", count: Self.paddedColumns).joined(separator: ", "),
        ])
        return Array(text.utf8)
    }
}

extension PostgresPool {
    /// Calls a function of the caches, after installing them if they are missing.
    func call(_ function: String, binding parameters: [String] = [], in turn: PostgresTurn? = nil)
        async throws(PostgresFailure) -> [String]
    {
        try await self.call(
            PostgresStatement(function + CacheSchema.withoutFlush, binding: parameters),
            of: CacheSchema.script,
            priority: .cache,
            turn: turn
        )
    }

    /// Returns the rows of `cache_receive_v2`.
    func receive(_ topic: String, after cursor: String) async throws(PostgresFailure) -> [String] {
        // Constants cost the server less than parameters, and these are no secrets.
        let arguments = "\(topic.sqlLiteral)::text, \(cursor.sqlLiteral)::text"
        return try await self.call("cache_receive_v2(\(arguments))")
    }

    /// Whether a call has found the tables, which those who only look must not create.
    var hasCaches: Bool { self.lastInstallation(of: CacheSchema.script) != nil }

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
