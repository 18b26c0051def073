// SPDX-License-Identifier: Apache-2.0

import Fluent
import FluentPostgresDriver
import HoldfastTestSupport
import HoldfastVapor
import PostgresTestSupport
import Testing
import VaporTesting

/// A PostgreSQL server of its own with a table of payments, and applications on it.
struct Shop: Sendable {
    struct SQLMigration: AsyncMigration {
        let name: String
        let statement: String

        func prepare(on database: any Database) async throws { try await database.run(sql: self.statement) }
        func revert(on database: any Database) async throws {}
    }

    private struct Log: LogHandler {
        let lines: Collector<String>
        var metadata = Logger.Metadata()
        var logLevel = Logger.Level.info

        subscript(metadataKey key: String) -> Logger.Metadata.Value? {
            get { self.metadata[key] }
            set { self.metadata[key] = newValue }
        }

        func log(event: LogEvent) { self.lines.append("\(event.message) \(event.metadata ?? [:])") }
    }

    let server: PostgresServer
    /// What the applications have logged.
    let log = Collector<String>()

    init() async throws {
        self.server = try await PostgresServer(settings: ["fsync=off"])
        try await self.server.execute("CREATE TABLE payment (n int CHECK (n < 1000))", as: PostgresServer.role)
    }

    var url: String { self.server.url(timeout: "10s") + "&schema=shop" }
    var payments: Int { get async throws { try await self.server.execute("SELECT n FROM payment").count } }

    func hasLogged(_ text: String) -> Bool { self.log.values.contains { $0.contains(text) } }

    /// Ends the sessions that meet a condition, of which there must be one.
    func endSessions(where condition: String) async throws {
        let statement = "SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE \(condition)"
        #expect(try await self.server.execute(statement).count == 1)
    }

    /// Ends the open transaction, but not the one that holds the advisory lock of a migration.
    func endTransactions() async throws {
        let ofAdvisoryLock = "SET LOCAL idle_in_transaction_session_timeout = 0"
        try await self.endSessions(where: "state = 'idle in transaction' AND query <> '\(ofAdvisoryLock)'")
    }

    func locksHeld(in app: Application) async throws -> Int {
        var count = 0
        for try await status in app.holdfast.locks.survey("*") { count += status.holders.count }
        return count
    }

    /// Runs a test with an application that has one event loop, and so one connection of Fluent.
    ///
    /// - Parameters:
    ///   - store: The URL of Holdfast's store, if that is not the server.
    ///   - arguments: The command line.
    ///   - hasDatabase: Whether Fluent's database is registered before `useHoldfast`.
    ///   - test: The test.
    func withApp(
        store: String? = nil,
        arguments: [String] = [],
        hasDatabase: Bool = true,
        _ test: (Application) async throws -> Void
    ) async throws {
        let app = try await Application.make(
            Environment(name: "development", arguments: ["shop"] + arguments),
            .shared(MultiThreadedEventLoopGroup.singleton.next())
        )
        app.logger = Logger(label: "shop") { _ in Log(lines: self.log) }
        do {
            if hasDatabase { try app.databases.use(.postgres(url: self.server.url()), as: .psql) }
            try await app.useHoldfast(url: store ?? self.url)
            try await test(app)
        } catch {
            Issue.record(error)
        }
        try await app.asyncShutdown()
    }
}

extension Database {
    func run(sql: String) async throws { try await #require(self as? any SQLDatabase).raw(SQLQueryString(sql)).run() }

    func text(of query: String) async throws -> String? {
        try await #require(self as? any SQLDatabase).raw("SELECT (\(unsafeRaw: query))::text AS text")
            .first(decodingColumn: "text", as: String.self)
    }

    func pay() async throws { try await self.run(sql: "INSERT INTO payment VALUES (1)") }
}
