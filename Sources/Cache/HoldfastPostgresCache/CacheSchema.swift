// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgresClient

/// The tables and functions that the tier, the bus and the feed share.
enum CacheSchema {
    /// The functions by which versions 2 and 3 are known.
    static let version2 = "cache_receive_v2"
    static let version3 = "cache_claim_v3"
    static let script = PostgresScript(
        steps: [
            .init(marker: "cache_swap_v1", files: [PackageResources.tables1_sql]),
            .init(marker: version2, files: [PackageResources.tables2_sql]),
            .init(marker: version3, files: [PackageResources.tables3_sql]),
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
        try await self.call(of: CacheSchema.script, priority: .cache, turn: turn) { _ in
            PostgresStatement(function + CacheSchema.withoutFlush, binding: parameters)
        }
    }

    /// Returns the rows of the newest installed version of `cache_receive`.
    func receive(_ topic: String, after cursor: String) async throws(PostgresFailure) -> [String] {
        // Constants cost the server less than parameters, and these are no secrets.
        let arguments = "\(topic.sqlLiteral)::text, \(cursor.sqlLiteral)::text"
        return try await self.call(of: CacheSchema.script, priority: .cache) {
            let version = $0.has(CacheSchema.version2) ? 2 : 1
            return PostgresStatement("cache_receive_v\(version)(\(arguments))\(CacheSchema.withoutFlush)")
        }
    }

    /// Returns whether the caches are migrated, which can happen at any time.
    func hasCacheVersion2() async throws -> Bool {
        try await self.reporting { try await self.installation(of: CacheSchema.script).has(CacheSchema.version2) }
    }

    /// Whether the caches were last seen with claims and tags in their tables.
    var hasCacheVersion3: Bool { self.lastInstallation(of: CacheSchema.script)?.has(CacheSchema.version3) == true }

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
