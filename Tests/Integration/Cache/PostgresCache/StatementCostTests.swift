// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("What caches cost the database", .timeLimit(.minutes(15)))
struct StatementCostTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"

    @Test func `a read of a session reads no other one, although the statistics know only expired ones`() async throws {
        let session = try await SharedServers.postgres.value.session()
        defer { session.close() }
        let table = "\(self.schema).value_records"
        func insert(expiringIn time: String) -> String {
            "INSERT INTO \(table) SELECT 'a', int4send(n), 1, now(), now() + '\(time)', 'v' FROM generate_series(1, 500) AS n"
        }
        for statement in [
            try PostgresCacheTier.installationSQL(schema: self.schema),
            try PostgresCacheTier.persistenceSQL(schema: self.schema),
            insert(expiringIn: "-1 s"), "ANALYZE \(table)", "DELETE FROM \(table)", "VACUUM \(table)", "BEGIN",
            insert(expiringIn: "1 day"),
        ] {
            _ = try await session.send(statement)
        }
        #expect(try await session.send("SELECT \(self.schema).value_read_v1('61', '00000007')") == ["1 0 76"])
        let scanned = "SELECT pg_stat_get_xact_tuples_returned('\(table)_expires_idx'::regclass)"
        #expect(try await session.send(scanned) == ["0"])
    }

    @Test func `the removals of ten caches that wait for the bus take one statement`() async throws {
        let server = try await SharedServers.postgres.value
        let pool = try await PostgresPool(url: PostgresRoute.direct.url(schema: self.schema) + "&timeout=60s")
        let tier = MemoryCacheTier()
        try await withCacheService(configuration: .quiet, tier: tier, bus: PostgresCacheBus(pool)) { service in
            let caches: [SharedCache<String, String>] = try (0..<10).map { try service.sharedCache("c\($0)") }
            try await eventually { service.isListening }
            let blocker = try await server.session()
            defer { blocker.close() }
            _ = try await blocker.send("BEGIN; LOCK \(self.schema).cache_messages")
            for cache in caches { try await cache.remove("removed") }
            _ = try await blocker.send("COMMIT")
            let query = "SELECT xid FROM \(self.schema).cache_messages WHERE position('removed' IN payload) > 0"
            try await eventually { try await server.execute(query).count == caches.count }
            #expect(try await Set(server.execute(query)).count <= 2, "the first has not waited")
        }
    }
}
