// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
import Logging
import NIOCore
import PostgresNIO
import SQLKit

/// A PostgreSQL database of Fluent whose queries all pass through a ``BorrowedConnection``, so that each of them ends.
///
/// It has the conformances of the database that it wraps, because programs cast to them.
struct GuardedDatabase: Sendable {
    private let fluent: any Database
    private let sql: any SQLDatabase
    private let postgres: any PostgresDatabase
    private let cancellation: QueryCancellation?
    /// The connection that the database stands for; `nil` if it stands for the pool.
    private var connection: BorrowedConnection?

    /// Wraps a database; `nil` unless it is one of PostgreSQL.
    fileprivate init?(_ database: any Database, cancellation: QueryCancellation?) {
        let database = (database as? GuardedDatabase)?.fluent ?? database
        guard let sql = database as? any SQLDatabase, let postgres = database as? any PostgresDatabase else {
            return nil
        }
        self.fluent = database
        self.sql = sql
        self.postgres = postgres
        self.cancellation = cancellation
    }

    /// Runs work with the connection, or with one that is borrowed from the pool, and ends only when the work does.
    private func run<Value>(_ work: @escaping (GuardedDatabase) -> EventLoopFuture<Value>) -> EventLoopFuture<Value> {
        let work = Transfer(work)
        let sendable: @Sendable (GuardedDatabase) -> EventLoopFuture<Transfer<Value>> = { database in
            work.value(database).map { Transfer($0) }
        }
        let result = self.connection == nil ? self.borrow(for: sendable) : self.eventLoop.flatSubmit { sendable(self) }
        return result.map { $0.value }
    }

    /// Makes a call that fails when its connection closes, so it must run no closure of the user.
    fileprivate func call(
        _ purpose: BorrowedConnection.Purpose = .work,
        _ send: @escaping (GuardedDatabase) -> EventLoopFuture<Void>
    ) -> EventLoopFuture<Void> {
        let send = Transfer(send)
        return self.run { database in
            database.connection?.call(purpose) { send.value(database) } ?? send.value(database)
        }
    }

    /// Sends one query; the pool itself ends a single query whose connection closes.
    private func query(_ send: @escaping (GuardedDatabase) -> EventLoopFuture<Void>) -> EventLoopFuture<Void> {
        guard self.connection == nil else { return self.call(.work, send) }
        if let error = self.cancellation?.error { return self.eventLoop.makeFailedFuture(error) }
        return send(self)
    }

    private func borrow<Value: Sendable>(for work: @escaping @Sendable (GuardedDatabase) -> EventLoopFuture<Value>)
        -> EventLoopFuture<Value>
    {
        if let error = self.cancellation?.error { return self.eventLoop.makeFailedFuture(error) }
        return self.fluent.withConnection { database in
            guard let single = GuardedDatabase(database, cancellation: self.cancellation) else { return work(self) }
            return single.postgres.withConnection { connection in
                BorrowedConnection.lend(connection, cancellation: self.cancellation) { borrowed in
                    var single = single
                    single.connection = borrowed
                    return work(single)
                }
            }
        }
    }

    private func send(statement: SQLQueryString, as purpose: BorrowedConnection.Purpose) -> EventLoopFuture<Void> {
        self.call(purpose) { $0.sql.raw(statement).run() }
    }
}

extension GuardedDatabase: Database {
    var context: DatabaseContext { self.fluent.context }
    var inTransaction: Bool { self.fluent.inTransaction }

    func execute(query: DatabaseQuery, onOutput: @escaping @Sendable (any DatabaseOutput) -> Void)
        -> EventLoopFuture<Void>
    {
        self.query { $0.fluent.execute(query: query, onOutput: onOutput) }
    }

    func execute(schema: DatabaseSchema) -> EventLoopFuture<Void> { self.call { $0.fluent.execute(schema: schema) } }

    func execute(enum type: DatabaseEnum) -> EventLoopFuture<Void> { self.call { $0.fluent.execute(enum: type) } }

