// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastKeyValue
import HoldfastPostgresClient
import HoldfastSystem

/// What operators ask of the table `cache_entries`: the server adds up sizes, and sends no values.
///
/// These are plain queries, so that they work with each version of the schema. A cursor is `>` and the last key of a page.
struct EntryInventory: Sendable {
    /// The rows that one statement lists, and that it counts.
    private static let listedRows = 512
    private static let countedRows = 5000
    /// The size of the table, without large values, above which sizes come from a sample of its pages.
    private static let measuredBytes = Double(64 << 20)

    /// The condition for the keys within the parameters of ``bounds(_:after:)``.
    private static let range = "key > $1 AND key >= $2 AND key < $3"
    /// Conditions on `head`, the first 68 bytes of an `EntryRecord`.
    private static let isRecord = "pg_catalog.substr(head, 1, 4) = 'HFK1'"
    private static let isEntry = "\(isRecord) AND pg_catalog.substr(head, 45, 8) > \(now)"
    private static let isTombstone = "\(isRecord) AND pg_catalog.substr(head, 53, 8) > \(now)"
    private static let now =
        "(SELECT pg_catalog.int8send((pg_catalog.date_part('epoch', pg_catalog.now()) * 1e6::float8)::bigint))"
    private static let columns =
        "key, name, pg_catalog.substr(value, 1, 68) AS head, pg_catalog.octet_length(value) AS size"

    let pool: PostgresPool

    private var table: String { "\"\(self.pool.settings.schema)\".cache_entries" }

    /// Lists items with their first bytes, by default up to the generation of the envelope.
    func heads(prefix: String, after cursor: String?, bytes: Int = 84) async throws -> (
        items: [KeyValueItem], next: String?
    ) {
        let rows = try await self.query(
            """
            SELECT pg_catalog.concat_ws(E'\\t', key, \(Self.item(bytes: String(bytes)))) FROM \(self.table)
            WHERE \(Self.range) ORDER BY key LIMIT \(Self.listedRows)
            """,
            within: Self.bounds(prefix, after: cursor)
        ).map { $0.parts(between: "\t", most: 2) }
        let items = try rows.map { try EntryTable.item($0.last ?? "") }.filter { $0.name.hasPrefix(prefix) }
        return (items, rows.count < Self.listedRows ? nil : rows.last.map { ">" + $0[0] })
    }

    /// Returns the names of the items that a load has claimed, which needs version 3 of the schema.
    func claimedItems() async throws -> [String] {
        try await self.query(
            """
            SELECT name FROM \(self.table)
            WHERE \(Self.range) AND claimant IS NOT NULL AND claimed_until > pg_catalog.now()
            """,
            within: Self.bounds("", after: nil)
        )
    }

    /// Counts the entries and tombstones of a page, and returns the other items: generations and damaged ones.
    func count(_ namespace: String?, after cursor: String?) async throws -> (KeyCountPage, others: [KeyValueItem]) {
        let rows = try await self.query(
            """
            WITH page AS MATERIALIZED (
                SELECT \(Self.columns), revision, value FROM \(self.table)
                WHERE \(Self.range) ORDER BY key LIMIT \(Self.countedRows)
            )
            SELECT pg_catalog.max(key) FROM page HAVING pg_catalog.count(*) = \(Self.countedRows)
            UNION ALL SELECT pg_catalog.concat_ws(E'\\t', pg_catalog.min(name COLLATE "C"),
                pg_catalog.count(*) FILTER (WHERE \(Self.isEntry)),
                coalesce(pg_catalog.sum(size) FILTER (WHERE \(Self.isEntry)), 0),
                pg_catalog.count(*) FILTER (WHERE NOT (\(Self.isEntry)) AND \(Self.isTombstone)))
            FROM page WHERE \(Self.isRecord) GROUP BY pg_catalog.split_part(key, '.', 1)
            UNION ALL SELECT \(Self.item(bytes: "CASE WHEN key LIKE '%.e.%' THEN 4 ELSE size END"))
            FROM page WHERE NOT (\(Self.isRecord))
            """,
            within: Self.bounds(ItemName.start(of: namespace), after: cursor)
        )
        var (page, others) = (KeyCountPage(counts: [:], next: nil), [KeyValueItem]())
        for row in rows {
            let fields = row.parts(between: "\t")
            switch fields.count {
            case 1: page.next = ">" + row
            case 4:
                var counts = KeyCounts()
                let numbers = fields.map { Int64($0) ?? 0 }
                (counts.entries, counts.bytes, counts.tombstones) = (numbers[1], numbers[2], numbers[3])
                if let name = ItemName(text: fields[0]) { page.counts[Array(name.namespace.utf8)] = counts }
            default: others.append(try EntryTable.item(row))
            }
        }
        return (page, others)
    }

