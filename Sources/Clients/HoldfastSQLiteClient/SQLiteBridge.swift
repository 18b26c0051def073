// SPDX-License-Identifier: Apache-2.0

import CHoldfastSQLite
import HoldfastCore

/// A connection to an SQLite file, which wraps the parts of SQLite's C interface that the lock store and the file cache need.
///
/// ```swift
/// let names = try database.rows("SELECT resource FROM grants WHERE expires > ?", binding: [now]) { $0.text(0) }
/// ```
///
/// Each statement is prepared once and cached by its text. It is reset before a call returns, so that it keeps no lock
/// on the file.
///
/// The type is `@unchecked Sendable` because a connection can move between threads, but only one thread may use it at a
/// time. A ``CommandQueue`` ensures that.
@usableFromInline
package final class SQLiteDatabase: @unchecked Sendable {
    private let connection: OpaquePointer
    private let busyTimeout: BusyTimeout
    private let log: UnsafeMutablePointer<hf_sqlite_log>
    private var statements: [StatementText: OpaquePointer] = [:]

    /// The text of a statement as a key, hashed by its length.
    ///
    /// A program has a few dozen statements, all constants, and equal constants are compared by their address. Hashing
    /// a whole statement would take as long as running a short statement.
    private struct StatementText: Hashable {
        let sql: String

        func hash(into hasher: inout Hasher) { hasher.combine(self.sql.utf8.count) }
    }

    /// Opens a file, and creates it if it is missing.
    ///
    /// - Parameters:
    ///   - path: The file.
    ///   - busyTimeout: The limit for waiting until other processes unlock the file.
    /// - Throws: `SQLiteError`.
    package init(path: String, busyTimeout: BusyTimeout) throws {
        var connection: OpaquePointer?
        let code = sqlite3_open_v2(
            path,
            &connection,
            SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE | SQLITE_OPEN_NOMUTEX,
            nil
        )
        guard code == SQLITE_OK, let connection else {
            sqlite3_close(connection)
            throw SQLiteError(extendedCode: code, message: String(cString: sqlite3_errstr(code)))
        }
        self.connection = connection
        self.busyTimeout = busyTimeout
        self.log = .allocate(capacity: 1)
        self.log.initialize(to: hf_sqlite_log(limit: .max, pages: 0))
        hf_sqlite_watch_log(connection, self.log)
        sqlite3_extended_result_codes(connection, 1)
        hf_sqlite_refuse_quoted_texts(connection)
        sqlite3_busy_handler(
            connection,
            { busyTimeout, attempt in
                guard let busyTimeout else { return 0 }
                let mayRetry = Unmanaged<BusyTimeout>.fromOpaque(busyTimeout).takeUnretainedValue()
                    .shouldRetry(after: Int(attempt))
                return mayRetry ? 1 : 0
            },
            Unmanaged.passUnretained(busyTimeout).toOpaque()
        )
    }

    deinit {
        for statement in self.statements.values { sqlite3_finalize(statement) }
        sqlite3_close_v2(self.connection)
        self.log.deallocate()
    }

    // MARK: - Statements

    /// Runs a statement to completion.
    ///
    /// - Parameters:
    ///   - sql: A single statement.
    ///   - values: The values of its parameters.
    /// - Returns: The number of changed rows, for a statement that changes rows.
    /// - Throws: `SQLiteError`.
    @discardableResult
    package func run(_ sql: String, binding values: [(any SQLiteValue)?] = []) throws -> Int {
        try self.forEachRow(of: sql, binding: values) { _ in true }
        return Int(sqlite3_changes(self.connection))
    }

    /// Runs a statement whose parameters a closure binds one after the other, which is faster for many of them.
    package func run(_ sql: String, bind: (inout Parameters) -> Void) throws {
        try self.forEachRow(of: sql, bind: bind) { _ in true }
    }

    /// Returns all rows of a statement.
    @inlinable
    package func rows<Value>(
        _ sql: String,
        binding values: [(any SQLiteValue)?] = [],
        read: (SQLiteRow) throws -> Value
    ) throws -> [Value] {
        var rows: [Value] = []
        try self.forEachRow(of: sql, binding: values) { row in
            rows.append(try read(row))
            return true
        }
        return rows
    }

    /// Returns the first row of a statement, or `nil`; runs to completion, so that all changes are made.
    @inlinable
    package func first<Value>(
        _ sql: String,
        binding values: [(any SQLiteValue)?] = [],
        read: (SQLiteRow) throws -> Value
    ) throws -> Value? {
        var first: Value?
        try self.forEachRow(of: sql, binding: values) { row in
            if first == nil { first = try read(row) }
            return true
        }
        return first
    }

    /// Returns the first column of the first row, or `nil` if there is no row or the column is null.
    package func integer(_ sql: String, binding values: [(any SQLiteValue)?] = []) throws -> Int64? {
        try self.first(sql, binding: values) { $0.optionalInteger(0) } ?? nil
    }

    /// Returns the first column of the first row, or `nil` if there is no row or the column is null.
    package func text(_ sql: String, binding values: [(any SQLiteValue)?] = []) throws -> String? {
        try self.first(sql, binding: values) { $0.optionalText(0) } ?? nil
    }

    /// Runs several statements, separated by semicolons, without caching them.
    package func runOnce(_ sql: String) throws {
        guard sqlite3_exec(self.connection, sql, nil, nil, nil) == SQLITE_OK else { throw self.failure(of: sql) }
    }

    /// Runs a statement, and calls the body for each row until the body returns `false`.
    @usableFromInline
    package func forEachRow(of sql: String, binding values: [(any SQLiteValue)?], body: (SQLiteRow) throws -> Bool)
        throws
    {
        try self.forEachRow(
            of: sql,
            bind: { for index in values.indices { $0.append(any: values[index]) } },
            body: body
        )
    }

    private func forEachRow(of sql: String, bind: (inout Parameters) -> Void, body: (SQLiteRow) throws -> Bool) throws {
        let statement = try self.prepared(sql)
        // The result can be ignored: it repeats the error of the last step, which was thrown already.
        defer { sqlite3_reset(statement) }
        var parameters = Parameters(of: statement)
        bind(&parameters)
        guard parameters.areBound else { throw self.failure(of: sql) }
        while true {
            switch sqlite3_step(statement) {
            case SQLITE_ROW: guard try body(SQLiteRow(statement: statement)) else { return }
            case SQLITE_DONE: return
            default: throw self.failure(of: sql)
            }
        }
    }

    private func prepared(_ sql: String) throws -> OpaquePointer {
        if let statement = self.statements[StatementText(sql: sql)] { return statement }
        var statement: OpaquePointer?
        let code = sqlite3_prepare_v3(self.connection, sql, -1, UInt32(SQLITE_PREPARE_PERSISTENT), &statement, nil)
        guard code == SQLITE_OK, let statement else { throw self.failure(of: sql) }
        self.statements[StatementText(sql: sql)] = statement
        return statement
    }

    private func failure(of sql: String) -> SQLiteError {
        SQLiteError(
            extendedCode: sqlite3_extended_errcode(self.connection),
            message: String(cString: sqlite3_errmsg(self.connection)),
            sql: sql
        )
    }

    // MARK: - Transactions

    /// Whether a transaction is open.
    package var isInsideTransaction: Bool { sqlite3_get_autocommit(self.connection) == 0 }

    /// Runs the body in a transaction that locks the file for writing at once, and rolls back if the body throws.
    package func transaction(_ body: () throws -> Void) throws {
        try self.run("BEGIN IMMEDIATE")
        do {
            try body()
            try self.run("COMMIT")
        } catch {
            if self.isInsideTransaction { _ = try? self.run("ROLLBACK") }
            throw error
        }
    }

    /// Switches to write-ahead logging.
    ///
    /// If two processes do this at once, SQLite fails without waiting for the lock, so this function waits.
    ///
    /// - Parameter busyTimeout: The limit for waiting until other processes unlock the file.
    /// - Throws: `LockError` if the file system does not support it, or `SQLiteError`.
    package func enterWAL(busyTimeout: BusyTimeout) throws {
        var attempt = 0
        while true {
            do {
                guard try self.text("PRAGMA journal_mode=WAL") == "wal" else {
                    throw LockError(
                        .storeRefused,
                        "the file system does not support SQLite's WAL mode; use a local disk"
                    )
                }
                return
            } catch let error as SQLiteError where error.kind == .busy {
                guard busyTimeout.shouldRetry(after: attempt) else { throw error }
                attempt += 1
            }
        }
    }

    /// The number of rows that this connection has changed.
    package var totalChanges: Int { Int(sqlite3_total_changes(self.connection)) }

    /// The number of virtual machine steps that the statements have run.
    package var steps: Int {
        self.statements.values.reduce(0) { $0 + Int(sqlite3_stmt_status($1, SQLITE_STMTSTATUS_VM_STEP, 0)) }
    }

    /// Prevents SQLite from copying the write-ahead log into the file when the connection is closed.
    package func keepLogApart() { hf_sqlite_keep_log_apart(self.connection) }

    /// Sets the size of the write-ahead log, in pages, at which a commit copies it into the file.
    package func copyLog(atPages pages: Int) { self.log.pointee.limit = Int32(pages) }

    /// Whether the present transaction is one of ``runWithoutSleep(_:)``.
    package var mustNotSleep: Bool { self.log.pointee.limit == .max }

    /// Runs transactions on a thread that must not wait for the disk or for other processes.
    ///
    /// Their commits do not copy the write-ahead log, however long it has become.
    ///
    /// - Returns: Whether they ran. They did not if the log is due to be copied or begun anew, and after an error.
    package func runWithoutSleep(_ transactions: () throws -> Void) -> Bool {
        let limit = self.log.pointee.limit
        guard self.log.pointee.pages <= limit - Self.copyMargin else { return false }
        self.log.pointee.limit = .max
        defer { self.log.pointee.limit = limit }
        return (try? self.busyTimeout.withoutSleep(transactions)) != nil
    }

    /// The pages that other processes write in a few short transactions, after which they may have copied the log.
    private static let copyMargin: Int32 = 32
}

