// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("The migration of locks from version 1", .timeLimit(.minutes(15)))
struct MigrationTests {
    private let schema = "m\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer
    private let url: String
    private let held = Make.request("x", lease: .seconds(600))

    init() async throws {
        self.server = try await SharedServers.postgres.value
        self.url = try await PostgresRoute.direct.url(schema: self.schema)
    }

    private var isMigrated: Bool {
        get async throws {
            try await self.server.execute("SELECT to_regproc('\(self.schema).lock_run_v2') IS NOT NULL") == ["t"]
        }
    }

    @Test(arguments: PostgresRoute.allCases)
    func `holders, waiters and an open fence stay`(_ route: PostgresRoute) async throws {
        try await self.server.installVersion1(schema: self.schema)
        let granted = try await self.server.acquireAsVersion1(self.held, schema: self.schema)
        let token = FencingToken(rawValue: try #require(UInt64(granted[1])))
        let waiter = Make.request("x", lease: .seconds(600))
        #expect(try await self.server.acquireAsVersion1(waiter, queues: true, schema: self.schema)[0] == "waiting")
        let user = try await self.server.session(as: PostgresServer.role)
        defer { user.close() }
        let pid = try await user.send("BEGIN; SELECT pg_backend_pid() FROM \(self.schema).check('x', \(token))")[0]

        let new = try PostgresLockStore(url: await route.url(schema: self.schema))
        // A call that only looks migrates nothing.
        let found = try await new.status(of: "x")
        #expect(found.holders.map(\.fencingToken) == [token] && found.waiters.count == 1)
        #expect(try await !self.isMigrated)
        #expect(try await new.acquire(Make.request("x", contention: .fail)).isBusy)
        await #expect(throws: PostgresFailure.self) {
            try await self.server.acquireAsVersion1(Make.request("old"), schema: self.schema)
        }

        #expect(try await new.release(self.held.key) == .released)
        let status = try await new.status(of: "x")
        #expect(status.holders.first?.note?.contains("pid \(pid),") == true && status.waiters.count == 1)
        _ = try await user.send("COMMIT")
        #expect(try await new.acquire(waiter).token ?? .zero > token)
    }

    @Test func `a call of version 1 that has waited for the migration gets no lock`() async throws {
        try await self.server.installVersion1(schema: self.schema)
        let owner = try await self.server.session(as: PostgresServer.role)
        defer { owner.close() }
        let migration = try PostgresLockStore.installationSQL(schema: self.schema)
        let command = "acquire\tx\t\(self.held.id.secret)\texclusive\t600000000\tf\t0\t1\t0\t0\tf\t\to\to"
        let take = "SELECT pg_backend_pid() FROM \(self.schema).lock_run_v2('new', 0, '0', \(command.sqlLiteral))"
        let pid = try await owner.send("BEGIN; \(migration) \(take)")[0]
        async let reply = try? self.server.acquireAsVersion1(Make.request("x"), schema: self.schema)
        try await self.server.waitUntilSession(pid, blocks: "lock_run_v1('old'")
        _ = try await owner.send("COMMIT")
        #expect(await reply == nil)
    }

    @Test func `a dump delays the migration, which is an outage`() async throws {
        try await self.server.installVersion1(schema: self.schema)
        let dump = try await self.server.session()
        defer { dump.close() }
        _ = try await dump.send("BEGIN; LOCK \(self.schema).lock_resources IN ACCESS SHARE MODE")
        let store = try PostgresLockStore(url: self.url)
        #expect(await #expect(throws: LockError.self) { try await store.acquire(self.held) }?.code == .storeUnavailable)
        #expect(try await !self.isMigrated && !self.server.log.contains(self.schema))
        let migration = try "SELECT txid_current(); " + PostgresLockStore.installationSQL(schema: self.schema)
        let error = await #expect(throws: PostgresFailure.self) { try await self.server.execute(migration) }
        #expect(error?.description.contains("such as a dump") == true)
        _ = try await dump.send("COMMIT")
        try await eventually { (try? await store.acquire(self.held))?.token != nil }
    }

