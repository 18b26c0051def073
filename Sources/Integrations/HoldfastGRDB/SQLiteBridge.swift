// SPDX-License-Identifier: Apache-2.0

import CHoldfastSQLite
import GRDB

/// Records the SQL of the statements that a connection executes, including those of virtual tables and functions.
final class StatementLog {
    private let db: Database
    private var executions: [String: Int] = [:]

    init(_ db: Database) { self.db = db }

    /// Records statements while a closure runs.
    func record<Result>(_ body: () throws -> Result) rethrows -> Result {
        hf_sqlite_report_statements(
            self.db.sqliteConnection,
            { log, sql, _ in
                guard let log, let sql else { return }
                Unmanaged<StatementLog>.fromOpaque(log).takeUnretainedValue()
                    .executions[String(cString: sql), default: 0] += 1
            },
            Unmanaged.passUnretained(self).toOpaque()
        )
        defer { withExtendedLifetime(self) { hf_sqlite_report_statements(self.db.sqliteConnection, nil, nil) } }
        return try body()
    }

    /// Returns how often each statement has ended since the last call, or `nil` if tracing has ended the recording.
    func take() throws -> [String: Int]? {
        let probe = "SELECT 'holdfast'"
        try self.db.cachedStatement(sql: probe).execute()
        defer { self.executions = [:] }
        return self.executions.removeValue(forKey: probe) == nil ? nil : self.executions
    }
}

/// An instruction of the program that SQLite compiles for a statement; see https://www.sqlite.org/opcode.html.
struct Instruction {
    let opcode: String
    let p1: Int
    let p2: Int
    let p3: Int
    let p4: String
}

extension Database {
    /// Returns the program of a statement without executing it, or `nil` if it cannot be compiled.
    func program(of sql: String) -> [Instruction]? {
        var statement: OpaquePointer?
        defer { sqlite3_finalize(statement) }
        guard sqlite3_prepare_v2(self.sqliteConnection, "EXPLAIN \(sql)", -1, &statement, nil) == SQLITE_OK else {
            return nil
        }
        func text(_ column: Int32) -> String {
            sqlite3_column_text(statement, column).map { String(cString: $0) } ?? ""
        }
        func number(_ column: Int32) -> Int { Int(sqlite3_column_int64(statement, column)) }
        var program: [Instruction] = []
        while true {
            let code = sqlite3_step(statement)
            guard code == SQLITE_ROW else { return code == SQLITE_DONE ? program : nil }
            program.append(Instruction(opcode: text(1), p1: number(2), p2: number(3), p3: number(4), p4: text(5)))
        }
    }
}

extension Statement {
    /// The SQL with the values of the arguments in place of the parameters.
    var expandedSQL: String? {
        guard let text = sqlite3_expanded_sql(self.sqliteStatement) else { return nil }
        defer { sqlite3_free(text) }
        return String(cString: text)
    }
}

/// The statements that are prepared on a connection and write to the database.
///
/// Use it only on the queue of the connection.
struct WritingStatements: @unchecked Sendable {
    private let connection: OpaquePointer?

    init(of db: Database) { self.connection = db.sqliteConnection }

    /// Whether one of them is being executed.
    var isExecuting: Bool { self.contains { sqlite3_stmt_busy($0) != 0 } }

    /// Returns the SQL of those that match a pattern of `LIKE`.
    func sql(like pattern: String) -> [String] {
        var statements: [String] = []
        _ = self.contains { statement in
            if let sql = sqlite3_sql(statement), sqlite3_strlike(pattern, sql, 0) == 0 {
                statements.append(String(cString: sql))
            }
            return false
        }
        return statements
    }

    private func contains(where matches: (OpaquePointer) -> Bool) -> Bool {
        var next = sqlite3_next_stmt(self.connection, nil)
        while let statement = next {
            if sqlite3_stmt_readonly(statement) == 0, matches(statement) { return true }
            next = sqlite3_next_stmt(self.connection, statement)
        }
        return false
    }
}
