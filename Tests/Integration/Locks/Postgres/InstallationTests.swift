// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("Installation and login", .timeLimit(.minutes(15)))
struct InstallationTests {
    private let schema = SharedServers.uniqueName()
    private let server: PostgresServer

    init() async throws { self.server = try await SharedServers.postgres.value }

    private func url(as role: String = PostgresServer.role) -> String {
        self.server.url(as: role) + "&schema=\(self.schema)"
    }

    private var objects: [String] {
        get async throws {
            try await self.server.execute(
                "SELECT relname FROM pg_class JOIN pg_namespace AS n ON n.oid = relnamespace WHERE nspname = '\(self.schema)'"
            )
        }
    }

    private func refusal(at url: String) async throws -> String {
        let error = try await #require(throws: LockError.self) {
            try await withLockService(store: PostgresLockStore(url: url)) { try await $0.withLock("x") { _ in } }
        }
        #expect(error.code == .storeRefused, "\(error)")
        return error.message
    }

    @Test("Sixteen first uses at once give one holder (symfony 44369)", arguments: PostgresRoute.allCases)
    func firstUses(_ route: PostgresRoute) async throws {
        let url = try await route.url()
        let grants = try await withThrowingTaskGroup(of: AcquireReply.self) { group in
            for _ in 0..<16 {
                group.addTask { try await PostgresLockStore(url: url).acquire(Make.request("x", lease: .seconds(600))) }
            }
            return try await group.reduce(0) { $0 + ($1.token == nil ? 0 : 1) }
        }
        #expect(grants == 1)
    }

    @Test("A role without CREATE is told what to run, and works after that (symfony 44369)")
    func migration() async throws {
        let role = "plain\(UInt32.random(in: 0 ... .max))"
        try await self.server.addRole(role)
        #expect(try await self.refusal(at: self.url(as: role)).contains("holdfast sql --schema \(self.schema)"))
        let store = try PostgresLockStore(url: self.url(as: role))
        #expect(await store.diagnose().filter { $0.severity == .problem }.map(\.name) == ["tables of locks"])

        let migration = try PostgresLockStore.installationSQL(schema: self.schema)
        for _ in 0..<2 { try await self.server.execute(migration, as: PostgresServer.role) }
        #expect(await store.diagnose().filter { $0.severity == .problem }.map(\.name) == ["rights of the role \(role)"])
        let name = #""\#(self.schema)""#
        try await self.server.execute(
            "GRANT USAGE ON SCHEMA \(name) TO \(role); GRANT ALL ON ALL TABLES IN SCHEMA \(name) TO \(role)"
        )
        #expect(try await store.acquire(Make.request("x")).token != nil)
        #expect(await store.diagnose().allSatisfy { $0.severity != .problem })
    }

    @Test func `an earlier installation gets the table of schedules from its owner, for all its roles`() async throws {
        let (role, name) = ("plain\(UInt32.random(in: 0 ... .max))", #""\#(self.schema)""#)
        try await self.server.addRole(role)
        try await self.server.execute(
            PostgresLockStore.installationSQL(schema: self.schema) + """
                DROP FUNCTION \(name).job_run_v1; DROP TABLE \(name).job_records;
                GRANT USAGE ON SCHEMA \(name) TO \(role); GRANT ALL ON ALL TABLES IN SCHEMA \(name) TO \(role)
                """,
            as: PostgresServer.role
        )
        let (owner, user) = (try PostgresLockStore(url: self.url()), try PostgresLockStore(url: self.url(as: role)))
        let (held, job) = (Make.request("x", lease: .seconds(600)), StoredJob("a", after: nil, token: .zero))
        let error = await #expect(throws: LockError.self) { try await user.acquire(held) }
        #expect(error?.code == .storeRefused && error?.message.contains("holdfast sql") == true)
        _ = try await owner.acquire(held)
        for store in [owner, user] { #expect(try await store.write(job, under: held.key, keptFor: .seconds(600))) }
        #expect(try await user.jobs() == ["x": job])
    }

    @Test func `many schedules share one connection`() async throws {
        let store = try PostgresLockStore(url: self.url() + "&application_name=\(self.schema)")
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<30 { group.addTask { _ = try await store.job(named: "job/\(number)") } }
        }
        let count = "SELECT count(*) FROM pg_stat_activity WHERE application_name = '\(self.schema)'"
        #expect(try await self.server.execute(count) == ["1"])
    }

    @Test func `a foreign table of our name is named, and nothing is changed`() async throws {
        let table = #""\#(self.schema)".lock_signals"#
        try await self.server.execute(
            #"CREATE SCHEMA "\#(self.schema)"; CREATE TABLE \#(table) AS SELECT 'mine' AS word"#,
            as: PostgresServer.role
        )
        let message = try await self.refusal(at: self.url())
        #expect(message.contains("lock_signals") && message.contains("?schema="))
        #expect(try await self.objects == ["lock_signals"])
        #expect(try await self.server.execute("SELECT word FROM \(table)") == ["mine"])
        let findings = await (try PostgresLockStore(url: self.url())).diagnose()
        #expect(findings.filter { $0.severity == .problem }.map(\.value) == ["has another table named lock_signals"])
    }

    @Test func `the diagnosis warns of a schema with tables of the application`() async throws {
        let store = try PostgresLockStore(url: self.url())
        _ = try await store.acquire(Make.request("x"))
        #expect(await store.diagnose().first { $0.name == "other tables in the schema" }?.severity == .ok)
        try await self.server.execute(#"CREATE TABLE "\#(self.schema)".orders ()"#)
        let finding = await store.diagnose().first { $0.name == "other tables in the schema" }
        #expect(finding?.severity == .warning && finding?.value == "orders")
    }

    @Test func `a lost table is found, and the advice spares the other tables of the schema`() async throws {
        let migration = try PostgresLockStore.installationSQL(schema: self.schema)
        try await self.server.execute(migration + #"DROP TABLE "\#(self.schema)".lock_ended"#, as: PostgresServer.role)
        let message = try await self.refusal(at: self.url())
        #expect(message.contains("lock_ended") && !message.contains("drop"))
        let findings = await (try PostgresLockStore(url: self.url())).diagnose()
        #expect(findings.filter { $0.severity == .problem }.map(\.name) == ["schema \(self.schema)"])
    }

    @Test func `reading and diagnosing install nothing, and neither does install=no`() async throws {
        let store = try PostgresLockStore(url: self.url())
        #expect(try await withLockService(store: store) { try await $0.status(of: "x").isFree })
        #expect(try await store.survey(.all, after: nil).resources == [])
        #expect(await store.diagnose().allSatisfy { $0.severity != .problem })
        #expect(try await self.refusal(at: self.url() + "&install=no").contains("not installed"))
        #expect(try await self.objects == [])
    }

    @Test func `a schema that was dropped is installed again, and tokens still grow`() async throws {
        let store = try PostgresLockStore(url: self.url())
        let held = Make.request("x")
        let first = try #require(try await store.acquire(held).token)
        try await self.server.execute(#"DROP SCHEMA "\#(self.schema)" CASCADE"#)
        #expect(try await store.renew([Renewal(key: held.key, lease: held.lease)]) == [.lost(.expired)])
        #expect(try await PostgresLockStore(url: self.url()).acquire(Make.request("x")).token ?? .zero > first)
    }

    @Test(arguments: PostgresRoute.allCases)
    func `a wrong password is refused and not quoted`(_ route: PostgresRoute) async throws {
        let message = try await self.refusal(at: await route.url().replacing("-secret", with: "-canary"))
        #expect(message.contains("authentication failed") && !message.contains("canary"))
    }

    @Test func `a missing database and another encoding are named`() async throws {
        let name = "latin\(UInt32.random(in: 0 ... .max))"
        #expect(try await self.refusal(at: self.server.url(in: name)).contains("does not exist"))
        try await self.server.execute("CREATE DATABASE \(name) OWNER app TEMPLATE template0 ENCODING 'LATIN1'")
        #expect(try await self.refusal(at: self.server.url(in: name)).contains("UTF8 or SQL_ASCII"))
    }

    @Test func `the password can come from a password file`() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-pgpass-")
        defer { TemporaryDirectory.remove(directory) }
        let url = self.url().replacing(":app-secret", with: "") + "&passfile=\(directory)/pgpass"
        #expect(try await self.refusal(at: url).contains("no password"))
        try FileDescriptor(opening: "\(directory)/pgpass", flags: O_WRONLY | O_CREAT, mode: 0o600)
            .write("127.0.0.1:*:*:app:app-secret\n".utf8)
        #expect(try await PostgresLockStore(url: url).acquire(Make.request("x")).token != nil)
    }

    @Test(arguments: PostgresRoute.allCases)
    func `the diagnosis tells a pooler, and whether notifications arrive`(_ route: PostgresRoute) async throws {
        let url = try await route.url()
        let findings = await (try PostgresLockStore(url: url)).diagnose()
        #expect(findings.first { $0.name == "pooler" }?.value.hasPrefix(route == .pooled ? "yes" : "none") == true)
        #expect(findings.first { $0.name == "fsync" }?.severity == .warning)
        if route == .pooled { #expect(findings.last?.value == "do not arrive") }
        let direct = self.url().replacing("?", with: "%3F").replacing("&", with: "%26").replacing("=", with: "%3D")
        let store = try PostgresLockStore(url: url + "&listen=\(direct.replacing("@", with: "%40"))")
        try await eventually { await store.diagnose().last?.value == "arrive" }
        let refused = try PostgresLockStore(url: url + "&listen=\(direct.replacing("@", with: "-wrong%40"))")
        #expect(await refused.diagnose().last?.advice?.contains("authentication failed") == true)
    }
}
