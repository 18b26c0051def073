// SPDX-License-Identifier: Apache-2.0

import GRDB

/// Finds the tables that a statement reads, from the cursors that its compiled program opens.
///
/// GRDB's region of a statement lacks tables of which no column is named, as in a join with `USING`.
struct TableCatalog {
    /// A cursor on a table or on one of its indexes.
    struct Cursor {
        let table: String
        /// Whether the cursor looks up rows by their rowid.
        let seeksRowID: Bool
    }

    /// The names of all tables, except for those of SQLite itself and of virtual tables' storage.
    private(set) var tables: Set<String> = []
    private let db: Database
    /// The table of each b-tree, by the number of its schema and its root page.
    private var trees: [[Int]: String] = [:]
    private var virtualTables: [(schema: String, name: String)] = []
    /// The virtual table whose data each shadow table stores.
    private var owners: [String: String] = [:]

    init(_ db: Database) throws {
        self.db = db
        for schema in try db.schemas() {
            let sql = "SELECT tbl_name, rootpage FROM \(schema.name).sqlite_master WHERE type IN ('table', 'index')"
            let rows = try Row.fetchCursor(db.cachedStatement(sql: sql))
            while let row = try rows.next() {
                let (table, page): (String, Int) = (row[0], row[1] ?? 0)
                if page == 0 { self.virtualTables.append((schema.name, table)) }
                self.trees[[schema.number, page]] = table
                if !table.hasPrefix("sqlite_") { self.tables.insert(table) }
            }
        }
        guard !self.virtualTables.isEmpty else { return }
        for shadow in try db.tables(where: "type = 'shadow'") {
            self.owners[shadow] = shadow.lastIndex(of: "_").map { String(shadow[..<$0]) }
        }
        self.tables.subtract(self.owners.keys)
    }

    /// Returns the cursors of a statement, or `nil` if it can depend on any table.
    func cursors(of sql: String) -> [Cursor]? {
        let sql = String(sql.drop { $0.isWhitespace || $0 == ";" })
        // Some pragmas take effect when they are compiled.
        if sql.prefix(6).uppercased() == "PRAGMA" { return [] }
        guard let program = self.db.program(of: sql) else { return nil }
        let seeking = Set(program.filter { $0.opcode == "SeekRowid" }.map(\.p1))
        var cursors: [Cursor] = []
        // Page 1 is the schema, whose changes invalidate all entries.
        for open in program where ["OpenRead", "ReopenIdx"].contains(open.opcode) && open.p2 != 1 {
            // SQLite does not report changes of its own tables, such as `sqlite_sequence`.
            guard let table = self.trees[[open.p3, open.p2]], !table.hasPrefix("sqlite_") else { return nil }
            cursors.append(Cursor(table: self.owners[table] ?? table, seeksRowID: seeking.contains(open.p1)))
        }
        let addresses = Self.virtualAddresses(in: program)
        guard !addresses.isEmpty else { return cursors }
        // A program names a virtual table only by its address. Other addresses are functions, such as `json_each`.
        for (schema, name) in self.virtualTables {
            let scan = self.db.program(of: "SELECT 1 FROM \(schema).\(name.quotedName)")
            if scan.map({ !Self.virtualAddresses(in: $0).isDisjoint(with: addresses) }) ?? true {
                cursors.append(Cursor(table: name, seeksRowID: false))
            }
        }
        return cursors
    }

    private static func virtualAddresses(in program: [Instruction]) -> Set<String> {
        Set(program.filter { $0.opcode == "VOpen" }.map(\.p4))
    }
}

extension Database {
    /// Returns the main, temporary and attached schemas, with quoted names.
    func schemas() throws -> [(number: Int, name: String, file: String)] {
        try Row.fetchAll(self.cachedStatement(sql: "PRAGMA database_list")).map { row in
            (row[0], (row[1] as String).quotedName, row[2] ?? "")
        }
    }

    /// Returns the value of a counter such as `data_version` for each schema in which it is not zero.
    func versions(_ pragma: String, includingTemporary: Bool = true) throws -> [String: Int] {
        var versions: [String: Int] = [:]
        for schema in try self.schemas() where includingTemporary || schema.number != 1 {
            let version = try Int.fetchOne(self.cachedStatement(sql: "PRAGMA \(schema.name).\(pragma)"))
            if version != 0 { versions[schema.name + schema.file] = version }
        }
        return versions
    }

    /// Returns the names of the tables of all schemas that meet a condition on `pragma_table_list`.
    func tables(where condition: String) throws -> [String] {
        try String.fetchAll(self.cachedStatement(sql: "SELECT name FROM pragma_table_list WHERE \(condition)"))
    }
}

extension String {
    /// The text as a name in SQL.
    var quotedName: String { "\"\(self.replacing("\"", with: "\"\""))\"" }
}
