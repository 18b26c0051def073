// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastPostgresClient
import Synchronization

/// Reads what the triggers have inserted, and keeps the triggers on the watched tables.
final class PostgresChangeLog: ChangeLog {
    /// How often tables are looked up while none is missing.
    private static let lookupInterval: Duration = .seconds(1)

    let pollInterval: Duration = .milliseconds(50)
    private let pool: PostgresPool
    private let tables: [WatchedTable]
    private let nextLookup = Mutex(ContinuousClock.now)

    /// Adds missing triggers.
    init(of tables: [String], in pool: PostgresPool) async throws {
        guard !tables.contains(where: { $0.utf8.contains(0) }) else {
            throw CacheError(.invalidArgument, "the name of a table contains NUL")
        }
        self.pool = pool
        self.tables = tables.map { WatchedTable($0, in: pool) }
        // A feed has no log, and can be the only user of its pool.
        pool.serve(CacheSchema.script) { StandardErrorLog.shared.log($0, at: .warning) }
        _ = try await self.watchTables()
    }

    func watchTables() async throws -> CacheError? {
        let identities = await self.identitiesIfDue()
        for (index, table) in self.tables.enumerated() { try await table.checkIfDue(identity: identities?[index]) }
        return self.tables.compactMap(\.failure).first
    }

    /// Returns the OID of each table, by which a new one is noticed; the checks of the tables report any error.
    private func identitiesIfDue() async -> [String]? {
        guard !self.tables.isEmpty, self.tables.contains(where: \.isMissing) || self.nextLookup.withLock({ $0 <= .now })
        else { return nil }
        self.nextLookup.withLock { $0 = .now + Self.lookupInterval }
        let query = """
            SELECT pg_catalog.concat(pg_catalog.to_regclass(name)::pg_catalog.oid)
            FROM pg_catalog.unnest(ARRAY[\(self.tables.map(\.name.sqlLiteral).joined(separator: ", "))]) AS name
            """
        let rows = try? await self.pool.run(PostgresStatement(query, usesPathOfRole: true), priority: .cache)
        return rows?.count == self.tables.count ? rows : nil
    }

    func read(after position: FeedPosition?) async throws -> FeedBatch {
        let layouts = Set(self.tables.map(\.layout))
        let page = try await MessagePage(of: "changes", after: position?.cursor, in: self.pool)
        // A copy of a database has the same epoch.
        let source = ["\(self.pool)", "\(page.epoch)"] + self.tables.map(\.name).sorted()
        var batch = FeedBatch(
            upTo: FeedPosition(source: source.joined(separator: "\n"), cursor: page.cursor, layouts: layouts)
        )
        guard let position, let messages = page.messages else {
            batch.changes = .unknown
            if position != nil {
                batch.loss = CacheError(
                    .tierUnavailable,
                    "\(self.pool): the change feed has lost changes, so all entries with tags of tables are invalidated"
                )
            }
            return batch
        }
        for layout in layouts.subtracting(position.layouts) { batch.changes.insert(layout: layout) }
        for message in messages { batch.changes.insert(message: message) }
        for table in self.tables { batch.changes.copyChangesOfRoot(to: table) }
        return batch
    }
}

extension TableChanges {
    /// Adds a table whose layout has changed; any table, if the layout has no name.
    fileprivate mutating func insert(layout: String) {
        let fields = layout.parts(between: "\t", most: 2)
        if fields.count == 2 { self.insert(table: fields[1]) } else { self.mayBeIncomplete = true }
    }

    /// Repeats the changes of a partitioned table for a watched partition, whose entries can have tags with its own name.
    fileprivate mutating func copyChangesOfRoot(to table: WatchedTable) {
        guard let root = table.layout.parts(between: "\t", most: 2).last, let rows = self.tables[root] else { return }
        let name = TableName.canonical(table.name)
        guard root.lowercased() != name else { return }
        switch rows {
        case .unknown: self.insert(table: name)
        case .ids(let ids): self.formUnion(TableChanges(table: name, rows: ids))
        }
    }

    /// Adds the message of a trigger.
    fileprivate mutating func insert(message: [UInt8]) {
        let fields = message.split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        self.formUnion(TableChanges(table: fields[0], rows: fields.count == 1 ? nil : Set(fields.dropFirst())))
    }
}
