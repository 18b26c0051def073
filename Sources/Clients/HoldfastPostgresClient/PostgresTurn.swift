// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// A connection that was taken from a pool for one statement, before that statement is written.
package final class PostgresTurn: Sendable {
    private let connections: PoolConnections
    private let priority: PostgresPriority
    /// The connection, or why there is none; `nil` once the turn is over.
    private let session: Mutex<Result<TimedSession, PostgresFailure>?>

    /// Waits for a connection; a failure is thrown when the turn is used.
    init(in pool: PostgresPool, priority: PostgresPriority) async {
        self.connections = pool.connections
        self.priority = priority
        do {
            let session = try await pool.connections.session(for: priority)
            self.session = Mutex(.success(session))
        } catch {
            self.session = Mutex(.failure(error))
        }
    }

    /// Runs a statement; after the first, each waits for a connection again.
    func run(_ statement: PostgresStatement) async throws(PostgresFailure) -> [String] {
        let session = try self.session.withLock { $0.take() }?.get()
        return try await self.connections.call(on: session, priority: self.priority) { try await $0.run(statement) }
    }

    /// Gives the connection back unless it was used.
    ///
    /// - Throws: The failure to connect, so that the caller does not wait for a second one.
    func end() throws(PostgresFailure) {
        guard let session = try self.session.withLock({ $0.take() })?.get() else { return }
        self.connections.release(session, priority: self.priority)
    }
}
