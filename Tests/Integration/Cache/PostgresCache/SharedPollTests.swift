// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Synchronization
import Testing

private final class Count: Sendable {
    private let count = Atomic(0)

    var value: Int { self.count.load(ordering: .relaxed) }

    func next() { self.count.add(1, ordering: .relaxed) }
}

/// A session that counts the polls and the checks of tables.
private struct CountingSession: PostgresSession {
    let inner: LibpqSession
    let polls: Count
    let checks: Count

    var isClosed: Bool { self.inner.isClosed }

    func query(_ statement: String) async throws -> [String] { try await self.inner.query(statement) }

    func run(_ statement: PostgresStatement) async throws -> [String] {
        if statement.text.contains(".cache_receive_v2(") { self.polls.next() }
        if statement.text.contains(".cache_watch_v1(") { self.checks.next() }
        return try await self.inner.run(statement)
    }

    func listen(to channel: String, onNotification: @escaping @Sendable () -> Void) async throws {
        try await self.inner.listen(to: channel, onNotification: onNotification)
    }

    func close() { self.inner.close() }
}

@Suite("The feeds of one process share their poll", .timeLimit(.minutes(15)))
struct SharedPollTests {
    private static let tables = (0..<12).map { "t\($0)" }

    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer
    private let pool: PostgresPool
    private let polls = Count()
    private let checks = Count()

    init() async throws {
        self.server = try await SharedServers.postgres.value
        var settings = PostgresSettings()
        settings.schema = self.schema
        settings.timeout = .seconds(60)
        self.pool = try PostgresPool(name: "counted", settings: settings) { [server, polls, checks] in
            CountingSession(inner: try await server.session(as: PostgresServer.role), polls: polls, checks: checks)
        }
        try await self.execute(
            PostgresCacheTier.installationSQL(schema: self.schema)
                + Self.tables.map { "CREATE TABLE \($0) (id integer PRIMARY KEY); SELECT watch_table('\($0)');" }
                .joined()
        )
    }

    private func execute(_ statements: String) async throws {
        try await self.server.execute("SET search_path = \(self.schema); \(statements)", as: PostgresServer.role)
    }

    private func changes(watching table: String) async throws -> AsyncThrowingStream<TableChanges, any Error> {
        try await PostgresChangeFeed(self.pool, watching: ["\(self.schema).\(table)"]).changes()
    }

    /// Reads changes until they include a row.
    private static func expect(row: Int, of table: String, in changes: AsyncThrowingStream<TableChanges, any Error>)
        async throws
    {
        for try await change in changes {
            #expect(!change.mayBeIncomplete)
            if case .ids(let rows)? = change.tables[table], rows.contains("\(row)") { return }
        }
        try Task.checkCancellation()
        Issue.record("the feed has ended")
    }

    @Test func `twelve feeds poll like one, and check no table that has not changed`() async throws {
        var feeds: [AsyncThrowingStream<TableChanges, any Error>] = []
        for table in Self.tables { feeds.append(try await self.changes(watching: table)) }
        try await withThrowingDiscardingTaskGroup { group in
            for feed in feeds { group.addTask { try await Self.expect(row: 1, of: "t0", in: feed) } }
            let first = self.polls.value
            try await eventually { self.polls.value > first + 20 }
            let start = ContinuousClock.now
            let polls = self.polls.value
            let checks = self.checks.value
            // More than the interval of the checks.
            try await eventually(within: .seconds(120)) { self.polls.value > polls + 110 }
            #expect(self.checks.value == checks)
            // A slow machine only polls less often.
            #expect(Double(self.polls.value - polls) <= start.duration(to: .now) / .milliseconds(50) + 2)
            try await self.execute("INSERT INTO t0 VALUES (1)")
        }
    }

