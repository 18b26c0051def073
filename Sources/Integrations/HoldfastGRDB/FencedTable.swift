// SPDX-License-Identifier: Apache-2.0

public import Foundation
public import GRDB
public import Holdfast
public import HoldfastCore

/// A fenced value in a table of your own SQLite database.
///
/// One SQL statement checks the token and writes the value, so no other connection can write in between. A write is
/// accepted if its token is at least as high as the highest accepted one. The current holder can therefore write many
/// times, and a previous holder cannot write any more.
///
/// ```swift
/// let table = FencedTable(database, key: "report")
/// try await locks.withLock("report") { lease in
///     try await table.write(bytes, fencedBy: lease.fencingToken)
/// }
/// ```
///
/// The table has the columns `key TEXT PRIMARY KEY, value BLOB, token INTEGER`. Tokens above `Int64.max` are rejected.
public struct FencedTable: FencedStore {
    private let database: any DatabaseWriter
    private let table: String
    private let key: String

    /// Creates a fenced value; the first write or fenced read creates the table if it does not exist.
    ///
    /// - Parameters:
    ///   - database: Your database, which is a queue or a pool.
    ///   - key: The key of the row.
    ///   - table: The name of the table. It is quoted, so any name is valid.
    public init(_ database: any DatabaseWriter, key: String, table: String = "fenced") {
        self.database = database
        self.key = key
        self.table = table
    }

    /// Writes the value unless a higher token was accepted before.
    ///
    /// The write is one transaction on GRDB's own queue.
    ///
    /// - Parameters:
    ///   - value: The new value.
    ///   - token: The fencing token of the writer's lease.
    /// - Throws: `LockError` with code `fenced` if a higher token was accepted before; the value is then unchanged.
    ///   Errors of GRDB. `CancellationError` if the task is cancelled; the value may or may not be written then.
    public func write(_ value: Data, fencedBy token: FencingToken) async throws {
        let table = self.table
        let key = self.key
        try await self.database.write { database in
            try Self.makeTable(table, in: database)
            try Self.write(value, key: key, fencedBy: token, into: table, in: database)
        }
    }

    /// Reads the value and the highest token accepted so far.
    ///
    /// - Returns: The value and its token, or `nil` if nothing has been written.
    /// - Throws: Errors of GRDB; `LockError` with code `storeCorrupted` if the row is not a fenced value.
    public func read() async throws -> Fenced<Data>? {
        let table = self.table
        let key = self.key
        return try await self.database.read { database in
            guard try database.tableExists(table) else { return nil }
            return try Self.read(key: key, from: table, in: database)
        }
    }

    /// Reads the value, and rejects reads and writes with lower tokens from then on.
    ///
    /// This is one write transaction on GRDB's own queue. It creates the row if there is none.
    ///
    /// - Parameter token: The fencing token of the reader's lease.
    /// - Returns: The value, or `nil` if nothing has been written.
    /// - Throws: The errors of ``write(_:fencedBy:)`` and ``read()``. The value is unchanged in all cases.
    public func read(fencedBy token: FencingToken) async throws -> Data? {
        let table = self.table
        let key = self.key
        return try await self.database.write { database in
            try Self.makeTable(table, in: database)
            return try Self.read(key: key, fencedBy: token, from: table, in: database)
        }
    }

    /// What the column `value` holds in a row that has a token but no value.
    ///
    /// Values are blobs, so this text differs from an empty value. Version 0.1.0 reads it as one, and obeys the token.
    private static let noValue = "".databaseValue

    /// Quotes an SQL identifier, including quotation marks in the name, which GRDB's own function does not escape.
    private static func quoted(_ name: String) -> String {
        "\"" + name.replacingOccurrences(of: "\"", with: "\"\"") + "\""
    }

    /// Creates the table if it does not exist.
    ///
    /// - Parameters:
    ///   - table: The name of the table.
    ///   - database: The connection of your current write access.
    /// - Throws: Errors of GRDB.
    public static func makeTable(_ table: String, in database: Database) throws {
        try database.execute(
            sql: """
                CREATE TABLE IF NOT EXISTS \(Self.quoted(table))
                (key TEXT NOT NULL PRIMARY KEY, value BLOB NOT NULL, token INTEGER NOT NULL)
                """
        )
    }

