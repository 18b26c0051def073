// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

@Suite("The fence of a lease, and work that commits its own record", .timeLimit(.minutes(15)))
final class CommitTests: Sendable {
    private struct Broken: Error {}

    private static let levels = ["READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE"]

    private let name: Resource = #"é '$holdfast$ \ ? %s"#
    private let store: PostgresLockStore
    /// The user's own connection.
    private let user: LibpqSession

    init() async throws {
        self.store = try PostgresLockStore(url: await PostgresRoute.direct.url())
        self.user = try await SharedServers.postgres.value.session(as: PostgresServer.role)
    }

    deinit { self.user.close() }

    private func send(_ sql: String) async throws { _ = try await self.user.send(sql) }

    private func complete(_ lease: Lease, at level: String, ending end: String) async throws {
        try await self.send("BEGIN ISOLATION LEVEL \(level)")
        do { try await lease.fenceAndComplete(self.send) } catch {
            try await self.send("ROLLBACK")
            throw error
        }
        try await self.send(end)
    }

    private func once(on locks: LockService, work: @escaping @Sendable (Lease) async throws -> Void) async -> LockError
        .Code?
    {
        await lockErrorCode { _ = try await locks.once(self.name, keptFor: .seconds(600), work) }
    }

    @Test func `a fence needs a transaction, keeps the lock during it, and tells of a loss`() async throws {
        try await withLockService(store: self.store) { locks in
            let lease = try await locks.acquire(self.name)
            #expect(await lockErrorCode { try await lease.fence(self.send) } == .invalidArgument)
            await #expect(throws: Broken.self) { try await lease.fence { _ in throw Broken() } }
            try await self.send("BEGIN")
            #expect(await lockErrorCode { try await lease.fenceAndComplete(self.send) } == .invalidArgument)
            try await lease.fence(self.send)
            // The holder does not learn of this release.
            _ = try await self.store.release(lease.grant.key)
            #expect(try await self.store.acquire(Make.request(self.name, contention: .fail)).isBusy)
            #expect(await lockErrorCode { try await lease.fence(self.send) } == .lost)
        }
    }

    @Test(arguments: CommitTests.levels)
    func `once is completed if and only if its transaction commits`(level: String) async throws {
        try await withLockService(store: self.store) { locks in
            let outside = await self.once(on: locks) { try await $0.fenceAndComplete(self.send) }
            #expect(outside == .invalidArgument)
            let rolledBack = await self.once(on: locks) { try await self.complete($0, at: level, ending: "ROLLBACK") }
            #expect(rolledBack == .fenced)
            let repeated = await self.once(on: locks) {
                for _ in 0..<2 { try await self.complete($0, at: level, ending: "COMMIT") }
            }
            #expect(repeated == .fenced)
            let later = await self.once(on: locks) { _ in Issue.record("the work has run again") }
            #expect(later == nil)
        }
    }

    @Test func `different messages do not conflict, and their commits wait for the disk`() async throws {
        let other = try await SharedServers.postgres.value.session(as: PostgresServer.role)
        defer { other.close() }
        let begin = "BEGIN ISOLATION LEVEL SERIALIZABLE; SET LOCAL synchronous_commit = off"
        try await withLockService(store: self.store) { locks in
            _ = try await locks.once("a", keptFor: .seconds(600)) { first in
                try await locks.once("b", keptFor: .seconds(600)) { second in
                    for (lease, session) in zip([first, second], [self.user, other]) {
                        _ = try await session.send(begin)
                        try await lease.fenceAndComplete { _ = try await session.send($0) }
                        #expect(try await session.send("SHOW synchronous_commit") == ["on"])
                    }
                    for session in [self.user, other] { _ = try await session.send("COMMIT") }
                }
            }
        }
    }

    @Test func `a fence whose table is missing says what to run`() async throws {
        let schema = SharedServers.uniqueName()
        try await withLockService(store: PostgresLockStore(url: PostgresRoute.direct.url(schema: schema))) { locks in
            let lease = try await locks.acquire(self.name)
            try await self.send("BEGIN; DROP TABLE \"\(schema)\".lock_no_rows")
            let error = await #expect(throws: LockError.self) { try await lease.fence(self.send) }
            #expect(error?.code == .storeRefused && error?.message.contains("holdfast sql") == true)
            try await self.send("ROLLBACK")
            await lease.release()
        }
    }

