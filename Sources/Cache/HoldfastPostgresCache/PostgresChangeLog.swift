// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastPostgresClient

/// One subscription to the ``DatabaseFeed``: keeps the triggers on its tables, and adds their layouts to what is read.
final class PostgresChangeLog: ChangeLog {
    private let feed: DatabaseFeed
    private let subscription: DatabaseFeed.Subscription

    var pollInterval: Duration { DatabaseFeed.pollInterval }
    private var pool: PostgresPool { self.feed.pool }
    private var tables: [WatchedTable] { self.subscription.tables }

    /// Adds missing triggers.
    init(of tables: [String], in pool: PostgresPool) async throws {
        guard !tables.contains(where: { $0.utf8.contains(0) }) else {
            throw CacheError(.invalidArgument, "the name of a table contains NUL")
        }
        self.feed = DatabaseFeed.of(pool)
        self.subscription = self.feed.subscribe(to: tables)
        // A feed has no log, and can be the only user of its pool.
        self.pool.serve(CacheSchema.script) { StandardErrorLog.shared.log($0, at: .warning) }
        _ = try await self.watchTables()
    }

    func watchTables() async throws -> CacheError? {
        await self.feed.lookUpTables()
        for table in self.tables { try await table.checkIfDue() }
        return self.tables.compactMap(\.failure).first
    }

    func poll(after position: FeedPosition?) async throws -> FeedBatch {
        try await self.batch(after: position) { try await self.feed.nextPage(for: self.subscription) }
    }

    func read(after position: FeedPosition?) async throws -> FeedBatch {
        try await self.batch(after: position) { try await ChangePage(after: position?.cursor, in: self.pool) }
    }

    private func batch(after position: FeedPosition?, reading: () async throws -> ChangePage) async throws -> FeedBatch
    {
        let layouts = Set(self.tables.map(\.layout))
        let page = try await reading()
        // A copy of a database has the same epoch.
        let source = ["\(self.pool)", "\(page.epoch)"] + self.tables.map(\.name).sorted()
        var batch = FeedBatch(
            upTo: FeedPosition(source: source.joined(separator: "\n"), cursor: page.cursor, layouts: layouts)
        )
        guard let position, let changes = page.changes else {
            batch.changes = .unknown
            if position != nil {
                batch.loss = CacheError(
                    .tierUnavailable,
                    "\(self.pool): the change feed has lost changes, so all entries with tags of tables are invalidated"
                )
            }
            return batch
        }
        batch.changes = changes
        for layout in layouts.subtracting(position.layouts) { batch.changes.insert(layout: layout) }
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
}
