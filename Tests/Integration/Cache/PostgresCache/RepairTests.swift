// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastKit
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import InMemoryLogging
import Logging
import PostgresTestSupport
import Synchronization
import Testing

@Suite("A fix reaches installed schemas", .timeLimit(.minutes(15)))
struct RepairTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    /// A role with the rights of `--grant`, which may not repair.
    private let user = "user\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer

    init() async throws {
        self.server = try await SharedServers.postgres.value
        try await self.server.addRole(self.user)
    }

    private var installation: String {
        get throws {
            try PostgresLockStore.installationSQL(schema: self.schema)
                + PostgresCacheTier.installationSQL(schema: self.schema)
        }
    }

    @discardableResult
    private func execute(_ statements: String) async throws -> [String] {
        try await self.server.execute("SET search_path = \(self.schema); \(statements)", as: PostgresServer.role)
    }

    private func grant() async throws {
        try await self.execute(
            """
            GRANT USAGE ON SCHEMA \(self.schema) TO \(self.user); GRANT ALL ON ALL SEQUENCES IN SCHEMA \(self.schema) TO \(self.user);
            GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA \(self.schema) TO \(self.user)
            """
        )
    }

    private func url(as role: String = PostgresServer.role) -> String {
        self.server.url(as: role) + "&schema=\(self.schema)"
    }

    /// What `doctor` says of both parts, unless they are well.
    private func findings() async throws -> [Finding] {
        let pool = try PostgresPool(url: self.url())
        let all = await PostgresLockStore(pool).diagnose() + PostgresCacheTier(pool).diagnose()
        return all.filter { $0.name.hasPrefix("SQL of") && $0.severity != .ok }
    }

    /// Uses locks and caches as a program that has just started, and returns its warnings.
    @discardableResult
    private func use(_ url: String) async throws -> [String] {
        let pool = try PostgresPool(url: url)
        let warnings = Mutex<[String]>([])
        let (store, tier) = (PostgresLockStore(pool), PostgresCacheTier(pool))
        for source in [store, tier] as [any WarningSource] {
            source.onWarning { warning in warnings.withLock { $0.append(warning) } }
        }
        #expect(try await store.acquire(Make.request("x", mode: .shared)).token != nil)
        _ = try await tier.read(["k"], in: "n")
        return warnings.withLock { $0 }
    }

    /// Uses them as the owner until nothing is left; a repair gives way to those of other tests on a busy machine.
    private func repair() async throws {
        try await eventually { try await self.use(self.url()).isEmpty }
        #expect(try await self.findings() == [])
    }

    @Test func `the diagnosis knows all that is installed`() async throws {
        try await self.execute(self.installation + PostgresCacheTier.persistenceSQL(schema: self.schema))
        let findings = try await PostgresLockStore(url: self.url()).diagnose()
        #expect(findings.first { $0.name == "other tables in the schema" }?.value == "none")
        #expect(findings.first { $0.name == "version of the SQL" }?.value == "version 3")
    }

    @Test(arguments: [
        ("CREATE OR REPLACE FUNCTION lock_durable_v2() RETURNS text LANGUAGE sql AS 'SELECT NULL'", "lock_durable_v2"),
        ("DROP DOMAIN lock_in_transaction CASCADE", "lock_fence_v4"),
        ("REVOKE ALL ON lock_no_rows FROM PUBLIC", "lock_no_rows"),
        ("DROP FUNCTION cache_weight_v2", "cache_weight_v2"),
        (#"ALTER FUNCTION "check" RESET search_path"#, "function check"),
        ("ALTER FUNCTION cache_collect_v2 SECURITY DEFINER", "cache_collect_v2"),
        ("GRANT EXECUTE ON FUNCTION cache_changed_v1 TO PUBLIC", "every role may use"),
        ("DROP INDEX lock_requests_name_rank_idx", "lock_requests has no index on (name, rank)"),
        ("ALTER TABLE cache_sweeps DROP CONSTRAINT cache_sweeps_pkey", "cache_sweeps has no primary key"),
    ])
    func `a difference is named to a role that may not mend it, and mended by the owner`(damage: String, name: String)
        async throws
    {
        let indexes = "SELECT indexdef FROM pg_indexes WHERE schemaname = '\(self.schema)' ORDER BY 1"
        let before = try await self.execute(self.installation + indexes)
        try await self.grant()
        #expect(try await self.use(self.url(as: self.user)) == [])
        try await self.execute(damage)
        for url in [self.url(as: self.user), self.url() + "&install=no"] {
            let warnings = try await self.use(url)
            #expect(
                warnings.map { $0.contains(name) && $0.contains("`holdfast sql --schema \(self.schema)`") } == [true]
            )
        }
        let findings = try await self.findings()
        #expect(findings.map { $0.value.contains(name) && $0.advice?.contains("holdfast sql") == true } == [true])
        #expect(
            findings.first?.severity
                == (damage.hasPrefix("DROP INDEX") || damage.hasPrefix("REVOKE") ? .warning : .problem)
        )
        try await self.repair()
        #expect(try await self.execute(indexes) == before)
    }

    @Test(arguments: [false, true])
    func `the schema of 0.3.0 is repaired in use, and its SQL does not undo that`(byScript: Bool) async throws {
        try await self.server.installVersion2(schema: self.schema)
        try await self.execute("CREATE TABLE t (id integer PRIMARY KEY); SELECT watch_table('t')")
        let old = try PostgresLockStore(url: self.url() + "&install=no")
        let held = Make.request("held", lease: .seconds(600))
        let token = try await self.server.acquireAsVersion1(held, schema: self.schema)[1]
        // Neither a fence nor a dump delays it.
        let open = try await self.server.session()
        defer { open.close() }
        _ = try await open.send("BEGIN; SELECT \(self.schema).check('held', \(token)); TABLE \(self.schema).t")
        #expect(try await self.findings().map(\.severity) == [.problem, .problem])

        if byScript { try await self.execute(self.installation) } else { try await self.repair() }
        try await self.server.installVersion2(schema: self.schema)
        #expect(try await self.findings() == [])
        #expect(
            try await self.execute("INSERT INTO t VALUES (1); SELECT payload FROM cache_messages").last == #"\x740031"#
        )
        #expect(try await old.release(held.key) == .released)
        #expect(try await old.acquire(Make.request("held", contention: .fail)).isBusy)
    }

    @Test func `a watched table in use does not delay the fix, and reports all its rows meanwhile`() async throws {
        try await self.server.installVersion2(schema: self.schema)
        try await self.execute(
            "CREATE TABLE t (id integer PRIMARY KEY); SELECT watch_table('t'); TRUNCATE cache_messages"
        )
        let writer = try await self.server.session()
        defer { writer.close() }
        _ = try await writer.send("BEGIN; INSERT INTO \(self.schema).t VALUES (1)")
        try await self.execute(self.installation)
        let findings = try await self.findings()
        #expect(findings.map(\.severity) == [.warning])
        #expect(
            findings.first?.value.contains("the change feed cannot tell the rows of \(self.schema).t (owner app) apart")
                == true
        )
        _ = try await writer.send("INSERT INTO \(self.schema).t VALUES (2); COMMIT")
        try await self.repair()
        let messages = try await self.execute(
            "INSERT INTO t VALUES (3); SELECT payload FROM cache_messages ORDER BY sent_at"
        )
        #expect(messages == [#"\x740031"#, #"\x74"#, #"\x740033"#])
    }

    @Test func `a program with only locks warns of the hole in the caches`() async throws {
        try await self.server.installVersion2(schema: self.schema)
        let store = try PostgresLockStore(url: self.url())
        let warnings = Mutex<[String]>([])
        _ = try await store.acquire(Make.request("x"))
        store.onWarning { warning in warnings.withLock { $0.append(warning) } }
        #expect(warnings.withLock { $0.map { $0.contains("lets other roles run code") } } == [true])
    }

    #if Postgres
    @Test func `the log of a service has the warnings`() async throws {
        try await self.execute(self.installation + "DROP FUNCTION lock_blockers_v3, cache_trim_v3")
        try await self.grant()
        let log = InMemoryLogHandler()
        try await withHoldfast(url: self.url(as: self.user), logger: Logger(label: "") { _ in log }) { _ in
            for part in ["locks", "caches"] {
                try await eventually {
                    log.entries.contains { $0.level == .warning && "\($0.message)".contains("SQL of \(part)") }
                }
            }
        }
    }
    #endif

    @Test func `a part that a superuser adds belongs to the owner of the other one`() async throws {
        try await self.execute(PostgresCacheTier.installationSQL(schema: self.schema))
        try await self.server.execute(self.installation)
        let owners = try await self.execute(
            """
            SELECT proowner::regrole FROM pg_proc WHERE pronamespace = '\(self.schema)'::regnamespace
            UNION SELECT relowner::regrole FROM pg_class WHERE relnamespace = '\(self.schema)'::regnamespace
            """
        )
        #expect(owners == [PostgresServer.role])
        #expect(try await self.use(self.url()) == [])
    }

    @Test func `a comparison that fails is reported`() async throws {
        let pool = try PostgresPool(url: self.server.url(in: "absent"))
        let findings = await PostgresCacheTier(pool).diagnose()
        #expect(findings.map(\.value) == ["not checked", "not checked"])
        #expect(findings.first?.severity == .warning && findings.first?.advice?.contains("does not exist") == true)
    }

    @Test func `the functions of a later version stay`() async throws {
        let later = "CREATE OR REPLACE FUNCTION lock_revision() RETURNS integer LANGUAGE sql AS 'SELECT 1000';"
        try await self.execute(self.installation + later + self.installation)
        #expect(try await self.use(self.url()) == [])
        #expect(try await self.execute("SELECT lock_revision()") == ["1000"])
    }

    @Test func `other line ends and another indentation are no difference`() async throws {
        try await self.execute(self.installation.replacing("\n", with: "\r\n\t  "))
        #expect(try await self.findings() == [])
    }

    @Test func `functions are repaired under a publication, which gets no new table`() async throws {
        try await self.server.installVersion2(schema: self.schema)
        try await self.execute("CREATE PUBLICATION \(self.schema) FOR TABLE lock_resources")
        let refusal = await #expect(throws: LockError.self) { try await self.use(self.url()) }
        #expect(refusal?.message.contains("publication") == true)
        try await self.execute(self.installation + "DROP FUNCTION lock_blockers_v3")
        try await self.repair()
    }

    /// A program leaves only a higher revision alone. After a change of a function, raise that of its part, and note both here.
    @Test func `the revisions belong to these functions`() async throws {
        let digest = "left(md5(string_agg(replace(prosrc, '\(self.schema)', ''), '' ORDER BY proname)), 8)"
        let revisions = try await self.execute(
            self.installation + """
                SELECT concat_ws(' ', CASE WHEN is_cache THEN cache_revision() ELSE lock_revision() END, \(digest))
                FROM pg_proc, starts_with(proname, 'cache') AS named, LATERAL (SELECT named OR proname ~ 'watch') AS p (is_cache)
                WHERE pronamespace = '\(self.schema)'::regnamespace GROUP BY is_cache ORDER BY is_cache
                """
        )
        #expect(revisions == ["5 fa14d911", "8 acf5044b"])
    }
}
