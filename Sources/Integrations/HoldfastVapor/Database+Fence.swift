// SPDX-License-Identifier: Apache-2.0

#if Vapor
public import Fluent
public import Holdfast
import HoldfastWeb
import SQLKit
public import Vapor

/// The isolation level of a transaction.
///
/// Above `readCommitted`, PostgreSQL can refuse the fence or the commit with SQLSTATE 40001; repeat the transaction then.
public enum TransactionIsolation: String, Sendable {
    /// `READ COMMITTED`.
    case readCommitted = "READ COMMITTED"
    /// `REPEATABLE READ`.
    case repeatableRead = "REPEATABLE READ"
    /// `SERIALIZABLE`.
    case serializable = "SERIALIZABLE"
}

extension Database {
    /// Runs a transaction that commits only while a lock is held; see `Lease.fence`.
    ///
    /// It completes nothing, so a job, a leader or `once` can have any number of them: pass `run.lease` or `term.lease`.
    /// The work runs in the caller's task, so it can take the lock again. If the task is cancelled, it is rolled back.
    ///
    /// - Throws: The error of the work or of the database; `LockError` with code `lost`, or with code `invalidArgument`
    ///   inside `transaction` or `withConnection`.
    public func transaction<Result>(fencedBy lease: Lease, _ work: (any Database) async throws -> Result) async throws
        -> Result
    {
        try await self.transaction(fencedBy: lease, isolation: nil, work)
    }

    /// Runs a fenced transaction at an isolation level, or at that of the session for `nil`.
    public func transaction<Result>(
        fencedBy lease: Lease,
        isolation: TransactionIsolation?,
        _ work: (any Database) async throws -> Result
    ) async throws -> Result {
        try await self.transactionInThisTask(at: isolation) { database in
            try await lease.fence(database.run)
            return try await work(database)
        }
    }

    /// Completes a run, despite its label.
    @available(
        *,
        deprecated,
        message:
            "write transaction(completing: run) for the one that completes the run, and transaction(fencedBy: run.lease) for others"
    )
    public func transaction<Result>(fencedBy run: ScheduledRun, _ work: (any Database) async throws -> Result)
        async throws -> Result
    {
        try await self.transaction(completing: run, work)
    }

    /// Runs the one fenced transaction that completes a job's run, which then commits exactly once.
    ///
    /// - Throws: As a fenced transaction; `LockError` with code `fenced` if an earlier one has completed the run.
    public func transaction<Result>(
        completing run: ScheduledRun,
        isolation: TransactionIsolation? = nil,
        _ work: (any Database) async throws -> Result
    ) async throws -> Result {
        try await self.transaction(completing: run.lease, isolation: isolation, work)
    }

    /// Runs the one fenced transaction that completes the work of `once`; see `Lease.fenceAndComplete`.
    public func transaction<Result>(completing lease: Lease, _ work: (any Database) async throws -> Result) async throws
        -> Result
    {
        try await self.transaction(completing: lease, isolation: nil, work)
    }

    /// Completes the work of `once` at an isolation level, or at that of the session for `nil`.
    public func transaction<Result>(
        completing lease: Lease,
        isolation: TransactionIsolation?,
        _ work: (any Database) async throws -> Result
    ) async throws -> Result {
        var hasCompleted = false
        do {
            return try await self.transactionInThisTask(at: isolation) { database in
                try await lease.fenceAndComplete(database.run)
                hasCompleted = true
                return try await work(database)
            }
        } catch  where hasCompleted {
            lease.noteRollback()
            throw error
        }
    }

    /// Runs the one transaction that has the effect of a request behind ``IdempotencyMiddleware``, and stores the
    /// response in it.
    ///
    /// If it commits, this request and each repeat get that response, even if the handler throws afterwards or its process
    /// dies. If not, a repeat runs the handler again. For a request without a key, it is a plain transaction.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - isolation: The isolation level, or `nil` for that of the session.
    ///   - work: Returns the content or the response, which must be no stream.
    /// - Returns: The response, for the handler to return.
    /// - Throws: As a fenced transaction; `LockError` with code `invalidArgument` if the response cannot be stored, or if
    ///   the request has a key and its route no middleware for it.
    public func transaction(
        completing request: Request,
        isolation: TransactionIsolation? = nil,
        _ work: (any Database) async throws -> some AsyncResponseEncodable
    ) async throws -> Response {
        let state = request.keyState
        var hasCompleted = false
        do {
            return try await self.transactionInThisTask(at: isolation) { database in
                let encoded = try await work(database).encodeResponse(for: request)
                let response = try await KeyState.complete(
                    state,
                    of: request.idempotencyKeys,
                    with: encoded,
                    by: database.run
                )
                hasCompleted = true
                return response
            }
        } catch  where hasCompleted {
            state?.noteRollback()
            throw error
        }
    }

    /// Fluent would run the work in a new task, which has neither the caller's locks nor its cancellation.
    private func transactionInThisTask<Result>(
        at isolation: TransactionIsolation?,
        _ work: (any Database) async throws -> Result
    ) async throws -> Result {
        // Fluent also says so inside `withConnection`, and then sends no BEGIN.
        guard !self.inTransaction else {
            throw LockError(.invalidArgument, "a fenced transaction cannot begin inside transaction or withConnection")
        }
        let begun = self.eventLoop.makePromise(of: (any Database).self)
        let worked = self.eventLoop.makePromise(of: Void.self)
        let ended: EventLoopFuture<Void> = self.transaction { database in
            begun.succeed(database)
            return worked.futureResult
        }
        ended.cascadeFailure(to: begun)
        do {
            let database = try await begun.futureResult.get()
            // SQLite, which tests may use, is always serializable.
            if let isolation, (database as? any SQLDatabase)?.dialect.name != "sqlite" {
                try await database.run(statement: "SET TRANSACTION ISOLATION LEVEL \(isolation.rawValue)")
            }
            let result = try await work(database)
            try Task.checkCancellation()
            worked.succeed(())
            try await ended.get()
            return result
        } catch {
            worked.fail(error)
            try? await ended.get()
            throw error
        }
    }

    private func run(statement: String) async throws {
        guard let sql = self as? any SQLDatabase else { throw LockError(.unsupported, "a fence needs an SQL database") }
        try await sql.raw(SQLQueryString(statement)).run()
    }
}
#endif
