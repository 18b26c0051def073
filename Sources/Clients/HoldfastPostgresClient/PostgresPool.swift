// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

/// The connections to one PostgreSQL database, which a lock store, a tier, a bus and a feed can share.
///
/// ```swift
/// let postgres = try PostgresPool(url: "postgres://shop@db.internal/shop?sslmode=verify-full")
/// let store = PostgresLockStore(postgres)
/// ```
///
/// Connections are opened when they are needed, up to ``PostgresSettings/poolSize``, and closed after 30 s without use.
/// All pools of a process with the same URL share them. The pool needs no `run()`.
///
/// Of three or more connections, one listens. Renewals come first, and caches never get the last connection. When the
/// server refuses a further connection, calls share the open ones, and the pool tries again after 10 s. If only one is
/// open, a renewal can wait for one statement of a cache.
///
/// A statement that takes too long is cancelled in the server, and its connection counts until its backend has ended.
/// If the connection stays silent, one further login ends that backend.
///
/// While the pool is in use, one further login every 10 s finds out whether its address leads to the successor of its
/// server, which has a later timeline of the same system. All connections then move there. A refused login ends these
/// checks until the pool has logged in again.
///
/// The URLs of Vapor's driver work too: `postgres+tcp://`, `postgres+uds://USER@/DIRECTORY/.s.PGSQL.5432#DATABASE`, and
/// `tlsmode=` or `tls=`. TLS then verifies the host name and the certificate, against the system's roots or
/// `sslrootcert=`. With several hosts, `prefer` requires TLS.
///
/// Connections of another driver can be supplied through ``PostgresSession``. That protocol is tested with libpq only,
/// and the product links libpq in any case.
public final class PostgresPool: Sendable, CustomStringConvertible {
    /// How the database is used.
    public let settings: PostgresSettings
    /// The servers, the database and the schema, without the login.
    public let description: String
    /// `nil` with another driver.
    package let url: PostgresURL?
    let connections: PoolConnections
    let installer = PostgresInstaller()

    /// Creates a pool that uses libpq, without connecting yet.
    ///
    /// - Parameter url: A URL of Vapor's driver, or of libpq, which also reads its environment variables, `~/.pgpass` and
    ///   `~/.pg_service.conf`. The query can have the options of ``PostgresSettings``, and `listen=URL` for a direct
    ///   connection beside a pooler. Errors never quote it.
    /// - Throws: `LockError` with code `invalidArgument` if the URL is invalid.
    public convenience init(url: String) throws(LockError) { self.init(try PostgresURL(url)) }

    package init(_ url: PostgresURL) {
        (self.settings, self.description) = (url.settings, url.description)
        self.url = url
        self.connections = .shared(for: url)
    }

    /// Creates a pool that uses another driver, such as PostgresNIO.
    ///
    /// - Parameters:
    ///   - name: Names the database in errors.
    ///   - settings: How the database is used.
    ///   - connect: Opens a session to the primary server that nothing else uses, or throws within a few seconds.
    /// - Throws: `LockError` with code `invalidArgument` if a setting is out of its range.
    public init(
        name: String,
        settings: PostgresSettings = PostgresSettings(),
        connect: @escaping @Sendable () async throws -> any PostgresSession
    ) throws(LockError) {
        try settings.check()
        (self.settings, self.description) = (settings, name)
        self.url = nil
        self.connections = PoolConnections(settings: settings, connect: connect)
    }

    /// Equal for the pools that share their connections.
    package var connectionsID: ObjectIdentifier { ObjectIdentifier(self.connections) }

    /// Runs a statement, and returns its rows.
    package func run(_ statement: PostgresStatement, priority: PostgresPriority = .lock) async throws(PostgresFailure)
        -> [String]
    {
        try await self.connections.call(priority: priority) { try await $0.run(statement) }
    }

    /// Runs a statement without parameters, and returns its rows.
    package func query(_ text: String, priority: PostgresPriority = .lock) async throws(PostgresFailure) -> [String] {
        try await self.run(PostgresStatement(text), priority: priority)
    }

    /// Returns whether connections end at a pooler; `nil` if that is unknown, as with another driver.
    package func isPooled() async -> Bool? {
        try? await self.connections.call(priority: .lock) {
            try await ($0 as? LibpqSession)?.isPooled()
        }
    }

    /// Returns the message for a failure: where it happened, and what to do.
    package func message(for failure: PostgresFailure) -> String {
        let command = "`holdfast sql --schema \(self.settings.schema) --grant ROLE`"
        let advice =
            switch failure.state {
            case "3F000":
                "; the first write creates them unless the URL has install=no, or run the output of \(command)"
            case "42883", "42501": "; let a role that may create the tables run the output of \(command)"
            case "42P07", "42710", "42723": "; choose another schema with ?schema=NAME"
            case "42P01" where [".lock_", ".cache_"].contains(where: failure.description.contains):
                "; stop all programs, and give them a new schema with ?schema=NAME"
            case "25006": "; use the primary server"
            default: ""
            }
        return "\(self): \(failure.description.withoutControls)\(advice)"
    }
}