    /// Writes a value as a part of your own transaction.
    ///
    /// If it throws, let the error leave the transaction, so that GRDB rolls everything back.
    ///
    /// - Parameters:
    ///   - value: The new value.
    ///   - key: The key of the row.
    ///   - token: The fencing token of the writer's lease.
    ///   - table: The name of the table, which must exist.
    ///   - database: The connection of your current write access.
    /// - Throws: `LockError` with code `fenced` if a higher token was accepted before; errors of GRDB.
    public static func write(
        _ value: Data,
        key: String,
        fencedBy token: FencingToken,
        into table: String = "fenced",
        in database: Database
    ) throws {
        try Self.admit(token, key: key, writing: value, into: table, in: database)
    }

    /// Reads a value as a part of your own write transaction, and rejects lower tokens once that is committed.
    ///
    /// - Parameters:
    ///   - key: The key of the row.
    ///   - token: The fencing token of the reader's lease.
    ///   - table: The name of the table, which must exist.
    ///   - database: The connection of your current write access.
    /// - Returns: The value, or `nil` if nothing has been written.
    /// - Throws: `LockError` with code `fenced` if a higher token was accepted before, or with code `storeCorrupted` if
    ///   the row is not a fenced value; errors of GRDB.
    public static func read(
        key: String,
        fencedBy token: FencingToken,
        from table: String = "fenced",
        in database: Database
    ) throws -> Data? {
        try Self.admit(token, key: key, writing: nil, into: table, in: database)
        return try Self.read(key: key, from: table, in: database)?.value
    }

    /// Stores a token unless the row has a higher one, and with it the value, if there is one.
    private static func admit(
        _ token: FencingToken,
        key: String,
        writing value: Data?,
        into table: String,
        in database: Database
    ) throws {
        guard let number = Int64(exactly: token.rawValue) else {
            throw LockError(.invalidArgument, "token \(token) does not fit into an SQLite integer")
        }
        let name = Self.quoted(table)
        let (access, changes) = value == nil ? ("read of", "token = ?3") : ("write to", "value = ?2, token = ?3")
        try database.execute(
            sql: """
                INSERT INTO \(name) (key, value, token) VALUES (?1, ?2, ?3)
                ON CONFLICT (key) DO UPDATE SET \(changes) WHERE ?3 >= token
                """,
            arguments: [key, value?.databaseValue ?? Self.noValue, number]
        )
        guard database.changesCount > 0 else {
            let highest = try Int64.fetchOne(database, sql: "SELECT token FROM \(name) WHERE key = ?", arguments: [key])
            throw LockError(
                .fenced,
                "the \(access) \(key) carries token \(token), but \(highest.map(String.init) ?? "a higher one") was already accepted"
            )
        }
    }

    /// Reads a value as a part of your own database access.
    ///
    /// - Parameters:
    ///   - key: The key of the row.
    ///   - table: The name of the table, which must exist.
    ///   - database: The connection of your current access.
    /// - Returns: The value and its token, or `nil` if nothing has been written.
    /// - Throws: Errors of GRDB; `LockError` with code `storeCorrupted` if the row is not a fenced value.
    public static func read(
        key: String,
        from table: String = "fenced",
        in database: Database
    ) throws -> Fenced<Data>? {
        let row = try Row.fetchOne(
            database,
            sql: "SELECT value, token FROM \(Self.quoted(table)) WHERE key = ?",
            arguments: [key]
        )
        guard let row, row[0] as DatabaseValue != Self.noValue else { return nil }
        guard let value = Data.fromDatabaseValue(row[0]), let number = Int64.fromDatabaseValue(row[1]),
            let token = UInt64(exactly: number)
        else { throw LockError(.storeCorrupted, "the row \(key) of the table \(table) is not a fenced value") }
        return Fenced(value: value, token: FencingToken(rawValue: token))
    }
}
