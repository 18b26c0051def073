// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastPostgresKit
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("Changes of PostgreSQL that fire no usual trigger", .timeLimit(.minutes(15)))
struct UnannouncedChangeTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"

    private func makeService() async throws -> HoldfastService {
        try HoldfastService(url: await PostgresRoute.direct.url(schema: self.schema))
    }

    @Test(arguments: [
        "ALTER TABLE price ALTER cents TYPE integer USING cents + 1",
        "ALTER TABLE price DROP cents, ADD cents integer DEFAULT 2",
        "SET session_replication_role = replica; UPDATE price SET cents = 2",
    ])
    func `a followed table ends its entries, and only those`(statement: String) async throws {
        let server = try await SharedServers.postgres.value
        let tables = ["price", "other"]
        try await server.execute("CREATE SCHEMA \(self.schema)", as: PostgresServer.role)
        for table in tables {
            let name = "\(self.schema).\(table)"
            let creation =
                "CREATE TABLE \(name) (id integer PRIMARY KEY, cents integer); INSERT INTO \(name) VALUES (1, 1)"
            try await server.execute(creation, as: PostgresServer.role)
        }
        let holdfast = try await self.makeService()
        let cache = try holdfast.caches.cache("prices", of: Int.self, keyedBy: String.self) { configuration in
            configuration.options.timeToLive = nil
            configuration.tags = { TableTags().row(1, of: $0) }
        }
        try holdfast.follow(tables.map { "\(self.schema).\($0)" }, invalidating: [cache])
        try await withHoldfast(holdfast) { _ in
            // Two changes show that the feed has begun.
            for _ in 0..<2 {
                _ = try await cache.value(for: "other") { 1 }
                try await server.execute("UPDATE \(self.schema).other SET cents = cents + 1")
                try await eventually { cache.cached("other") == nil }
            }
            // On a busy machine, one of those can still be on its way.
            try await eventually {
                for table in tables { _ = try await cache.value(for: table) { 1 } }
                try await server.execute("SET search_path = \(self.schema); \(statement)")
                try await eventually { cache.cached("price") == nil }
                return cache.cached("other") == 1
            }
        }
    }

    @Test(arguments: [false, true])
    func `restored entries end, and those of a rewritten table stay`(isRestored: Bool) async throws {
        func read(_ value: String) async throws -> String {
            try await withHoldfast(self.makeService()) { holdfast in
                try await holdfast.caches.sharedCache("c", of: String.self, keyedBy: Int.self).value(for: 1) { value }
            }
        }
        _ = try await read("old")
        let entries = "\(self.schema).cache_entries"
        // As pg_restore does, this inserts the same rows in another transaction.
        let restore =
            "CREATE TEMPORARY TABLE dump AS TABLE \(entries); TRUNCATE \(entries); INSERT INTO \(entries) TABLE dump"
        try await SharedServers.postgres.value.execute(isRestored ? restore : "VACUUM (FULL, FREEZE) \(entries)")
        let expected = isRestored ? "new" : "old"
        #expect(try await [read("new"), read("third")] == [expected, expected])
    }
}