/// The current row of a running statement, which is valid only until the next step.
@usableFromInline
package struct SQLiteRow {
    fileprivate let statement: OpaquePointer

    /// Returns an integer column, or `nil` if it is null.
    package func optionalInteger(_ index: Int) -> Int64? {
        sqlite3_column_type(self.statement, Int32(index)) == SQLITE_NULL ? nil : self.integer(index)
    }

    /// Returns an integer column, or 0 if it is null.
    package func integer(_ index: Int) -> Int64 { sqlite3_column_int64(self.statement, Int32(index)) }

    /// Returns a text column, or `nil` if it is null.
    package func optionalText(_ index: Int) -> String? {
        guard let bytes = sqlite3_column_text(self.statement, Int32(index)) else { return nil }
        let length = Int(sqlite3_column_bytes(self.statement, Int32(index)))
        return String(decoding: UnsafeBufferPointer(start: bytes, count: length), as: UTF8.self)
    }

    /// Returns a column of bytes, or `nil` if it is null.
    package func optionalBytes(_ index: Int) -> [UInt8]? {
        guard sqlite3_column_type(self.statement, Int32(index)) != SQLITE_NULL else { return nil }
        let bytes = sqlite3_column_blob(self.statement, Int32(index))
        return Array(
            UnsafeRawBufferPointer(start: bytes, count: Int(sqlite3_column_bytes(self.statement, Int32(index))))
        )
    }

    /// Returns a text column, or an empty string if it is null.
    package func text(_ index: Int) -> String { self.optionalText(index) ?? "" }
}

