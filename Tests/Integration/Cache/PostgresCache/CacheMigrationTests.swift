// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastKeyValue
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@testable import HoldfastPostgresCache

@Suite("Caches in PostgreSQL migrate from version 1", .timeLimit(.minutes(15)))
struct PostgresCacheMigrationTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let user = "user\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer

    init() async throws {
        self.server = try await SharedServers.postgres.value
        try await self.server.installVersion1(schema: self.schema)
        try await self.server.addRole(self.user)
        try await self.execute(
            """
            CREATE TABLE t (id integer PRIMARY KEY); SELECT watch_table('t');
            GRANT USAGE ON SCHEMA \(self.schema) TO \(self.user);
            GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA \(self.schema) TO \(self.user);
            """
        )
    }

    @discardableResult
    private func execute(_ statements: String, as role: String = PostgresServer.role) async throws -> [String] {
        try await self.server.execute("SET search_path = \(self.schema); \(statements)", as: role)
    }

    private func migrate(as role: String = PostgresServer.role) async throws {
        try await self.execute(PostgresCacheTier.installationSQL(schema: self.schema), as: role)
    }

    private func pool() throws -> PostgresPool {
        try PostgresPool(url: self.server.url(as: self.user) + "&schema=\(self.schema)")
    }

    /// Reads as a feed does, and returns whether nothing is missing, and the messages.
    private func receive(after cursor: inout String, version: Int = 2) async throws -> [String] {
        let rows = try await self.execute("SELECT cache_receive_v\(version)('changes', '\(cursor)')", as: self.user)
        cursor = rows[0]
        return Array(rows.dropFirst())
    }

    @Test(arguments: [PostgresServer.role, "postgres"])
    func `a feed misses nothing, and an open import does not delay the migration`(role: String) async throws {
        let open = try await self.server.session()
        defer { open.close() }
        // Without a reader, the second trigger of version 1 deletes the message of the first.
        _ = try await open.send(
            "BEGIN; SET search_path = \(self.schema); INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)"
        )
        var cursor = ""
        _ = try await self.receive(after: &cursor, version: 1)
        try await self.migrate(as: role)
        #expect(try await self.receive(after: &cursor) == ["false"])
        try await self.execute("INSERT INTO t VALUES (3)")
        // The import keeps the table from getting its collectors, so the change has no keys.
        #expect(try await self.receive(after: &cursor) == ["true", "74"])
        _ = try await open.send("INSERT INTO t VALUES (4); COMMIT")
        #expect(try await self.receive(after: &cursor) == ["false"])
        try await self.migrate(as: role)
        try await self.execute("INSERT INTO t VALUES (5)")
        #expect(try await self.receive(after: &cursor) == ["true", "740035"])
    }

    @Test func `tags that were invalidated without the archive keep their generations`() async throws {
        try await self.migrate()
        let new = KeyValueTier(EntryTable(in: try self.pool()), clock: ServerClock())
        let old = KeyValueTier(WithoutArchive(table: EntryTable(in: try self.pool())), clock: ServerClock())
        var generations: [UInt64] = []
        for number in 0..<160 {
            let tier = number / 40 % 2 == 0 ? old : new
            generations.append(try await tier.invalidate(.tag("\(number)"), in: "n", keepFor: .seconds(900)))
        }
        let tags = (0...160).map { "\($0)" }
        #expect(try await new.marks(of: tags, in: "n") == generations + [0])
        #expect(try await zip(old.marks(of: tags, in: "n"), generations).allSatisfy { $0 >= $1 })
        try await self.execute("TRUNCATE cache_tags")
        for number in 200..<220 { _ = try await new.invalidate(.tag("\(number)"), in: "n", keepFor: .seconds(900)) }
        #expect(try await zip(new.marks(of: tags, in: "n"), generations).allSatisfy { $0 >= $1 })
    }

    @Test func `a role that may not migrate is refused, and goes on without a restart`() async throws {
        let pool = try self.pool()
        let tier = PostgresCacheTier(pool)
        let write = TierWrite(key: "k", payload: [1], timeToLive: .seconds(900))
        let refusal = try await #require(throws: CacheError.self) { try await tier.write([write], in: "n") }
        #expect(refusal.code == .tierRefused && refusal.message.contains("holdfast sql"))
        try await self.migrate()
        _ = try await tier.write([write], in: "n")
        var changes = try await PostgresChangeFeed(pool, watching: ["\(self.schema).t"]).changes().makeAsyncIterator()
        try await self.execute("INSERT INTO t VALUES (1)")
        #expect(try await changes.next() == TableChanges(table: "t", rows: ["1"]))
        try await PostgresCacheBus(pool).publish([1])
        _ = try await tier.sweeper.step(planning: true)
        #expect(try await tier.read(["k"], in: "n").entries[0].payload == [1])
    }
}

/// The table as programs of version 2 use it.
private struct WithoutArchive: KeyValueStore {
    let table: HoldfastPostgresCache.EntryTable

    var timeResolution: Duration { self.table.timeResolution }

    func time() async throws -> Duration { try await self.table.time() }
    func get(_ names: [String]) async throws -> [KeyValueItem] { try await self.table.get(names) }
    func swap(_ swaps: [KeyValueSwap]) async throws -> [Bool] { try await self.table.swap(swaps) }
    func scan(prefix: String, after cursor: String?) async throws -> (items: [KeyValueItem], next: String?) {
        try await self.table.scan(prefix: prefix, after: cursor)
    }
}