    @Test func `a role that may not migrate is told what to run, and keeps its rights and its locks`()
        async throws
    {
        let (role, migrator) = (self.schema + "user", self.schema + "admin")
        try await self.server.installVersion1(schema: self.schema, withJobs: true)
        for name in [role, migrator] { try await self.server.addRole(name) }
        try await self.server.execute(
            """
            GRANT USAGE ON SCHEMA \(self.schema) TO \(role); GRANT ALL ON ALL TABLES IN SCHEMA \(self.schema) TO \(role);
            ALTER ROLE \(migrator) SUPERUSER; ALTER DEFAULT PRIVILEGES FOR ROLE \(migrator) REVOKE ALL ON FUNCTIONS FROM PUBLIC
            """
        )
        let store = try PostgresLockStore(url: self.server.url(as: role) + "&schema=\(self.schema)")
        try await self.server.acquireAsVersion1(self.held, schema: self.schema)
        let refusal = try await #require(throws: LockError.self) { try await store.acquire(self.held) }
        #expect(refusal.code == .storeRefused && refusal.message.contains("`holdfast sql --schema \(self.schema)`"))
        let finding = try #require(await store.diagnose().first { $0.name == "version of the SQL" })
        #expect(finding.severity == .problem && finding.value == "version 1 of locks and caches")
        #expect(finding.advice?.contains("`holdfast sql --schema \(self.schema)` as app") == true)
        #expect(!self.server.log.contains(self.schema))

        try await self.server.execute(PostgresLockStore.installationSQL(schema: self.schema), as: migrator)
        #expect(await store.diagnose().contains { $0.value == "version 1 of caches" })
        let owners =
            "SELECT DISTINCT proowner::regrole FROM pg_proc WHERE pronamespace = '\(self.schema)'::regnamespace"
        #expect(try await self.server.execute(owners) == [PostgresServer.role])
        let token = try #require(try await store.status(of: "x").holders.first?.fencingToken)
        let job = StoredJob("a", after: nil, token: token)
        #expect(try await store.write(job, under: self.held.key, keptFor: .seconds(600)))
        let plain = Make.request("y", lease: .seconds(600))
        _ = try await store.acquire(plain)
        #expect(try await store.write(job, under: plain.key, keptFor: .seconds(600)))
        #expect(try await store.release(plain.key) == .released)
        #expect(try await !store.write(job, under: plain.key, keptFor: .seconds(600)))
        #expect(try await store.jobs() == ["x": job, "y": job])
    }

    @Test func `a role that could read all tables, as for a dump, can still do that and no more`() async throws {
        let name = self.schema
        try await self.server.installVersion1(schema: name)
        try await self.server.addRole(name)
        try await self.server.execute("GRANT SELECT ON ALL TABLES IN SCHEMA \(name) TO \(name)")
        _ = try await PostgresLockStore(url: self.url).acquire(self.held)
        let query = "SELECT has_table_privilege('\(name)', '\(name).job_records', unnest('{SELECT,INSERT}'::text[]))"
        #expect(try await self.server.execute(query) == ["t", "f"])
    }

    @Test func `the function of another role is not adopted`() async throws {
        try await self.server.installVersion1(schema: self.schema)
        try await self.server.addRole(self.schema)
        let function = "FUNCTION \(self.schema).lock_durable_v2()"
        try await self.server.execute(
            "CREATE \(function) RETURNS text LANGUAGE sql AS 'SELECT NULL'; ALTER \(function) OWNER TO \(self.schema)"
        )
        let error = await #expect(throws: PostgresFailure.self) {
            try await self.server.execute(PostgresLockStore.installationSQL(schema: self.schema))
        }
        #expect(error?.state == "42723")
        let store = try PostgresLockStore(url: self.url)
        #expect(await #expect(throws: LockError.self) { try await store.acquire(self.held) }?.code == .storeRefused)
    }

    @Test(arguments: ["ALL TABLES", "TABLES IN SCHEMA holdfast"])
    func `under a publication nothing is installed or migrated unasked`(scope: String) async throws {
        let hasSchemas = try await self.server.execute("SELECT to_regclass('pg_publication_namespace') IS NOT NULL")
        guard scope == "ALL TABLES" || hasSchemas == ["t"] else { return }
        let database = self.schema
        try await self.server.execute("CREATE DATABASE \(database) OWNER app")
        try await self.server.execute(
            "SET client_min_messages = error; CREATE SCHEMA holdfast AUTHORIZATION app; CREATE PUBLICATION reports FOR \(scope)",
            in: database
        )
        let store = try PostgresLockStore(url: self.server.url(in: database))
        #expect(await store.diagnose().contains { $0.value == "reports" && $0.severity == .warning })
        let error = try await #require(throws: LockError.self) { try await store.acquire(self.held) }
        #expect(error.code == .storeRefused && error.message.contains("publication reports"))

        try await self.server.installVersion1(in: database)
        #expect(await #expect(throws: LockError.self) { try await store.acquire(self.held) }?.code == .storeRefused)
        #expect(await store.diagnose().contains { $0.value == "version 1 of locks and caches" })
        try await self.server.execute(PostgresLockStore.installationSQL(), as: PostgresServer.role, in: database)
        #expect(try await store.acquire(self.held).token != nil)
    }
}