/// A parameter of a prepared statement.
@usableFromInline
package struct Parameter {
    fileprivate let statement: OpaquePointer
    fileprivate let index: Int32
}

/// The parameters of a prepared statement, which are bound in their order.
package struct Parameters {
    fileprivate let statement: OpaquePointer
    private var count: Int32 = 0
    /// Whether SQLite has accepted all values.
    fileprivate private(set) var areBound = true

    fileprivate init(of statement: OpaquePointer) { self.statement = statement }

    // A generic function would not be specialised for callers in other modules.

    /// Binds the next parameter to an integer.
    package mutating func append(_ value: Int64?) { self.bindNext { value?.bind(to: $0) } }

    /// Binds the next parameter to a string.
    package mutating func append(_ value: String?) { self.bindNext { value?.bind(to: $0) } }

    /// Binds the next parameter to a value whose type is not known.
    fileprivate mutating func append(any value: (any SQLiteValue)?) {
        self.bindNext { parameter in value?.bind(to: parameter) }
    }

    private mutating func bindNext(_ bind: (Parameter) -> Int32?) {
        // Another call would replace SQLite's message.
        guard self.areBound else { return }
        self.count += 1
        let code = bind(Parameter(statement: self.statement, index: self.count))
        self.areBound = code ?? sqlite3_bind_null(self.statement, self.count) == SQLITE_OK
    }
}

