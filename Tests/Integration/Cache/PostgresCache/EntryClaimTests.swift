// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@testable import HoldfastPostgresCache

@Suite("The row of an entry is the claim of its load", .timeLimit(.minutes(15)))
struct EntryClaimTests {
    private typealias Texts = SharedCache<String, String>
    private struct SourceFailure: Error {}

    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let keys = (0..<100).map { "key\($0)" }

    /// Runs a process without a bus, whose claims outlast the test.
    private func withCache(at url: String, _ body: (Texts) async throws -> Void) async throws {
        try await withCacheService(tier: PostgresCacheTier(PostgresPool(url: url))) { service in
            let cache: Texts = try service.sharedCache("c") {
                $0.loadLease = .seconds(3600)
                $0.options.hardTimeout = .seconds(600)
            }
            _ = try await cache.get("installs")
            try await body(cache)
        }
    }

    private static func rows(_ keys: [String], _ value: String) -> [String: String] {
        Dictionary(uniqueKeysWithValues: keys.map { ($0, value) })
    }

    @Test func `a batch of missing or removed keys takes two statements`() async throws {
        let server = try await PostgresServer(settings: ["fsync=off", "log_statement=all"])
        try await self.withCache(at: server.url()) { cache in
            for _ in 0..<2 {
                let before = server.log.ranges(of: "key99").count
                _ = try await cache.values(for: self.keys) { Self.rows($0, "v") }
                #expect(server.log.ranges(of: "key99").count - before == 2)
                try await cache.remove(self.keys)
            }
        }
    }

    @Test(arguments: PostgresRoute.allCases, ["stored", "failed", "cancelled", "removed"])
    func `a waiter learns of the end of a claim`(route: PostgresRoute, end: String) async throws {
        let server = try await SharedServers.postgres.value
        let url = try await route.url(schema: self.schema)
        @Sendable func untilRow(where condition: String) async throws {
            let query = "SELECT key FROM \(self.schema).cache_entries WHERE \(condition)"
            try await eventually { try await !server.execute(query).isEmpty }
        }
        try await self.withCache(at: url) { one in
            try await self.withCache(at: url) { other in
                let (gate, opener) = AsyncStream.makeStream(of: Void.self)
                let holder = Task {
                    try await one.values(for: self.keys) { keys in
                        for await _ in gate {}
                        if end == "failed" { throw SourceFailure() }
                        return Self.rows(keys, "one")
                    }
                }
                defer { holder.cancel() }
                try await untilRow(where: "claimant IS NOT NULL")
                async let values = other.values(for: self.keys) { Self.rows($0, "other") }
                try await untilRow(where: "is_awaited")
                switch end {
                case "cancelled": holder.cancel()
                case "removed": try await self.withCache(at: url) { try await $0.remove(self.keys) }
                default: opener.finish()
                }
                #expect(try await values == Self.rows(self.keys, end == "stored" ? "one" : "other"))
            }
        }
    }

    @Test func `large values come with the claim of a missing key`() async throws {
        try await self.withCache(at: PostgresRoute.direct.url()) { cache in
            let large = String(repeating: "x", count: 100_000)
            try await cache.set(large, for: "large")
            cache.memory.remove("large")
            let values = try await cache.values(for: ["large", "new"]) { Self.rows($0, "\($1.fencingToken != nil)") }
            #expect(values == ["large": large, "new": "true"])
        }
    }

    @Test func `the tables of 0.3 keep their entries, and serve claims after the migration`() async throws {
        let server = try await SharedServers.postgres.value
        try await server.installVersion2(schema: self.schema)
        let url = try await PostgresRoute.direct.url(schema: self.schema) + "&install=no"
        let table = "\(self.schema).cache_entries"
        try await server.execute("SELECT \(self.schema).cache_swap_v1(E'c.e.old\\t\\t900\\t0102')")
        try await server.execute(PostgresCacheTier.installationSQL(schema: self.schema), as: PostgresServer.role)
        try await self.withCache(at: url) { cache in
            #expect(try await server.execute("SELECT value FROM \(table) WHERE key = 'c.e.old'") == [#"\x0102"#])
            _ = try await cache.value(for: "new") { () async throws in
                #expect(try await server.execute("SELECT key FROM \(table) WHERE claimant IS NOT NULL") == ["c.e.new"])
                return "v"
            }
        }
    }
}
