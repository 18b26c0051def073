// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastCache

/// Turns the reads of one transaction into tags.
///
/// The tags of a request's region are reported before the request runs, so that callers after a commit do not join the
/// load. A region can be too small, so the tags of the statements that were executed follow.
final class ReadTracker {
    /// The maximum number of rows of a table for which a request has separate tags.
    ///
    /// A request that reads more rows has the tag of the whole table.
    private static let maximumRows = 8

    let db: Database
    private let schema: ObservedSchema
    private let tags: TableTags
    private let onTags: (Set<String>) -> Void
    private let catalog: TableCatalog
    private let log: StatementLog
    /// The cursors of the statements that were executed, by their SQL.
    private var cursors: [String: [TableCatalog.Cursor]] = [:]

    init(_ db: Database, schema: ObservedSchema, tags: TableTags, onTags: @escaping (Set<String>) -> Void) throws {
        (self.db, self.schema, self.tags, self.onTags) = (db, schema, tags, onTags)
        self.catalog = try TableCatalog(db)
        self.log = StatementLog(db)
    }

    /// Runs the closure of a load, and reports all that it reads.
    func run<Value>(_ fetch: (TaggingReader) throws -> Value) throws -> Value {
        self.onTags([self.tags.anyChange])
        return try self.log.record { try self.reporting(rows: [:]) { try fetch(TaggingReader(tracker: self)) } }
    }

    /// Executes a request, which depends on single rows where that is certain.
    func fetch<Result>(_ request: some FetchRequest, body: (Database) throws -> Result) throws -> Result {
        let region = try request.databaseRegion(self.db)
        var rows = RegionRows.ids(in: region.description).filter {
            self.schema.tellsRowsApart(of: $0.key) && $0.value.count <= Self.maximumRows
        }
        if !rows.isEmpty {
            let sql = try request.makePreparedRequest(self.db, forSingleResult: false).statement.expandedSQL
            if !(sql.map(RegionRows.areComplete) ?? false) { rows = [:] }
        }
        rows = Dictionary(rows.map { ($0.key.lowercased(), $0.value) }) { $0.union($1) }
        try self.report(region, rows: rows)
        guard !rows.isEmpty else { return try body(self.db) }
        // The rows say nothing about earlier statements.
        try self.reportStatements(rows: [:])
        return try self.reporting(rows: rows) { try body(self.db) }
    }

    /// Reports the tables of a region.
    func report(_ region: DatabaseRegion, rows: [String: Set<String>] = [:]) throws {
        let tables = self.catalog.tables.filter { region.isModified(byEventsOfKind: .insert(tableName: $0)) }
        try self.report(tables: tables, rows: rows)
    }

    /// Runs a closure and reports its statements, also if it throws, because `NotFound` is cached.
    private func reporting<Value>(rows: [String: Set<String>], _ body: () throws -> Value) throws -> Value {
        let result = Result(catching: body)
        try self.reportStatements(rows: rows)
        return try result.get()
    }

    /// Reports the tables of the statements that were executed since the last call.
    ///
    /// The rows of a table count only if it was opened once, to look up rowids. A second cursor belongs to a join, a
    /// subquery or an association, which can read any row.
    private func reportStatements(rows: [String: Set<String>]) throws {
        var all: Set<String> { self.catalog.tables.filter(self.schema.observes) }
        guard let executions = try self.log.take() else { return try self.report(tables: all, rows: [:]) }
        var (tables, rows) = (Set<String>(), rows)
        for (sql, count) in executions {
            guard let cursors = self.cursors[sql] ?? self.catalog.cursors(of: sql) else {
                try self.report(tables: all, rows: [:])
                continue
            }
            self.cursors[sql] = cursors
            for cursor in cursors {
                let isFirst = tables.insert(cursor.table).inserted
                if !(isFirst && count == 1 && cursor.seeksRowID) { rows[cursor.table.lowercased()] = nil }
            }
        }
        // Compiling the programs has executed statements too.
        _ = try self.log.take()
        try self.report(tables: tables, rows: rows)
    }

    private func report(tables: Set<String>, rows: [String: Set<String>]) throws {
        var tags: Set<String> = []
        for table in tables.sorted() {
            guard self.schema.observes(table) else {
                throw CacheError(.invalidArgument, "a cached request reads the table \(table), which is not observed")
            }
            if let ids = rows[table.lowercased()] {
                for id in ids { tags.formUnion(self.tags.row(id, of: table)) }
            } else {
                tags.formUnion(self.tags.table(table))
            }
        }
        if !tags.isEmpty { self.onTags(tags) }
    }
}
