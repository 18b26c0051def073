// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// Finds out whether the backend of a silent connection has ended, through the one login that a pool has beyond its size.
///
/// The client cannot tell a backend that hangs from a connection that the network has dropped. The first must count
/// towards the pool, and the second must not keep it from recovering.
final class BackendReaper: Sendable {
    /// A session as the server shows it.
    struct Backend {
        /// The process id that was told at the login; behind a pooler, no backend has it.
        let pid: Int32
        /// The comment that begins each statement of the session but `LISTEN`.
        let mark: String
        let loginTime = ContinuousClock.now
    }

    /// How often one login looks for a backend that is ending, with 20 ms in between.
    private static let looks = 10
    /// How long the login of the reaper keeps the next one from following if it falls silent too.
    private static let ownLimit: Duration = .seconds(60)

    private let isLoggedIn = Atomic(false)

    /// Returns a comment that no other session has.
    static func makeMark() -> String { "/* \(Hex.text(of: UInt64.random(in: 0 ... .max))) */" }

    /// Ends a backend, and returns whether the server that a search finds is without it; this blocks.
    ///
    /// The backend of a pooler serves other clients too, so it is only watched while it runs a statement of the session.
    func reap(_ backend: Backend, through search: PrimarySearch) -> Bool {
        guard !self.isLoggedIn.exchange(true, ordering: .acquiring) else { return false }
        defer { self.isLoggedIn.store(false, ordering: .releasing) }
        guard let connection = try? search.connection(by: search.plan()) else { return false }
        let closing = ClosingConnection(connection)
        let limit = ContinuousClock.now + Self.ownLimit
        defer { closing.end { limit <= .now } }
        let mark = backend.mark.sqlLiteral
        let age = backend.loginTime.duration(to: .now).components.seconds
        // Another session can have the process id, on another server or later. Where no mark is shown, the age tells.
        let statements = """
            SET LOCAL search_path = \(PostgresStatement.safeSearchPath); SET LOCAL ROLE NONE;
            SELECT CASE WHEN pid = \(backend.pid) THEN pg_terminate_backend(pid) END FROM pg_stat_activity
            WHERE usename = session_user AND pid <> pg_backend_pid() AND CASE WHEN pid = \(backend.pid)
                THEN starts_with(query, \(mark)) OR abs(date_part('epoch', now() - backend_start) - \(age)) < 30
                ELSE starts_with(query, \(mark)) AND state <> 'idle' END
            """
        for _ in 0..<Self.looks {
            do {
                if try connection.answer(to: statements, within: search.timeout).isEmpty { return true }
            } catch {
                // A role that may not look would otherwise never get its connections back.
                return error.isRefusal
            }
            Libpq.awaitInput(on: connection.socket)
        }
        return false
    }
}
