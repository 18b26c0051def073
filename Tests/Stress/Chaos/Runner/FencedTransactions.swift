// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// Transactions in PostgreSQL that check one hold, at random isolation levels, and also after its end.
final class FencedTransactions: Sendable {
    private static let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]
    /// When a session is given up, so that one that a fault has cut off does not keep the lock.
    private static let limit = Duration.seconds(2)

    private let worker: Worker
    private let idle = Mutex<[LibpqSession]>([])

    init(of worker: Worker) { self.worker = worker }

    deinit { for session in self.idle.withLock({ $0 }) { session.close() } }

    /// Runs two or three transactions at once.
    func check(_ token: FencingToken, of resource: Resource) async {
        guard let url = try? PostgresURL(self.worker.order.url ?? Settings.ownStore ?? "") else { return }
        await withDiscardingTaskGroup { group in
            for _ in 0..<2 + self.worker.random(2) {
                group.addTask {
                    guard let session = await self.session(at: url) else { return }
                    let check = "SELECT \"\(url.settings.schema)\".check(\(resource.name.sqlLiteral), \(token))"
                    await self.use(session) {
                        try await self.transact(check, on: session, keeping: .kept(resource, token))
                    }
                }
            }
        }
    }

    /// Runs work in a transaction, which the work commits.
    func transaction(_ work: @Sendable (LibpqSession) async throws -> Void) async throws {
        guard let session = await self.session(at: try PostgresURL(self.worker.order.url ?? "")) else {
            throw Failure("no connection")
        }
        await self.use(session) {
            try await self.begin(on: session)
            try await work(session)
        }
        if session.isClosed { throw Failure("the transaction may have failed") }
    }

    private func session(at url: PostgresURL) async -> LibpqSession? {
        if let known = self.idle.withLock({ $0.popLast() }) { return known }
        return try? await LibpqSession(url)
    }

    /// Does work within the limit, and keeps the session if it has worked.
    private func use(_ session: LibpqSession, for work: @Sendable () async throws -> Void) async {
        await withDiscardingTaskGroup { group in
            group.addTask { if (try? await Task.sleep(for: Self.limit)) != nil { session.close() } }
            if (try? await work()) == nil { session.close() }
            group.cancelAll()
        }
        if !session.isClosed { self.idle.withLock { $0.append(session) } }
    }

    private func begin(on session: LibpqSession) async throws {
        // The server ends a transaction whose client a fault has paused or cut off.
        _ = try await session.send(
            "BEGIN ISOLATION LEVEL \(Self.levels[self.worker.random(3)]); "
                + "SET LOCAL idle_in_transaction_session_timeout = '3s'; SELECT 1"
        )
    }

    private func transact(_ check: String, on session: LibpqSession, keeping event: ProcessEvent.Kind) async throws {
        try await self.begin(on: session)
        try await Task.sleep(for: self.worker.milliseconds(0...40))
        do { _ = try await session.send(check) } catch {
            guard ["HF001", "40001"].contains(error.state) else { throw error }
            _ = try await session.send("ROLLBACK")
            return
        }
        try await Task.sleep(for: self.worker.milliseconds(0...20))
        // Only the answer shows that the transaction was still open.
        let time = ContinuousClock.now
        _ = try await session.send(self.worker.random(4) == 0 ? "ROLLBACK" : "COMMIT")
        self.worker.journal.record(event, at: time)
    }
}
