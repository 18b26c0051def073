// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
import NIOCore
import PostgresNIO
import SQLKit
import Vapor

/// Nothing can cancel a migration of Fluent, so it needs a lock that no lease ends.
///
/// The lock belongs to an open transaction, which works through a pooler and ends with its process. Neither its holder nor
/// a waiter keeps a snapshot, for which `CREATE INDEX CONCURRENTLY` in the migration would wait.
extension Application {
    /// The bytes of `holdfast`.
    private static let advisoryKey: Int64 = 0x686F_6C64_6661_7374

    /// Runs work while no other replica does, if the application has a database of PostgreSQL.
    func withAdvisoryLock(_ work: () async throws -> Void) async throws {
        let ids = self.databases.ids().sorted { $0.string < $1.string }
        guard let id = ids.first(where: { self.db($0) is any PostgresDatabase }) else { return try await work() }
        try await self.withDedicatedDB(id) { database in
            guard try await !Self.run(work, ifUnlockedIn: database) else { return }
            self.logger.notice("waiting for a migration by a process that has lost the lock")
            repeat {
                try await Task.sleep(for: .milliseconds(500))
            } while try await !Self.run(work, ifUnlockedIn: database)
        }
    }

    /// - Returns: Whether the lock was free.
    private static func run(_ work: () async throws -> Void, ifUnlockedIn database: any Database) async throws -> Bool {
        let taken = database.eventLoop.makePromise(of: Bool.self)
        let worked = database.eventLoop.makePromise(of: Void.self)
        let transaction = database.transaction { connection in
            connection.eventLoop.makeFutureWithTask { try await Self.tryLock(in: connection) }.flatMap { isTaken in
                taken.succeed(isTaken)
                return worked.futureResult
            }
        }
        transaction.cascadeFailure(to: taken)
        let result: Result<Bool, any Error>
        do {
            let isTaken = try await taken.futureResult.get()
            if isTaken { try await work() }
            result = .success(isTaken)
        } catch {
            result = .failure(error)
        }
        worked.succeed(())
        // The transaction has written nothing, and frees the lock however it ends.
        try await transaction.recover { _ in }.get()
        return try result.get()
    }

    private static func tryLock(in connection: any Database) async throws -> Bool {
        guard let sql = connection as? any SQLDatabase else { return true }
        try await connection.run(statement: "SET TRANSACTION ISOLATION LEVEL READ COMMITTED")
        let query = SQLQueryString("SELECT 1 WHERE pg_try_advisory_xact_lock(\(Self.advisoryKey))" as String)
        let isTaken = try await sql.raw(query).first() != nil
        // As the last statement, this also ends the snapshot of the query.
        try await connection.run(statement: "SET LOCAL idle_in_transaction_session_timeout = 0")
        return isTaken
    }
}
#endif
