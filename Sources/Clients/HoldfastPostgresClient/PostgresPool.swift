// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

/// The connections to one PostgreSQL database, which a lock store, a tier, a bus and a feed can share.
///
/// ```swift
/// let postgres = try PostgresPool(url: "postgres://shop@db.internal/shop?sslmode=verify-full")
/// let store = PostgresLockStore(postgres)
/// ```
///
/// Connections are opened when they are needed, and closed after 30 s without use. Tasks share statements, so the
/// number of connections does not grow with theirs. The pool needs no `run()`.
public final class PostgresPool: Sendable, CustomStringConvertible {
    private static let idleLimit: Duration = .seconds(30)

    /// How the database is used.
    public let settings: PostgresSettings
    /// The servers, the database and the schema, without the login.
    public let description: String
    private let connect: @Sendable (_ isForListening: Bool) async throws -> any PostgresSession
    /// The most recently used session is the last.
    private let idle = Mutex<[TimedSession]>([])
    /// The parts that were found to be installed, by their functions.
    private let installed = Mutex<Set<String>>([])

    /// Creates a pool that uses libpq, without connecting yet.
    ///
    /// - Parameter url: A URL of libpq, which also reads its environment variables, `~/.pgpass` and
    ///   `~/.pg_service.conf`. The query can have the options of ``PostgresSettings``, and `listen=URL` for a direct
    ///   connection beside a pooler. Errors never quote it.
    /// - Throws: `LockError` with code `invalidArgument` if the URL is invalid.
    public convenience init(url: String) throws(LockError) { self.init(try PostgresURL(url)) }

    package init(_ url: PostgresURL) {
        (self.settings, self.description) = (url.settings, url.description)
        self.connect = { try await LibpqSession(url, isForListening: $0) }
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
        self.connect = { _ in try await connect() }
    }

    /// Calls a function of the schema.
    ///
    /// - Parameters:
    ///   - call: The function with its arguments.
    ///   - script: The part that it belongs to. It is looked for first, so that the server has no error to log.
    ///   - installs: Whether to install a missing part and repair an unsafe one, if the settings allow that.
    /// - Returns: The rows.
    /// - Throws: The failure, after which it is unknown whether the call was committed.
    package func call(_ call: String, of script: PostgresScript, installs: Bool = true) async throws(PostgresFailure)
        -> [String]
    {
        let statement = "SELECT \"\(self.settings.schema)\".\(call)"
        if self.installed.withLock({ $0.contains(script.function) }) {
            do { return try await self.query(statement) } catch  where error.isNotInstalled {
                self.installed.withLock { _ = $0.remove(script.function) }
            }
        }
        var installation: String? {
            installs && self.settings.installs ? try? script.statement(for: self.settings.schema) : nil
        }
        let presence = try await self.query(script.presence(in: self.settings.schema))
        if presence.isEmpty {
            guard let installation else {
                throw PostgresFailure("the tables of Holdfast are not installed", state: "3F000")
            }
            do { _ = try await self.query(installation) } catch  where error.isRefusal {
                throw PostgresFailure("Holdfast cannot be installed: \(error)", state: error.state)
            }
        } else if presence == [PostgresScript.repairable], let installation {
            // The part works without the repair, and the diagnosis reports one that is missing.
            _ = try? await self.query(installation)
        }
        self.installed.withLock { _ = $0.insert(script.function) }
        return try await self.query(statement)
    }

    /// Runs a statement, and returns its rows.
    package func query(_ statement: String) async throws(PostgresFailure) -> [String] {
        let known = self.idle.withLock { idle in
            idle.removeAll { $0.isClosed }
            idle.last?.close(after: nil)
            return idle.popLast()
        }
        let session = if let known, !known.isClosed { known } else { try await self.open(isForListening: false) }
        var isUsable = true
        defer {
            session.close(after: Self.idleLimit)
            // What has ended one connection has probably ended the others too, and each would cost a timeout.
            self.idle.withLock { if isUsable { $0.append(session) } else { $0 = [] } }
        }
        do {
            return try await session.call(within: self.settings.timeout) { try await $0.query(statement) }
        } catch {
            isUsable = !error.endsSession
            throw error
        }
    }

    /// Opens a session outside the pool.
    func open(isForListening: Bool) async throws(PostgresFailure) -> TimedSession {
        do { return TimedSession(try await self.connect(isForListening)) } catch {
            throw error as? PostgresFailure ?? PostgresFailure("\(error)")
        }
    }

    /// Returns whether connections end at a pooler; `nil` if that is unknown, as with another driver.
    package func isPooled() async -> Bool? {
        try? await self.open(isForListening: false).call(within: self.settings.timeout) {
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
