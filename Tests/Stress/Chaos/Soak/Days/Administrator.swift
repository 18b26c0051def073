// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastPostgresClient
import PostgresTestSupport
import Synchronization

/// The superuser's connections to the primary.
final class Administrator: Sendable {
    private let url: String
    private let idle = Mutex<[LibpqSession]>([])

    init(url: String) { self.url = url }

    deinit { for session in self.idle.withLock({ $0 }) { session.close() } }

    /// Runs statements in one transaction, and returns the first column of the last one.
    @discardableResult
    func run(_ statements: String) async throws -> [String] {
        let known = self.idle.withLock { idle in
            idle.removeAll(where: \.isClosed)
            return idle.popLast()
        }
        let session = if let known { known } else { try await LibpqSession(PostgresURL(self.url)) }
        defer { self.idle.withLock { $0.append(session) } }
        return try await session.send(statements)
    }

    /// Takes locks in a transaction that stays open during some work.
    func hold(_ locks: String, during work: () async throws -> Void) async throws {
        let session = try await LibpqSession(PostgresURL(self.url))
        defer { session.close() }
        _ = try await session.send("BEGIN; \(locks)")
        try await work()
        _ = try await session.send("COMMIT")
    }

    func number(_ query: String) async throws -> Int { try await self.run(query).first.flatMap { Int($0) } ?? 0 }

    func rows(_ columns: String, from source: String) async throws -> [[String]] {
        try await self.run("SELECT concat_ws(' ', \(columns)) FROM \(source)").map { $0.components(separatedBy: " ") }
    }
}
