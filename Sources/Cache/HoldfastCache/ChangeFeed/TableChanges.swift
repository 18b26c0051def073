// SPDX-License-Identifier: Apache-2.0

/// The tables that committed transactions have changed, and the rows where they are known.
///
/// ```swift
/// TableChanges(table: "product", rows: ["42"])   // one row
/// TableChanges(table: "product")                 // any number of rows
/// TableChanges.unknown                           // any table
/// ```
public struct TableChanges: Sendable, Hashable {
    /// Which rows of a table were changed.
    public enum Rows: Sendable, Hashable {
        /// The rows with these primary keys.
        case ids(Set<String>)
        /// Any number of rows.
        case unknown
    }

    /// The maximum number of rows that are kept apart for each table.
    ///
    /// After a change of more rows, it is unknown which ones have changed.
    public static let maximumRows = 64

    /// The same for the statements that a feed reads together, so that a short delay does not invalidate a busy table.
    package static let maximumCombinedRows = 1024

    /// A change of which nothing is known, because a feed may have missed messages: any table may have changed.
    public static let unknown: TableChanges = {
        var changes = TableChanges()
        changes.mayBeIncomplete = true
        return changes
    }()

    /// The changed tables.
    public private(set) var tables: [String: Rows] = [:]
    /// Whether other tables may have changed too.
    public var mayBeIncomplete = false

    /// Creates a value without changes.
    public init() {}

    /// Creates the change of one table.
    ///
    /// - Parameters:
    ///   - table: The name of the table.
    ///   - rows: The primary keys of the changed rows, as text; `nil` if they are not known.
    public init(table: String, rows: Set<String>? = nil) {
        if let rows {
            for row in rows { self.insert(row: row, of: table) }
        } else {
            self.insert(table: table)
        }
    }

    /// Whether nothing has changed.
    public var isEmpty: Bool { self.tables.isEmpty && !self.mayBeIncomplete }

    /// The same changes without their rows.
    var ofWholeTables: TableChanges {
        var changes = self
        changes.tables = self.tables.mapValues { _ in .unknown }
        return changes
    }

    /// Adds other changes, and keeps some number of rows apart for each table.
    package mutating func formUnion(_ other: TableChanges, limit: Int = maximumCombinedRows) {
        if other.mayBeIncomplete { self.mayBeIncomplete = true }
        for (table, rows) in other.tables {
            switch rows {
            case .unknown: self.insert(table: table)
            case .ids(let rows): for row in rows { self.insert(row: row, of: table, limit: limit) }
            }
        }
    }

    /// Adds a change of unknown rows of a table.
    ///
    /// - Parameter table: The name of the table.
    public mutating func insert(table: String) { self.tables[table] = .unknown }

    /// Adds the change of a row.
    ///
    /// - Parameters:
    ///   - row: The primary key of the row, as text.
    ///   - table: The name of the table.
    public mutating func insert(row: String, of table: String) {
        self.insert(row: row, of: table, limit: Self.maximumRows)
    }

    private mutating func insert(row: String, of table: String, limit: Int) {
        switch self.tables[table] {
        case .unknown?: return
        case nil: self.tables[table] = .ids([row])
        case .ids(var rows)?:
            // Released first, so that the set is changed in place.
            self.tables[table] = .unknown
            rows.insert(row)
            if rows.count <= limit { self.tables[table] = .ids(rows) }
        }
    }
}