    @Test func `a feed that is not read, has ended or has a bad name delays no other, and misses nothing`() async throws
    {
        let slow = try await self.changes(watching: "t0")
        let misnamed = try await self.changes(watching: "a.b.c.d")
        let brisk = try await self.changes(watching: "t1")
        for row in 1...5 {
            try await withThrowingTaskGroup(of: Void.self) { group in
                let leaving = try await self.changes(watching: "t2")
                group.addTask { for try await _ in leaving {} }
                try await self.execute("INSERT INTO t0 VALUES (\(row))")
                try await Self.expect(row: row, of: "t0", in: brisk)
                group.cancelAll()
            }
        }
        var ofSlow = slow.makeAsyncIterator()
        #expect(try await ofSlow.next() == TableChanges(table: "t0", rows: ["1", "2", "3", "4", "5"]))
        await #expect(throws: CacheError.self) { for try await _ in misnamed {} }
        try await self.execute("DROP TABLE t1; CREATE TABLE t1 (id integer PRIMARY KEY)")
        #expect(try await brisk.first { $0.tables["t1"] == .unknown } != nil)
    }

    @Test func `a feed that adds its triggers beside running polls reports only later changes`() async throws {
        let running = try await self.changes(watching: "t0")
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { for try await _ in running {} }
            for table in (0..<5).map({ "new\($0)" }) {
                try await self.execute("CREATE TABLE \(table) (id integer PRIMARY KEY)")
                let feed = try await self.changes(watching: table)
                try await self.execute("INSERT INTO \(table) VALUES (1)")
                #expect(try await feed.compactMap { $0.tables[table] }.first { _ in true } == .ids(["1"]))
            }
            group.cancelAll()
        }
    }

    @Test func `a trigger that is dropped later is noticed, and added again`() async throws {
        let feed = try await self.changes(watching: "t0")
        try await self.execute("DROP TRIGGER \(self.schema)_insert ON t0")
        #expect(try await feed.first { $0.tables["t0"] == .unknown } != nil)
        try await self.execute("INSERT INTO t0 VALUES (1)")
        try await Self.expect(row: 1, of: "t0", in: feed)
    }

    @Test(arguments: [
        ("INSERT INTO t0 VALUES (1)", ["true", "74300031"]),
        ("SELECT setval('cache_change_dropped', 7), pg_current_xact_id()", ["false"]),
        ("UPDATE cache_topics SET sweeps = sweeps + 2", ["false"]),
    ])
    func `polls that find nothing do no upkeep, and the next poll finds what happens then`(
        event: String,
        reply: [String]
    )
        async throws
    {
        let session = try await self.server.session()
        defer { session.close() }
        func poll(after cursor: String) async throws -> [String] {
            try await session.send("SELECT \(self.schema).cache_receive_v2('changes', '\(cursor)')")
        }
        _ = try await poll(after: "")
        // All polls of one transaction are in the same second.
        _ = try await session.send("SET track_functions = 'pl'; BEGIN")
        var cursor = try await poll(after: "")[0]
        for statement in ["SELECT 1", "SELECT pg_current_xact_id()"] {
            try await self.execute(statement)
            let rows = try await poll(after: cursor)
            #expect(rows.dropFirst() == ["true"])
            cursor = rows[0]
        }
        let upkeeps = "SELECT pg_stat_get_xact_function_calls('\(self.schema).cache_admit_changes_v2'::regproc)"
        #expect(try await session.send(upkeeps) == ["1"])
        try await self.execute(event)
        var rows = try await poll(after: cursor)
        if rows.dropFirst() == ["true"] {
            // The upkeep tells of a dropped change in a message of its own transaction.
            _ = try await session.send("COMMIT")
            rows = try await poll(after: rows[0])
        }
        #expect(Array(rows.dropFirst()) == reply)
    }

    @Test func `no setting of a writer makes the triggers compile their plans`() async throws {
        let query = """
            SELECT DISTINCT 'jit=off' = ANY (proconfig) FROM pg_trigger JOIN pg_proc ON pg_proc.oid = tgfoid
            WHERE tgrelid = '\(self.schema).t0'::regclass
            """
        #expect(try await self.server.execute(query) == ["t"])
    }
}
