// SPDX-License-Identifier: Apache-2.0

#if Vapor
public import Fluent
public import Holdfast
import HoldfastWeb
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
    /// The work runs in a child of the caller's task, so it can take the lock again. If the task is cancelled, the next query
    /// throws, and the transaction is rolled back. If the connection closes, the work is cancelled, and the call throws
    /// once the work has returned.
    ///
    /// Without `isolation`, the transaction has the level of the session.
    ///
    /// - Throws: The error of the work or of the database; `LockError` with code `lost`, or with code `invalidArgument`
    ///   inside `transaction` or `withConnection`.
    public func transaction<Result>(
        fencedBy lease: Lease,
        isolation: TransactionIsolation? = nil,
        _ work: (any Database) async throws -> Result
    ) async throws -> Result {
        try await TransactionOperation.run(on: self, at: isolation) { database in
            try await lease.fence(database.run)
            return try await work(database)
        }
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
    public func transaction<Result>(
        completing lease: Lease,
        isolation: TransactionIsolation? = nil,
        _ work: (any Database) async throws -> Result
    ) async throws -> Result {
        var hasCompleted = false
        do {
            let result = try await TransactionOperation.run(on: self, at: isolation) { database in
                try await lease.fenceAndComplete(database.run)
                hasCompleted = true
                return try await work(database)
            }
            lease.noteCommit()
            return result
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
    ///   - leases: Locks that the handler has taken, which must be held too, with a key or without.
    ///   - status: The status of the response, or `nil` for that of the work's result. One that the handler sets after
    ///     the commit does not count, because the response is stored by then.
    ///   - isolation: The isolation level, or `nil` for that of the session.
    ///   - work: Returns the content or the response, which must be no stream.
    /// - Returns: The response, for the handler to return.
    /// - Throws: As a fenced transaction; `LockError` with code `invalidArgument` if the response cannot be stored, or if
    ///   the request has a key and its route no middleware for it.
    public func transaction(
        completing request: Request,
        fencedBy leases: Lease...,
        status: HTTPResponseStatus? = nil,
        isolation: TransactionIsolation? = nil,
        _ work: (any Database) async throws -> some AsyncResponseEncodable
    ) async throws -> Response {
        let state = request.keyState
        await state?.prepareCommit()
        var hasCompleted = false
        do {
            return try await TransactionOperation.run(on: self, at: isolation, needing: state?.leases ?? []) {
                database in
                for lease in leases { try await lease.fence(database.run) }
                let encoded = try await work(database).encodeResponse(for: request)
                if let status { encoded.status = status }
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
}
#endif
