// SPDX-License-Identifier: Apache-2.0

import GRDB
import HoldfastCache

/// The properties of tables that the observer of a database needs.
struct ObservedSchema: Sendable {
    /// The names of the rowid, unless a column has the same name.
    private static let rowIDNames: Set<String> = ["rowid", "oid", "_rowid_"]

    /// The `schema_version` of each schema.
    private let versions: [String: Int]
    private let configuration: ObservedDatabase.Configuration
    /// The observed tables, or `nil` for all tables.
    private let observed: Set<String>?
    /// The tables for which SQLite reports each changed row.
    private let reported: Set<String>
    /// The tables in which virtual tables store their data.
    private let shadows: [String]
    /// The tables whose rows are observed separately, with the columns that contain the rowid.
    private var rowIDColumns: [String: Set<String>] = [:]
    /// Those of them that have a unique index, for which `REPLACE` deletes rows without a report.
    private var unique: Set<String> = []
    /// Whether a constraint or a trigger may use `REPLACE`.
    private let replaces: Bool

    /// Reads the schema of a database.
    ///
    /// - Parameters:
    ///   - db: The database.
    ///   - configuration: The tables to observe.
    /// - Throws: The error of the database.
    init(_ db: Database, configuration: ObservedDatabase.Configuration) throws {
        self.configuration = configuration
        self.versions = try db.versions("schema_version")
        self.replaces = try db.schemas().contains { schema in
            try Row.fetchOne(db, sql: "SELECT 1 FROM \(schema.name).sqlite_master WHERE sql LIKE '%replace%'") != nil
        }
        self.observed = configuration.tables.map { Set($0.map(Self.key)) }
        self.shadows = try db.tables(where: "type = 'shadow'")
        // SQLite reports changes of a virtual table for its shadow tables, and none for tables without a rowid. Tables
        // of several schemas can have the same name.
        let plain = try db.tables(where: "type = 'table' AND NOT wr").map(Self.key)
        self.reported = try Set(plain).subtracting(db.tables(where: "type <> 'table' OR wr").map(Self.key))
        for table in configuration.tablesByRow {
            let key = Self.key(table)
            guard self.reported.contains(key), plain.count(where: { $0 == key }) == 1 else { continue }
            let column = try db.primaryKey(table).rowIDColumn.map { Set([Self.key($0)]) } ?? []
            self.rowIDColumns[key] = column.union(Self.rowIDNames)
            let sql = #"SELECT 1 FROM pragma_index_list(?) WHERE "unique""#
            if try Row.fetchOne(db, sql: sql, arguments: [table]) != nil { self.unique.insert(key) }
        }
    }

    /// Checks that the configuration fits the database.
    ///
    /// - Parameter db: The database.
    /// - Throws: `CacheError` if the configuration names a table that the database does not have, or rows that SQLite
    ///   does not report, or the error of the database.
    func validate(_ db: Database) throws {
        let names = try Set(db.tables(where: "type <> 'view'").map(Self.key))
        for table in (self.configuration.tables ?? []).union(self.configuration.tablesByRow).sorted() {
            guard names.contains(Self.key(table)) else {
                throw CacheError(
                    .invalidArgument,
                    "the database has no table \(table); observe it after the migrations"
                )
            }
        }
        for table in self.configuration.tablesByRow.sorted() {
            guard self.reportsRows(of: table) else {
                throw CacheError(.invalidArgument, "SQLite does not report changed rows of the table \(table)")
            }
            guard self.observes(table) else {
                throw CacheError(.invalidArgument, "tablesByRow names the table \(table), which is not in tables")
            }
        }
    }

    /// Returns the present schema if it differs from this one.
    func successor(in db: Database) throws -> ObservedSchema? {
        try db.versions("schema_version") == self.versions ? nil : ObservedSchema(db, configuration: self.configuration)
    }

    /// Returns the lowercase name, because SQLite ignores the case of names.
    private static func key(_ name: String) -> String { name.lowercased() }

    /// Returns whether changes of a table are observed.
    func observes(_ table: String) -> Bool { self.observed?.contains(Self.key(table)) ?? true }

    /// Returns whether SQLite reports each changed row of a table.
    ///
    /// The result is `false` for a table that was created after this value.
    func reportsRows(of table: String) -> Bool { self.reported.contains(Self.key(table)) }

    /// Returns whether rows of a table are observed separately.
    func tellsRowsApart(of table: String) -> Bool { self.rowIDColumns[Self.key(table)] != nil }

    /// Returns whether the next insert or update of a table can delete rows that SQLite does not report.
    ///
    /// GRDB does not say which statement is next, so each prepared one counts, except for those of virtual tables.
    func mayReplaceRows(of table: String, by statements: WritingStatements) -> Bool {
        guard self.unique.contains(Self.key(table)) else { return false }
        return self.replaces
            || statements.sql(like: "%replace%").contains { sql in !self.shadows.contains { sql.contains(".'\($0)'") } }
    }

    /// Returns whether an update of certain columns can change the rowid of a row.
    ///
    /// SQLite reports only the new rowid of such a row.
    func changesRowIDs(of table: String, columns: Set<String>) -> Bool {
        guard let names = self.rowIDColumns[Self.key(table)] else { return false }
        return columns.contains { names.contains(Self.key($0)) }
    }
}
