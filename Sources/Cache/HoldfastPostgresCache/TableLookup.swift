// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient
import Synchronization

/// Looks up all watched tables of a process together, so that only a table which has changed needs a check of its own.
final class TableLookup: Sendable {
    private struct State {
        var lastLookup: ContinuousClock.Instant?
        var lastDigests: ContinuousClock.Instant?
    }

    /// How often names are looked up, and how often while a table is missing.
    private static let interval: Duration = .seconds(1)
    private static let intervalForMissing: Duration = .milliseconds(200)

    private let pool: PostgresPool
    private let state = Mutex(State())

    init(in pool: PostgresPool) { self.pool = pool }

    func makeDue() { self.state.withLock { $0 = State() } }

    /// Tells the tables what the catalog has; after a failure, each table checks itself and reports the error.
    func runIfDue(for all: [WatchedTable]) async {
        // A name that the server refuses would fail the query for the others.
        let tables = all.filter { !$0.isNameRefused }
        let interval = tables.contains(where: \.isMissing) ? Self.intervalForMissing : Self.interval
        guard !tables.isEmpty, self.state.withLock({ Self.takeTurn(&$0.lastLookup, after: interval) }) else { return }
        let identities = await self.identities(of: tables)
        for (table, identity) in zip(tables, identities ?? []) { table.note(identity: identity) }
        guard self.state.withLock({ Self.takeTurn(&$0.lastDigests, after: WatchedTable.interval) }) else { return }
        let digests = await self.digests(of: identities ?? [])
        for (index, table) in tables.enumerated() { table.note(digest: digests?[index]) }
    }

    private static func takeTurn(_ last: inout ContinuousClock.Instant?, after interval: Duration) -> Bool {
        if let last, last + interval > .now { return false }
        last = .now
        return true
    }

    /// Returns the OID of each table, which is empty for a missing one.
    private func identities(of tables: [WatchedTable]) async -> [String]? {
        let query = """
            SELECT pg_catalog.concat(pg_catalog.to_regclass(name)::pg_catalog.oid)
            FROM pg_catalog.unnest(ARRAY[\(tables.map(\.name.sqlLiteral).joined(separator: ", "))]) AS name
            """
        let rows = try? await self.pool.run(PostgresStatement(query, usesPathOfRole: true), priority: .cache)
        return rows?.count == tables.count ? rows : nil
    }

    /// Returns for each table a digest of all that its check depends on: its relatives with their names, files, columns,
    /// triggers and subscriptions.
    private func digests(of identities: [String]) async -> [String]? {
        guard !identities.isEmpty, self.pool.hasCaches else { return nil }
        let oids = identities.map { "\(UInt32($0) ?? 0)" }.joined(separator: ",")
        let query = """
            SELECT hash_array_extended(ARRAY(
                SELECT concat(part::regclass, part, ARRAY(SELECT xmin::text || tgname FROM pg_trigger WHERE tgrelid = part ORDER BY tgname),
                    pg_relation_filenode(part), ARRAY(SELECT xmin FROM pg_attribute WHERE attrelid = part AND attnum > 0 ORDER BY attnum),
                    EXISTS (SELECT FROM pg_subscription_rel WHERE srrelid = part))
                FROM "\(self.pool.settings.schema)".cache_relatives_v1(target::regclass) AS part ORDER BY part
            ), 0)::text FROM unnest('{\(oids)}'::oid[]) AS target
            """
        let rows = try? await self.pool.query(query, priority: .cache)
        return rows?.count == identities.count ? rows : nil
    }
}