    @Test func `neither a fence nor a completion runs code of the caller's search path`() async throws {
        let schema = SharedServers.uniqueName()
        let store = try await PostgresLockStore(url: PostgresRoute.direct.url(schema: schema))
        let trap = "LANGUAGE plpgsql AS 'BEGIN RAISE ''borrowed''; END'"
        try await self.send(
            """
            CREATE SCHEMA "t\(schema)"; SET search_path = "t\(schema)", pg_catalog;
            CREATE FUNCTION convert_from(bytea, text) RETURNS text \(trap);
            CREATE FUNCTION decode(text, text) RETURNS bytea \(trap);
            CREATE FUNCTION clock_timestamp() RETURNS timestamptz \(trap);
            CREATE FUNCTION differs(text, text) RETURNS boolean \(trap);
            CREATE OPERATOR <> (LEFTARG = text, RIGHTARG = text, FUNCTION = differs);
            CREATE DOMAIN text AS pg_catalog.text CHECK (differs(VALUE, VALUE))
            """
        )
        let path = try await self.user.send("SHOW search_path")
        try await withLockService(store: store) { locks in
            _ = try await locks.once(self.name, keptFor: .seconds(600)) { lease in
                try await self.send("BEGIN")
                try await lease.fence(self.send)
                try await lease.fenceAndComplete(self.send)
                #expect(try await self.user.send("SHOW search_path") == path)
                try await self.send("COMMIT")
            }
        }
    }