    func withConnection<Value>(_ closure: @escaping @Sendable (any Database) -> EventLoopFuture<Value>)
        -> EventLoopFuture<Value>
    {
        self.run { closure($0) }
    }

    func transaction<Value>(_ closure: @escaping @Sendable (any Database) -> EventLoopFuture<Value>)
        -> EventLoopFuture<Value>
    {
        guard !self.inTransaction else { return closure(self) }
        return self.run { database in
            database.beginTransaction()
                .flatMap { closure(database).map { Transfer($0) } }
                .flatMap { result in database.commitTransaction().map { result } }
                .flatMapError { error in
                    database.rollbackTransaction().recover { _ in }.flatMapThrowing { throw error }
                }
                .map { $0.value }
        }
    }
}

extension GuardedDatabase: TransactionControlDatabase {
    func beginTransaction() -> EventLoopFuture<Void> { self.send(statement: "BEGIN", as: .work) }

    /// PostgreSQL answers the commit of a failed transaction with the tag `ROLLBACK`, and not with an error.
    func commitTransaction() -> EventLoopFuture<Void> {
        self.call(.commit) { database in
            database.postgres.query("COMMIT").flatMapThrowing { result in
                guard result.metadata.command != "ROLLBACK" else { throw TransactionAborted() }
            }
        }
    }

    func rollbackTransaction() -> EventLoopFuture<Void> { self.send(statement: "ROLLBACK", as: .rollback) }
}

/// The error of a transaction whose work has gone on after an SQL error.
struct TransactionAborted: Error, CustomStringConvertible {
    var description: String {
        "the transaction was rolled back, because one of its statements has failed; to go on after an error, use a savepoint"
    }
}

extension GuardedDatabase: SQLDatabase {
    var version: (any SQLDatabaseReportedVersion)? { self.sql.version }
    var dialect: any SQLDialect { self.sql.dialect }
    var queryLogLevel: Logger.Level? { self.sql.queryLogLevel }

    func execute(sql query: any SQLExpression, _ onRow: @escaping @Sendable (any SQLRow) -> Void)
        -> EventLoopFuture<Void>
    {
        self.query { $0.sql.execute(sql: query, onRow) }
    }

    @concurrent
    func withSession<Value>(_ closure: @escaping @Sendable @concurrent (any SQLDatabase) async throws -> Value)
        async throws -> Value
    {
        // In the caller's task, the closure shares its cancellation.
        guard self.connection == nil else { return try await closure(self) }
        return try await self.run { database in
            database.eventLoop.makeFutureWithTask { Transfer(try await closure(database)) }
        }.get().value
    }
}

extension GuardedDatabase: PostgresDatabase {
    func send(_ request: any PostgresRequest, logger: Logger) -> EventLoopFuture<Void> {
        self.call { $0.postgres.send(request, logger: logger) }
    }

    func withConnection<Value>(_ closure: @escaping (PostgresConnection) -> EventLoopFuture<Value>)
        -> EventLoopFuture<Value>
    {
        self.run { database in
            // PostgresKit sends each query from such a closure, past the guard.
            if let refusal = database.connection?.refusal(of: .work) {
                return database.eventLoop.makeFailedFuture(refusal)
            }
            return database.postgres.withConnection(closure)
        }
    }
}

extension Database {
    /// The same database, whose queries end when their connection closes and are refused after a cancellation.
    ///
    /// A database of another driver than PostgreSQL's is returned as it is.
    func guarded(by cancellation: QueryCancellation?) -> any Database {
        GuardedDatabase(self, cancellation: cancellation) ?? self
    }

    /// Waits inside a transaction for an event, as for a query: the wait fails when the connection closes.
    func waitUnlessClosed(for event: @escaping () -> EventLoopFuture<Void>) -> EventLoopFuture<Void> {
        (self as? GuardedDatabase)?.call { _ in event() } ?? event()
    }
}
#endif
