// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("Calls about sessions share statements", .timeLimit(.minutes(15)))
struct ValueTableTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"

    private func makeTable() async throws -> any DurableTable {
        let pool = try await PostgresPool(url: PostgresRoute.direct.url(schema: self.schema) + "&timeout=60s")
        return try #require(await PostgresCacheTier(pool).durableTable(insisting: true))
    }

    /// Returns the first row of a key, whose payload is its version.
    private func row(_ key: String, version: UInt8) -> DurableRow {
        let entry = TierEntry(payload: [version], version: UInt64(version))
        return DurableRow(entry, for: key, timeToLive: .seconds(3600), replacing: 0)
    }

    /// Makes 200 calls at once, and returns their results in the order of their numbers.
    private func crowd<Reply: Sendable>(
        _ call: @escaping @Sendable (_ number: UInt8) async throws -> Reply
    ) async throws -> [Reply] {
        try await withThrowingTaskGroup(of: (number: UInt8, reply: Reply).self) { group in
            for number in UInt8(1)...200 { group.addTask { (number, try await call(number)) } }
            return try await group.reduce(into: []) { $0.append($1) }.sorted { $0.number < $1.number }.map(\.reply)
        }
    }

    @Test func `a crowd of first readers installs the table once, and shares statements`() async throws {
        var settings = PostgresSettings()
        settings.schema = self.schema
        settings.timeout = .seconds(60)
        let statements = Collector<String>()
        let server = try await SharedServers.postgres.value
        let tier = try PostgresCacheTier(
            PostgresPool(name: "shop", settings: settings) {
                OtherDriver(try await server.session()) { statements.append($0) }
            }
        )
        let versions = try await self.crowd { number in
            try await tier.durableTable(insisting: false)?.read(["\(number)"], in: "a")[0].version
        }
        #expect(Set(versions) == [0])
        let areInstallations = statements.values.map { $0.contains("CREATE TABLE") }
        #expect(areInstallations.count { $0 } == 1)
        #expect(areInstallations.count < versions.count)
    }

    @Test func `the users of caches may call the new functions, and doctor sees if they may not`() async throws {
        let server = try await SharedServers.postgres.value
        let schema = self.schema
        let earlier =
            try PostgresLockStore.installationSQL(schema: schema) + PostgresCacheTier.installationSQL(schema: schema)
        try await server.execute(
            """
            CREATE ROLE \(schema); CREATE SCHEMA \(schema) AUTHORIZATION \(schema); SET ROLE \(schema);
            ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
            \(earlier) \(PostgresScript.grant(earlier, to: PostgresServer.role, in: schema))
            \(PostgresCacheTier.persistenceSQL(schema: schema))
            """
        )
        #expect(try await self.makeTable().write(self.row("a", version: 9), in: "a"))
        let store = try await PostgresLockStore(url: PostgresRoute.direct.url(schema: schema))
        #expect(await store.diagnose().first { $0.name.hasPrefix("rights") }?.severity == .ok)
        try await server.execute("REVOKE EXECUTE ON FUNCTION \(schema).value_read_v1 FROM \(PostgresServer.role)")
        #expect(await store.diagnose().first { $0.name.hasPrefix("rights") }?.severity == .problem)
    }

    @Test func `a crowd of writers shares commits`() async throws {
        let table = try await self.makeTable()
        let written = try await self.crowd { try await table.write(self.row("\($0)", version: $0), in: "a") }
        #expect(!written.contains(false))
        let commits = try await SharedServers.postgres.value.execute("SELECT xmin FROM \(self.schema).value_records")
        #expect(commits.count == written.count)
        #expect(Set(commits).count < written.count)
    }

    @Test func `one writer of each key wins, and each caller gets its own reply`() async throws {
        let table = try await self.makeTable()
        let keys = ["z", "", "a b", "a,b\n", "$1'"]
        let wins = try await self.crowd { number in
            let key = keys[Int(number) % keys.count]
            let namespace = "n\(number % 2)"
            let isWritten = try await table.write(self.row(key, version: number), in: namespace)
            let found = try await table.read(["missing", key], in: namespace)
            #expect(found[0].version == 0)
            #expect(found[1].version % 10 == number % 10)
            #expect(isWritten == (found[1].payload == [number]))
            return isWritten
        }
        #expect(wins.count { $0 } == 2 * keys.count)
    }

    @Test func `cancelled callers complete their statements for all`() async throws {
        let table = try await self.makeTable()
        let versions = try await self.crowd { number in
            if !number.isMultiple(of: 4) { withUnsafeCurrentTask { $0?.cancel() } }
            _ = try await table.write(self.row("\(number)", version: number), in: "a")
            return try await table.read(["\(number)"], in: "a")[0].version
        }
        #expect(versions == Array(1...200))
    }

    @Test func `a statement that waits for a key holds no later or expired one`() async throws {
        _ = try await self.makeTable()
        let server = try await SharedServers.postgres.value
        let records = "\(self.schema).value_records"
        try await server.execute(
            "INSERT INTO \(records) SELECT 'n', key, 1, now(), now(), 'v' FROM unnest('{a,b,c,d}'::bytea[]) AS key"
        )
        let rival = try await server.session()
        defer { rival.close() }
        let writer = try await server.session()
        defer { writer.close() }
        _ = try await rival.send("ALTER FUNCTION \(self.schema).value_write_v1 RESET lock_timeout")
        _ = try await rival.send("BEGIN; DELETE FROM \(records) WHERE key = 'b'")

        let commands = ["63", "61", "62"].map { "6e \($0) 76 2 0 0 3600000" }.joined(separator: "\n")
        async let replies = writer.send("SELECT \(self.schema).value_write_all_v1('\(commands)')")
        let waiters = "SELECT pid FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))"
        try await eventually { try await !rival.send(waiters).isEmpty }
        let keys = "SELECT encode(key, 'escape') FROM \(records) ORDER BY key"
        #expect(try await server.execute(keys + " FOR UPDATE SKIP LOCKED") == ["c", "d"])

        _ = try await rival.send("COMMIT")
        #expect(try await replies == ["true", "true", "true"])
        #expect(try await server.execute(keys) == ["a", "b", "c"])
    }
}
