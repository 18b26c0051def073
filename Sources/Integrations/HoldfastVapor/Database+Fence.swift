// SPDX-License-Identifier: Apache-2.0

#if Vapor
public import Fluent
public import Holdfast
import SQLKit

extension Database {
    /// Runs a transaction that commits only while a lock is held; see `Lease.fence`.
    ///
    /// The work runs in the caller's task, so it can take the lock again. If the task is cancelled, it is rolled back.
    ///
    /// - Throws: The error of the work or of the database; `LockError` with code `lost`, or with code `invalidArgument`
    ///   inside `transaction` or `withConnection`.
    public func transaction<Result>(fencedBy lease: Lease, _ work: (any Database) async throws -> Result) async throws
        -> Result
    {
        try await self.transactionInThisTask { database in
            try await lease.fence(database.run)
            return try await work(database)
        }
    }

    /// Runs the transaction that has the effect of a job's run, which then commits exactly once.
    public func transaction<Result>(fencedBy run: ScheduledRun, _ work: (any Database) async throws -> Result)
        async throws -> Result
    {
        try await self.transaction(completing: run.lease, work)
    }

    /// Runs the transaction that has the effect of `once`, and records its success; see `Lease.fenceAndComplete`.
    public func transaction<Result>(completing lease: Lease, _ work: (any Database) async throws -> Result) async throws
        -> Result
    {
        try await self.transactionInThisTask { database in
            try await lease.fenceAndComplete(database.run)
            return try await work(database)
        }
    }

    /// Fluent would run the work in a new task, which has neither the caller's locks nor its cancellation.
    private func transactionInThisTask<Result>(_ work: (any Database) async throws -> Result) async throws -> Result {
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
            let result = try await work(begun.futureResult.get())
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