/// A type whose values can be bound to a parameter; `nil` stands for null.
@usableFromInline
package protocol SQLiteValue: Sendable {
    /// Binds the value to a parameter, and returns SQLite's result code.
    func bind(to parameter: Parameter) -> Int32
}

extension Int64: SQLiteValue {
    @usableFromInline
    package func bind(to parameter: Parameter) -> Int32 {
        sqlite3_bind_int64(parameter.statement, parameter.index, self)
    }
}

extension Int: SQLiteValue {
    @usableFromInline
    package func bind(to parameter: Parameter) -> Int32 { Int64(self).bind(to: parameter) }
}

extension String: SQLiteValue {
    @usableFromInline
    package func bind(to parameter: Parameter) -> Int32 {
        var text = self
        return text.withUTF8 { bytes in
            bytes.withMemoryRebound(to: CChar.self) {
                hf_sqlite_bind_text(parameter.statement, parameter.index, $0.baseAddress, Int32($0.count))
            }
        }
    }
}

extension [UInt8]: SQLiteValue {
    @usableFromInline
    package func bind(to parameter: Parameter) -> Int32 {
        self.withUnsafeBytes {
            hf_sqlite_bind_bytes(parameter.statement, parameter.index, $0.baseAddress, Int32($0.count))
        }
    }
}

/// An error that SQLite reports.
package struct SQLiteError: Error, CustomStringConvertible {
    /// The kinds of errors that callers treat differently.
    package enum Kind: Sendable {
        case busy, corrupt, readOnly, full, forbidden, cannotOpen, outOfMemory, schema, inputOutput, other
    }

    /// SQLite's extended result code; see <https://www.sqlite.org/rescode.html>.
    package let extendedCode: Int32
    /// SQLite's message.
    package let message: String
    /// The statement that failed.
    package var sql: String?

    /// The primary result code, such as 5 for `SQLITE_BUSY`.
    package var code: Int32 { self.extendedCode & 0xFF }

    /// The kind of the error.
    package var kind: Kind {
        switch self.code {
        case SQLITE_BUSY, SQLITE_LOCKED: .busy
        case SQLITE_CORRUPT, SQLITE_NOTADB: .corrupt
        case SQLITE_READONLY: .readOnly
        case SQLITE_FULL: .full
        case SQLITE_PERM, SQLITE_AUTH: .forbidden
        case SQLITE_CANTOPEN: .cannotOpen
        case SQLITE_NOMEM: .outOfMemory
        case SQLITE_SCHEMA, SQLITE_ERROR: .schema
        case SQLITE_IOERR: .inputOutput
        default: .other
        }
    }

    package var description: String {
        "SQLite error \(self.code): \(self.message)" + (self.sql.map { " - while executing `\($0)`" } ?? "")
    }
}
