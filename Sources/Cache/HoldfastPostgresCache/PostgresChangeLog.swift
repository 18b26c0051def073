// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastPostgresClient
import Synchronization

/// Reads what the triggers have inserted, and keeps the triggers on the watched tables.
final class PostgresChangeLog: ChangeLog {
    private static let watchInterval: Duration = .seconds(5)

    let pollInterval: Duration = .milliseconds(50)
    private let pool: PostgresPool
    private let tables: [String]
    /// For each table a digest of its partitions, a tab and its name.
    private let layouts = Mutex((known: Set<String>(), time: ContinuousClock.now))

    /// Adds missing triggers.
    init(of tables: [String], in pool: PostgresPool) async throws {
        guard !tables.contains(where: { $0.utf8.contains(0) }) else {
            throw CacheError(.invalidArgument, "the name of a table contains NUL")
        }
        (self.pool, self.tables) = (pool, tables)
        // A feed has no log, and can be the only user of its pool.
        pool.serve(CacheSchema.script) { StandardErrorLog.shared.log($0, at: .warning) }
        // One table must not keep the others from being followed, so only the next look reports its failure.
        try await self.watch(skippingFailures: true)
    }

    func read(after position: FeedPosition?) async throws -> FeedBatch {
        if self.layouts.withLock({ $0.time + Self.watchInterval <= .now }) {
            try await self.watch(skippingFailures: false)
        }
        let layouts = self.layouts.withLock { $0.known }
        let page = try await MessagePage(of: "changes", after: position?.cursor, in: self.pool)
        // A copy of a database has the same epoch.
        let source = ["\(self.pool)", "\(page.epoch)"] + self.tables.sorted()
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
        return batch
    }

    private func watch(skippingFailures: Bool) async throws {
        var layouts: Set<String> = []
        try await self.pool.reporting {
            for table in self.tables {
                do throws(PostgresFailure) {
                    let call = "cache_watch_v1(\(table.sqlLiteral)::pg_catalog.regclass)"
                    let rows = try await self.pool.call(of: CacheSchema.script, priority: .cache) { _ in
                        PostgresStatement(call, usesPathOfRole: true)
                    }
                    layouts.formUnion(rows)
                } catch {
                    guard skippingFailures, !error.endsSession else { throw error }
                    // No earlier position has this layout, because nothing is known of a table without triggers.
                    let name = await self.tagName(of: table)
                    layouts.insert("\(UInt64.random(in: 0 ... .max))" + (name.map { "\t" + $0 } ?? ""))
                }
            }
        }
        self.layouts.withLock { $0 = (layouts, .now) }
    }

    /// Returns the name that tags have for a table, which may be missing; `nil` if the server cannot tell.
    private func tagName(of table: String) async -> String? {
        let query = """
            SELECT coalesce((
                SELECT relname::pg_catalog.text FROM pg_catalog.pg_class
                WHERE oid OPERATOR(pg_catalog.=) pg_catalog.pg_partition_root(pg_catalog.to_regclass(\(table.sqlLiteral)))
            ), parts[pg_catalog.cardinality(parts)]) FROM pg_catalog.parse_ident(\(table.sqlLiteral)) AS parts
            """
        return try? await self.pool.run(PostgresStatement(query, usesPathOfRole: true), priority: .cache).first
    }
}

extension TableChanges {
    /// Adds a table whose layout has changed; any table, if the layout has no name.
    fileprivate mutating func insert(layout: String) {
        let fields = layout.parts(between: "\t", most: 2)
        if fields.count == 2 { self.insert(table: fields[1]) } else { self.mayBeIncomplete = true }
    }

    /// Adds the message of a trigger.
    fileprivate mutating func insert(message: [UInt8]) {
        let fields = message.split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        if fields.count == 1 { self.insert(table: fields[0]) }
        for row in fields.dropFirst() { self.insert(row: row, of: fields[0]) }
    }
}
