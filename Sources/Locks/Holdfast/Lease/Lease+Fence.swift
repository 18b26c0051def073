// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import Synchronization

extension Lease {
    /// Checks the lock in your open PostgreSQL transaction, and keeps it from passing on until that has ended.
    ///
    /// ```swift
    /// try await client.withTransaction(logger: logger) { connection in
    ///     try await lease.fence { sql in try await connection.query(PostgresQuery(unsafeSQL: sql), logger: logger) }
    ///     try await pay(invoice, on: connection)
    /// }
    /// ```
    ///
    /// Call it first in a transaction in the database of the store. It stops a holder that has lost its lock, but not the
    /// next holder from repeating the work; see ``fenceAndComplete(_:)``. With a store in memory, it checks the lease and
    /// does not call the closure.
    ///
    /// - Parameter execute: Runs one statement, which has no parameters and returns no rows, and throws if that fails.
    /// - Throws: ``LockError`` with code ``LockError/Code/lost`` if the lock is lost; with code
    ///   ``LockError/Code/invalidArgument`` outside a transaction, if the closure's error has the server's message; with
    ///   code ``LockError/Code/unsupported`` on other stores. Otherwise the error of the closure.
    public func fence(_ execute: (String) async throws -> Void) async throws {
        try await self.fence(committing: nil, by: execute)
    }

    /// Fences your open PostgreSQL transaction, and records in it that this run of a job or of `once` has succeeded.
    ///
    /// If the transaction commits, the work is never begun again, even if it throws afterwards or its process dies. If
    /// not, the work is not completed, even if it returns. Call the function first in the one transaction that has the
    /// work's effect. The role of that transaction needs the rights that `holdfast sql --grant` gives.
    ///
    /// With a store in memory, it checks the lease and does not call the closure; the work is completed when it returns.
    /// That store sees no rollback, so any second call throws there.
    ///
    /// - Parameter execute: Runs one statement, which has no parameters and returns no rows, and throws if that fails.
    /// - Throws: As ``fence(_:)``; ``LockError`` with code ``LockError/Code/invalidArgument`` if the lease is of other
    ///   work, and with code ``LockError/Code/fenced`` if an earlier transaction has completed this work.
    public func fenceAndComplete(_ execute: (String) async throws -> Void) async throws {
        try self.checkValid()
        guard let commit = self.pendingCommit else {
            throw LockError(.invalidArgument, "the lock on \(self.resource) is not that of a scheduled run or of once")
        }
        try await self.fence(committing: commit, by: execute)
    }

    /// Tells a store in memory that the transaction which has completed the work was rolled back.
    package func noteRollback() { self.pendingCommit?.noteRollback() }

    /// Tells a store in memory that the transaction which has completed the work has committed.
    package func noteCommit() { self.pendingCommit?.noteCommit() }

    /// What ``fenceAndComplete(_:)`` records; `nil` unless the lease is that of a run or of `once`.
    private var pendingCommit: PendingCommit? { self.engine.state.withLock { $0.commits[self.core.key.id] } }

    /// Fences a transaction with those of some leases whose store can do so, and checks the others.
    package static func fence(asFarAsPossible leases: [Lease], by execute: (String) async throws -> Void) async throws {
        for lease in leases { try lease.checkValid() }
        try await leases.first { $0.engine.transactions != nil }?.fence(beside: leases, committing: nil, by: execute)
    }

    /// Fences a transaction with this lease and others, and writes a record in it.
    ///
    /// A lease of another store is only checked.
    package func fence(
        beside others: [Lease] = [],
        committing commit: PendingCommit?,
        by execute: (String) async throws -> Void
    ) async throws {
        for lease in [self] + others { try lease.checkValid() }
        guard let store = self.engine.transactions else {
            guard self.engine.capabilities.scope != .process else {
                try commit?.completeInMemory()
                return
            }
            throw LockError(
                .unsupported,
                "the \(self.engine.capabilities.name) store cannot fence a transaction; compare the fencing token instead"
            )
        }
        let record = try commit?.record()
        if case .value(let value)? = record, value.database != store.database {
            throw LockError(.unsupported, "the responses are not in the table value_records of \(store.database)")
        }
        var fenced = [self]
        for lease in others where lease.engine.transactions?.database == store.database {
            if !fenced.contains(where: { $0.core === lease.core }) { fenced.append(lease) }
        }
        let statement = try store.fenceStatement(for: fenced.map(\.grant), recording: record)
        commit?.noteSent()
        do { try await execute(statement) } catch {
            if let misuse = store.misuse(shownBy: error) { throw misuse }
            // Only the store can tell whether the loss of the lock is the cause.
            for lease in fenced {
                try? await lease.renew()
                try lease.checkValid()
            }
            throw error
        }
    }

    /// Runs work that can complete itself with ``fenceAndComplete(_:)``.
    func offering<Result>(_ commit: PendingCommit, to work: () async throws -> Result) async rethrows -> Result {
        let id = self.core.key.id
        let outer = self.engine.state.withLock { $0.commits.updateValue(commit, forKey: id) }
        defer { self.engine.state.withLock { $0.commits[id] = outer } }
        return try await work()
    }
}

/// The record of a success that work can write in its own transaction.
package final class PendingCommit: Sendable {
    fileprivate let record: @Sendable () throws -> CommitRecord
    private let wasSent = Atomic(false)
    private let hasCompletedInMemory = Atomic(false)
    private let hasCommitted = Atomic(false)

    package init(_ record: @escaping @Sendable () throws -> CommitRecord) { self.record = record }

    /// Whether a transaction may have the record, so that nothing else may write it.
    package var isSent: Bool { self.wasSent.load(ordering: .sequentiallyConsistent) }

    /// Whether the work has completed itself on a store in memory, which counts if it then returns.
    var isCompletedInMemory: Bool { self.hasCompletedInMemory.load(ordering: .sequentiallyConsistent) }

    /// Whether the work has taken effect on a store in memory, whatever it throws afterwards.
    var isCommittedInMemory: Bool { !self.isSent && self.hasCommitted.load(ordering: .sequentiallyConsistent) }

    fileprivate func noteCommit() { self.hasCommitted.store(true, ordering: .sequentiallyConsistent) }

    fileprivate func noteSent() { self.wasSent.store(true, ordering: .sequentiallyConsistent) }

    /// Refuses a second completion, as PostgreSQL does.
    fileprivate func completeInMemory() throws(LockError) {
        if self.hasCompletedInMemory.exchange(true, ordering: .sequentiallyConsistent) { throw .completedBefore }
    }

    fileprivate func noteRollback() { self.hasCompletedInMemory.store(false, ordering: .sequentiallyConsistent) }
}