    /// Counts the archived tags by namespace.
    func countTags(_ namespace: String?) async throws -> [[UInt8]: Int64] {
        let rows = try await self.query(
            """
            SELECT pg_catalog.concat(namespace, E'tags\\t', count) FROM "\(self.pool.settings.schema)".cache_tags
            WHERE tag = 0 AND count > 0 AND pg_catalog.starts_with(namespace, $1)
            """,
            within: [ItemName.start(of: namespace)]
        )
        return rows.map { $0.parts(between: "\t") }.reduce(into: [:]) { counts, fields in
            if let name = ItemName(text: fields[0]) {
                counts[Array(name.namespace.utf8)] = fields.last.flatMap { Int64($0) }
            }
        }
    }

    /// Adds up the entries of a namespace by key group, and finds the largest ones.
    func sizes(of namespace: String) async throws -> TierSizes {
        let start = ItemName.start(of: namespace, keyPrefix: "")
        let bounds = try Self.bounds(start, after: nil)
        let share = try await self.share(within: bounds)
        // Keys without a separator are one group, and so are all groups beyond the largest.
        let rows = try await self.query(
            """
            WITH entries AS MATERIALIZED (
                SELECT name COLLATE "C", size, pg_catalog.substr(key, \(start.utf8.count + 1)) AS own FROM (
                    SELECT \(Self.columns) FROM \(self.table) \(share < 1 ? "TABLESAMPLE SYSTEM (\(100 * share))" : "")
                    WHERE \(Self.range)
                ) AS e WHERE \(Self.isEntry)
            )
            (SELECT pg_catalog.concat_ws(E'\\t', 'group', pg_catalog.min(name), pg_catalog.count(*), pg_catalog.sum(size))
                FROM entries GROUP BY nullif(pg_catalog.split_part(pg_catalog.split_part(own, '/', 1), '=3A', 1), own)
                ORDER BY pg_catalog.sum(size) DESC LIMIT \(CacheLimits.maximumGroups + 1))
            UNION ALL (SELECT pg_catalog.concat_ws(E'\\t', 'entry', name, 1, size) FROM entries
                ORDER BY size DESC LIMIT \(TierSizes.maximumLargest))
            UNION ALL SELECT pg_catalog.concat_ws(E'\\t', 'all', '', pg_catalog.count(*), coalesce(pg_catalog.sum(size), 0))
                FROM entries
            """,
            within: bounds
        )
        var (sizes, all) = (TierSizes(cache: namespace), (entries: 0, bytes: 0))
        for fields in rows.map({ $0.parts(between: "\t") }) {
            guard fields.count == 4, let entries = Int(fields[2]), let bytes = Int(fields[3]) else {
                throw CacheSchema.unreadable
            }
            let key = ItemName(text: fields[1])?.key ?? ""
            switch fields[0] {
            case "group": sizes.add(group: KeyGroup.name(of: key), entries: entries, bytes: bytes)
            case "entry": sizes.rank(key, bytes: bytes)
            default: all = (entries, bytes)
            }
        }
        if all.entries > sizes.entries {
            sizes.add(
                group: CacheLimits.otherGroup,
                entries: all.entries - sizes.entries,
                bytes: all.bytes &- sizes.bytes
            )
        }
        if share < 1 { sizes.coverage.kind = .sampled }
        return sizes
    }

    /// The share of the table that a measurement reads; 1 for a small table or few rows.
    private func share(within bounds: [String]) async throws -> Double {
        let size = try await self.query(
            """
            SELECT pg_catalog.pg_relation_size(\(self.table.sqlLiteral)::regclass)::text
            WHERE EXISTS (SELECT FROM \(self.table) WHERE \(Self.range) ORDER BY key OFFSET 100000)
            """,
            within: bounds
        )
        return min(1, Self.measuredBytes / max(1, size.first.flatMap { Double($0) } ?? 0))
    }

    /// A line for ``EntryTable/item(_:)``.
    private static func item(bytes: String) -> String {
        "pg_catalog.concat_ws(E'\\t', name, revision, pg_catalog.encode(pg_catalog.substr(value, 1, \(bytes)), 'hex'))"
    }

    /// The bounds of the keys with a prefix after a cursor; keys are shortened names, whose bytes are below `~`.
    private static func bounds(_ prefix: String, after cursor: String?) throws -> [String] {
        let (cursor, start) = (cursor ?? ">", String(prefix.prefix(2000)))
        guard cursor.hasPrefix(">"), cursor.withoutControls == cursor else {
            throw CacheError(.invalidArgument, "the cursor is not a position in the list of keys of the postgres tier")
        }
        return [String(cursor.dropFirst()), start, start + "~"]
    }

    private func query(_ statement: String, within bounds: [String]) async throws -> [String] {
        try await self.pool.reporting {
            _ = try await self.pool.installation(of: CacheSchema.script)
            return try await self.pool.run(PostgresStatement(statement, binding: bounds), priority: .cache)
        }
    }
}
