// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
import Holdfast
import HoldfastCore
import NIOCore
import SQLKit

/// One transaction whose work runs in a child of the caller's task.
///
/// Fluent would run the work in a new task, which has neither the caller's locks nor its cancellation.
struct TransactionOperation: Sendable {
    private let isolation: TransactionIsolation?
    private let cancellation: QueryCancellation
    /// Gets the connection after `BEGIN`.
    private let begun: EventLoopPromise<any Database>
    /// Decides between the commit and the rollback.
    private let worked: EventLoopPromise<Void>
    /// Completes when the pool has the connection back; before `worked`, if the connection has closed.
    private let ended: EventLoopFuture<Void>

    /// Runs a transaction.
    ///
    /// - Parameters:
    ///   - database: The database.
    ///   - isolation: The isolation level, or `nil` for that of the session.
    ///   - leases: Locks whose loss stops the work although it does not cancel the caller's task.
    ///   - work: The work.
    /// - Returns: The result of the work, after the commit.
    /// - Throws: The error of the work or of the database, or `CancellationError`.
    static func run<Result>(
        on database: any Database,
        at isolation: TransactionIsolation?,
        needing leases: [Lease] = [],
        work: (any Database) async throws -> Result
    ) async throws -> Result {
        // Fluent also says so inside `withConnection`, and then sends no BEGIN.
        guard !database.inTransaction else {
            throw LockError(
                .invalidArgument,
                "a fenced transaction cannot begin inside transaction or withConnection; for a lock and a key, write transaction(completing:fencedBy:)"
            )
        }
        try Task.checkCancellation()
        let operation = TransactionOperation(beginningOn: database, at: isolation, needing: leases)
        return try await lend {
            try await work(operation.preparedConnection())
        } to: { work in
            try await operation.run(work)
        }
    }

    private init(beginningOn database: any Database, at isolation: TransactionIsolation?, needing leases: [Lease]) {
        self.isolation = isolation
        self.cancellation = QueryCancellation(closesConnection: true, needing: leases)
        self.begun = database.eventLoop.makePromise()
        self.worked = database.eventLoop.makePromise()
        self.ended = database.guarded(by: self.cancellation).transaction { [begun, worked] connection in
            connection.waitUnlessClosed {
                begun.succeed(connection)
                return worked.futureResult
            }
        }
        self.ended.cascadeFailure(to: self.begun)
    }

    private func run(_ work: LentWork) async throws {
        try await withTaskCancellationHandler {
            try await self.awaitConnection()
            do {
                try await self.whileConnected { try await work.run() }
                try Task.checkCancellation()
            } catch {
                try await self.rollBack(after: error)
            }
            self.worked.succeed(())
            try await self.ended.get()
        } onCancel: {
            self.cancellation.cancel()
            self.begun.fail(CancellationError())
        }
    }

    /// Waits for the pool; a connection that arrives after a cancellation goes back unused.
    private func awaitConnection() async throws {
        do { _ = try await self.begun.futureResult.get() } catch {
            self.worked.fail(error)
            throw error
        }
    }

    /// Returns the connection of the transaction that has begun, with its isolation level set.
    private func preparedConnection() async throws -> any Database {
        let connection = try await self.begun.futureResult.get()
        // SQLite, which tests may use, is always serializable.
        if let isolation, (connection as? any SQLDatabase)?.dialect.name != "sqlite" {
            try await connection.run(statement: "SET TRANSACTION ISOLATION LEVEL \(isolation.rawValue)")
        }
        return connection
    }

    /// Runs work to its end, and cancels it when the connection closes.
    private func whileConnected(_ work: @escaping @Sendable () async throws -> Void) async throws {
        let (closing, continuation) = AsyncStream<Never>.makeStream()
        self.ended.whenComplete { _ in continuation.finish() }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await work() }
            group.addTask { for await _ in closing {} }
            while try await group.next() != nil { group.cancelAll() }
        }
    }

    /// Rolls back, and throws the error of the work, or what has cancelled the work in place of the caller.
    private func rollBack(after error: any Error) async throws -> Never {
        self.worked.fail(error)
        do { try await self.ended.get() } catch let cause where error is CancellationError && !Task.isCancelled {
            throw cause
        } catch {}
        throw error
    }
}

extension Database {
    /// Runs a statement that has no parameters.
    func run(statement: String) async throws {
        guard let sql = self as? any SQLDatabase else { throw LockError(.unsupported, "a fence needs an SQL database") }
        try await sql.raw(SQLQueryString(statement)).run()
    }
}
#endif
