// SPDX-License-Identifier: Apache-2.0

/// One connection to PostgreSQL.
///
/// Implement it to use another driver than libpq; see ``PostgresPool``.
///
/// Holdfast makes one call at a time, and closes a session whose call takes too long. ``run(_:)`` and ``close(onEnd:)``
/// have defaults with weaker guarantees, so implement them too.
public protocol PostgresSession: Sendable {
    /// Whether the connection has ended, so that no further call can succeed.
    var isClosed: Bool { get }

    /// Runs one statement without parameters, in a transaction of its own at the isolation level `READ COMMITTED`.
    ///
    /// The call must not be interrupted by cancellation, because it carries the commands of other tasks too.
    ///
    /// - Parameter statement: The statement, in UTF-8. Its result has at most one column, of the type `text`.
    /// - Returns: The rows, after the commit.
    /// - Throws: ``PostgresFailure`` with the SQLSTATE for an error of the server; any error if the connection fails.
    func query(_ statement: String) async throws -> [String]

    /// Runs a statement as ``query(_:)`` does, with its parameters and its search path.
    ///
    /// Throw if the server warns that it has cancelled the wait of the commit for a synchronous standby.
    ///
    /// The default passes the parameters as constants to ``query(_:)``, and keeps the search path of the role. Cached
    /// values can then reach the log of the server, and a role that may create objects in that path can run code as yours.
    ///
    /// - Parameter statement: The statement.
    /// - Returns: The rows, after the commit.
    /// - Throws: As ``query(_:)``.
    func run(_ statement: PostgresStatement) async throws -> [String]

    /// Runs `LISTEN`, for the rest of the session, which can have several channels.
    ///
    /// - Parameters:
    ///   - channel: The name of the channel, to be quoted as an identifier.
    ///   - onNotification: To call on any thread for each notification. The payload is not used.
    /// - Throws: Any error if the session cannot listen. Holdfast then polls.
    func listen(to channel: String, onNotification: @escaping @Sendable () -> Void) async throws

    /// Ends the connection without waiting, so that a call in progress throws.
    func close()

    /// Ends the connection as ``close()`` does, and cancels the statement in progress in the server.
    ///
    /// The default calls ``close()`` and `onEnd`, so a statement that hangs can keep its connection in the server.
    ///
    /// - Parameter onEnd: To call once on any thread, when the server no longer has the connection. Until then it counts
    ///   towards ``PostgresSettings/poolSize``.
    func close(onEnd: @escaping @Sendable () -> Void)
}

extension PostgresSession {
    /// Calls ``query(_:)`` with constants in place of the parameters.
    public func run(_ statement: PostgresStatement) async throws -> [String] {
        try await self.query(statement.textWithConstants)
    }

    /// Calls ``close()``, and then `onEnd`.
    public func close(onEnd: @escaping @Sendable () -> Void) {
        self.close()
        onEnd()
    }
}

/// An error of PostgreSQL, or of the connection to it.
public struct PostgresFailure: Error, Sendable, CustomStringConvertible {
    /// The SQLSTATE, such as `42501`; `08006` if the connection has failed.
    public let state: String
    /// What has happened, without passwords.
    public let description: String

    /// Creates an error.
    ///
    /// - Parameters:
    ///   - description: The message of the server or the driver.
    ///   - state: The SQLSTATE.
    public init(_ description: String, state: String = "08006") {
        self.description = description
        self.state = state
    }

    /// The state of a login that the server or the client has refused.
    static let loginRefused = "28000"

    /// The state of a setting of the client, or a property of the database, with which Holdfast cannot work.
    static let misconfigured = "F0000"

    /// Whether the URL, a file or the database is wrong, as opposed to a password or a right.
    package var isMisconfiguration: Bool { self.state == Self.misconfigured }

    /// The state of a login for which the server, the database or the role has no connection left.
    static let serverFull = "53300"

    var isServerFull: Bool { self.state == Self.serverFull }

    /// The state of a statement that has waited in vain for a row or a table.
    static let lockTimeout = "55P03"

    /// Whether the statement has had no effect, because of a lock of another transaction.
    package var isLockTimeout: Bool { self.state == Self.lockTimeout }

    /// Whether the role may not ask for the start of the server.
    var deniesStartOfServer: Bool { self.state == "42501" && self.description.contains("pg_postmaster_start_time") }

    /// Whether the schema or a function is missing.
    package var isNotInstalled: Bool { ["3F000", "42883"].contains(self.state) }

    /// Whether the same call fails again until somebody changes a password, a right or an object.
    package var isRefusal: Bool {
        ["0A", "22", "23", "28", "2B", "3D", "3F", "42", "F0"].contains(self.state.prefix(2))
    }

    /// Whether the session is of no more use.
    ///
    /// A server that has become read-only is no longer the one to talk to. A standby refuses unlogged tables with `0A000`.
    package var endsSession: Bool {
        self.state.hasPrefix("08") || self.state.hasPrefix("57P")
            || ["25006", "0A000", Self.serverFull].contains(self.state)
    }
}