    @Test func `a record lasts for 30 days, and ends by force or by the sweep`() async throws {
        let month = Duration.seconds(30 * 86_400)
        let table = #""\#(self.store.pool.settings.schema)".once_records"#
        try await withLockService(store: self.store) { locks in
            #expect(
                await lockErrorCode { _ = try await locks.once("a", keptFor: month + .seconds(1)) { _ in } }
                    == .invalidArgument
            )
            #expect(try await locks.once("a", keptFor: month) { _ in 1 } == 1)
            #expect(try await locks.once("a", keptFor: month) { _ in 2 } == nil)
            #expect(try await locks.forceRelease("a/done").first?.remaining ?? .zero > month - .seconds(3600))
            #expect(try await locks.once("a", keptFor: month) { _ in 3 } == 3)
            try await self.send("INSERT INTO \(table) SELECT n, '', now(), now() FROM generate_series(1, 5000) AS n")
            try await eventually { try await self.user.send("SELECT name FROM \(table) LIMIT 2") == ["a/done"] }
        }
    }

    @Test(arguments: CommitTests.levels, [true, false])
    func `a run is begun until its transaction commits, and never after that`(level: String, losesLock: Bool)
        async throws
    {
        let times = Collector<Double>()
        try await withLockService(store: self.store) { locks in
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask {
                    let options = ScheduleOptions(retries: 5, retryDelay: .zero)
                    try await locks.runScheduled(self.name, every: .interval(.seconds(1)), options: options) { run in
                        times.append(run.time.timeIntervalSince1970)
                        guard times.values.count <= 2 else { return }
                        try await self.complete(
                            run.lease,
                            at: level,
                            ending: times.values.count == 1 ? "ROLLBACK" : "COMMIT"
                        )
                        guard times.values.count == 2 else { return }
                        #expect(
                            await lockErrorCode { try await self.complete(run.lease, at: level, ending: "COMMIT") }
                                == .fenced
                        )
                        if losesLock { _ = try await locks.forceRelease(self.name) }
                        throw Broken()
                    }
                }
                try await eventually { times.values.count >= 3 }
                group.cancelAll()
            }
            #expect(try await locks.jobs().map(\.record.times.lastFailed) == [nil])
        }
        #expect(times.values[0] == times.values[1] && times.values[1] < times.values[2])
    }

    @Test(
        arguments: [
            (["COMMIT"], nil), (["ROLLBACK", "COMMIT"], nil), (["COMMIT", "COMMIT"], .fenced),
            (["ROLLBACK"], LockError.Code.fenced),
        ] as [([String], LockError.Code?)]
    )
    func `a run in a test is refused where one of the schedule is`(ends: [String], code: LockError.Code?) async throws {
        try await withLockService(store: self.store) { locks in
            for _ in 0..<2 {
                let found = await lockErrorCode {
                    try await locks.runUnrecorded(self.name, for: nil, options: ScheduleOptions()) { run in
                        for end in ends { try await self.complete(run.lease, at: "READ COMMITTED", ending: end) }
                    }
                }
                #expect(found == code)
            }
        }
    }

    @Test func `an error after the commit stays in the record of a run that has succeeded`() async throws {
        try await withLockService(store: self.store) { locks in
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask {
                    try await locks.runScheduled(self.name, every: .cron("0 3 1 1 *")) { run in
                        try await self.complete(run.lease, at: "READ COMMITTED", ending: "COMMIT")
                        try await Task.sleep(for: .milliseconds(20))
                        throw Broken()
                    }
                }
                try await eventually { try await !locks.jobs().isEmpty }
                _ = try await JobControl(of: self.name, on: locks).run(isRetry: false)
                try await eventually { try await locks.jobs().first?.hasThrownAfterCommit == true }
                group.cancelAll()
            }
            let record = try #require(await locks.jobs().first?.record)
            #expect(record.run?.outcome == .succeeded && record.run?.error == "after its commit: Broken()")
            #expect(record.lastSuccess == record.run?.ended)
        }
    }

    @Test(arguments: ["COMMIT", "ROLLBACK"])
    func `a transaction that outlasts the time limit decides the run, which is not begun again`(end: String)
        async throws
    {
        let times = Collector<Double>()
        let work: @Sendable (ScheduledRun) async throws -> Void = { run in
            times.append(run.time.timeIntervalSince1970)
            guard times.values.count == 1 else { return }
            try await self.send("BEGIN")
            try await run.lease.fenceAndComplete(self.send)
            try? await Task.sleep(for: .seconds(600))
            try await Task { try await self.send("SELECT pg_sleep(2); \(end)") }.value
        }
        try await withLockService(store: self.store) { locks in
            try await withThrowingDiscardingTaskGroup { group in
                for _ in 0..<2 {
                    group.addTask {
                        var options = ScheduleOptions(atMost: .seconds(8))
                        options.continuesAfterFailure = true
                        try await locks.runScheduled(self.name, every: .interval(.seconds(1)), options: options, work)
                    }
                }
                try await eventually { times.values.count >= 2 }
                group.cancelAll()
            }
            #expect(try await locks.jobs().map { $0.record.times.lastFailed == nil } == [end == "COMMIT"])
        }
        #expect(times.values[0] < times.values[1])
    }

    @Test(arguments: [false, true])
    func `each protocol of drivers is refused only outside a transaction`(isInside: Bool) async throws {
        let url = try await SharedServers.postgres.value.url().prefix { $0 != "?" }
        let directory = try TemporaryDirectory.make(prefix: "fence")
        defer { TemporaryDirectory.remove(directory) }
        try await withLockService(store: self.store) { locks in
            try await locks.withLock(self.name) { lease in
                try await lease.fence { statement in
                    let script = isInside ? "BEGIN;\n\(statement);\nCOMMIT;" : statement
                    try TestServer.write(script, to: "\(directory)/script")
                    let expected = isInside ? "processed: 1/1" : "void outside a transaction"
                    let programs = try PostgresServer.programs()
                    for mode in ["simple", "extended"] {
                        try await ChildProcess.shell(
                            "'\(programs)/pgbench' -n -t 1 -M \(mode) -f \(directory)/script \(url) 2>&1 | grep '\(expected)'"
                        )
                    }
                }
            }
        }
    }

    @Test func `a fence can share one message with its BEGIN, and needs only the use of the schema`() async throws {
        let server = try await SharedServers.postgres.value
        let role = "fencer\(UInt32.random(in: 0 ... .max))"
        try await server.addRole(role)
        try await withLockService(store: self.store) { locks in
            try await locks.withLock(self.name) { lease in
                try await server.execute(#"GRANT USAGE ON SCHEMA "\#(self.store.pool.settings.schema)" TO \#(role)"#)
                try await lease.fence { statement in
                    let rows = try await server.execute("BEGIN; \(statement)", as: role)
                    #expect(rows == [])
                }
            }
        }
    }

    @Test func `all fences and completions are one entry of pg_stat_statements, without their contents`() async throws {
        let server = try await PostgresServer(settings: ["fsync=off", "shared_preload_libraries=pg_stat_statements"])
        try await server.execute("CREATE EXTENSION pg_stat_statements")
        try await withLockService(store: PostgresLockStore(url: server.url())) { locks in
            for name: Resource in ["secret/a", "secret/b", "secret/c"] {
                _ = try await locks.once(name, keptFor: .seconds(600)) { lease in
                    try await lease.fence { try await server.execute("BEGIN; \($0); COMMIT") }
                    try await lease.fenceAndComplete { try await server.execute("BEGIN; \($0); COMMIT") }
                }
            }
        }
        let entries = """
            SELECT concat(calls, ' ', strpos(query, encode('secret', 'hex'))) FROM pg_stat_statements
            WHERE userid = 'postgres'::regrole AND query LIKE '%holdfast%'
            """
        #expect(try await server.execute(entries) == ["6 0"])
    }

    @Test func `a comment with a semicolon is no transaction`() async throws {
        let session = try await SharedServers.postgres.value.session(as: PostgresServer.role)
        defer { session.close() }
        try await withLockService(store: self.store) { locks in
            try await locks.withLock(self.name) { lease in
                try await lease.fence { statement in
                    for text in ["/* a;b */ \(statement)", "\(statement); -- it's traced"] {
                        let error = await #expect(throws: (any Error).self) { try await session.send(text) }
                        #expect(error.map { "\($0)".contains("void outside a transaction") } == true)
                    }
                    _ = try await session.send("SELECT '--'; /* a */ \(statement) /* b */")
                }
            }
        }
    }
}
