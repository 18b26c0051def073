// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@testable import HoldfastCache
@testable import HoldfastKeyValue
@testable import HoldfastPostgresCache

@Suite("Shared caches on PostgreSQL", .timeLimit(.minutes(15)))
struct CacheTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"

    @Test(arguments: PostgresRoute.allCases)
    func `a statement that fails leaves no key and no value in the log of the server`(_ route: PostgresRoute)
        async throws
    {
        let server = try await SharedServers.postgres.value
        let pool = try PostgresPool(url: await route.url(schema: self.schema))
        let (tier, secret) = (PostgresCacheTier(pool), "card\(UInt64.random(in: 0 ... .max))")
        let write = TierWrite(key: secret, payload: Array(secret.utf8), timeToLive: .seconds(900))
        _ = try await tier.read([secret], in: "n")
        try await server.execute(
            """
            SET search_path = \(self.schema);
            CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''refused in \(self.schema)''; END';
            CREATE TRIGGER fail BEFORE INSERT ON cache_entries EXECUTE FUNCTION fail();
            CREATE TRIGGER fail BEFORE INSERT ON cache_messages EXECUTE FUNCTION fail()
            """
        )
        await #expect(throws: CacheError.self) { try await tier.write([write], in: "n") }
        await #expect(throws: CacheError.self) { try await PostgresCacheBus(pool).publish(write.payload) }
        let log = server.log
        #expect(log.ranges(of: "refused in \(self.schema)").count == 2)
        #expect(!log.contains(secret) && !log.contains(Hex.text(of: write.payload)))
    }

    #if Postgres
    @Test(arguments: PostgresRoute.allCases)
    func `one URL gives two services the same locks, jobs and cache`(_ route: PostgresRoute) async throws {
        let url = try await route.url()
        try await withHoldfast(url: url) { one in
            try await withHoldfast(url: url) { other in
                let caches = try [one, other].map { try $0.caches.sharedCache("c", of: Int.self, keyedBy: String.self) }
                try await eventually { one.caches.isListening && other.caches.isListening }
                try await caches[0].set(1, for: "k")
                #expect(try await caches[1].value(for: "k") { 2 } == 1)
                try await caches[0].remove("k")
                try await eventually { try await caches[1].get("k") == nil }
                var runs = 0
                for service in [one, other]
                where try await service.locks.once("job", keptFor: .seconds(600), { _ in true }) == true {
                    runs += 1
                }
                #expect(runs == 1)
            }
        }
    }

    @Test func `a miss takes its lock in the tier, and no durable one`() async throws {
        let server = try await SharedServers.postgres.value
        try await withHoldfast(url: await PostgresRoute.direct.url(schema: self.schema)) { service in
            try await service.locks.withLock("installs") { _ in }
            let cache = try service.caches.sharedCache("c", of: [String].self, keyedBy: String.self)
            try await eventually { (try? await cache.set([], for: "installs")) != nil }
            // On a busy machine, a load can time out in the tier, and then goes on without it.
            try await eventually("no load has claimed its key") {
                let key = "k\(UInt64.random(in: 0 ... .max))"
                let locks = try await cache.value(for: key) {
                    try await server.execute(
                        "SELECT name FROM \(self.schema).lock_resources WHERE name LIKE 'cache%' UNION ALL "
                            + "SELECT key FROM \(self.schema).cache_entries WHERE claimant IS NOT NULL AND key = 'c.e.\(key)'"
                    )
                }
                #expect(locks.allSatisfy { $0 == "c.e.\(key)" })
                return !locks.isEmpty
            }
            #expect(service.caches.locks?.hasLastingTokens == true)
        }
    }
    #else
    @Test func `the URL names the trait that it needs`() {
        let error = #expect(throws: LockError.self) { try HoldfastService(url: "postgres://db/shop") }
        #expect(error?.message.contains(#"traits: ["Postgres"]"#) == true)
    }
    #endif

    @Test func `the write of a load needs no read, and is still refused after a change`() async throws {
        let server = try await PostgresServer(settings: ["fsync=off", "log_statement=all"])
        let tiers = try (0..<2).map { _ in PostgresCacheTier(try PostgresPool(url: server.url())) }
        func statements(about key: String) -> Int { server.log.split(separator: "n.e.\(key)").count - 1 }
        func load(_ key: String, meanwhile change: () async throws -> Void = {}) async throws -> Bool {
            let seen = try await tiers[0].read([key], in: "n").entries[0].version
            try await change()
            let write = TierWrite(key: key, payload: [1], timeToLive: .seconds(600), condition: .version(seen))
            return if case .written = try await tiers[0].write([write.expendable], in: "n")[0] { true } else { false }
        }
        #expect(try await load("installs"))
        // First without a row, then over one.
        for round in 1...2 {
            #expect(try await load("counted"))
            #expect(statements(about: "counted") == 2 * round)
        }
        for key in ["counted", "new"] {
            #expect(try await !load(key) { _ = try await tiers[1].remove([key], in: "n", keepFor: .seconds(600)) })
        }
    }

    @Test func `a key beyond the limit of an index and the largest value are kept, and expired rows go`() async throws {
        let tier = PostgresCacheTier(try PostgresPool(url: await PostgresRoute.direct.url(schema: self.schema)))
        var generator = SeededGenerator(seed: 1)
        let start = String(
            (0..<500).compactMap { _ in
                Unicode.Scalar(UInt32.random(in: 0x400...0x44F, using: &generator)).map(Character.init)
            }
        )
        let writes = [1, CacheLimits.largestValue].map {
            TierWrite(key: "\(start)\($0)", payload: Array(repeating: 7, count: $0), timeToLive: .seconds(600))
        }
        _ = try await tier.write(writes, in: "n")
        #expect(
            try await tier.read(writes.map(\.key), in: "n").entries.map(\.payload?.count) == [
                1, CacheLimits.largestValue,
            ]
        )
        let server = try await SharedServers.postgres.value
        let entries = "\(self.schema).cache_entries"
        try await server.execute("UPDATE \(entries) SET expires = now() WHERE name LIKE 'n.e.%'")
        // One write in 32 sweeps.
        try await eventually {
            _ = try await tier.remove(["other"], in: "n", keepFor: .seconds(600))
            return try await server.execute("SELECT name FROM \(entries)").count == 2
        }
        #expect(try await server.execute("SELECT name FROM \(entries) ORDER BY 1") == ["n.e.other", "n.marks"])
    }

    @Test func `a write that arrives after its timeout has no effect, also if the key has no row again`() async throws {
        let server = try await SharedServers.postgres.value
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let other = PostgresCacheTier(try PostgresPool(url: await PostgresRoute.direct.url(schema: self.schema)))
        let url = server.url(through: [proxy.port], timeout: "1s") + "&schema=\(self.schema)"
        let slow = PostgresCacheTier(try PostgresPool(url: url))
        _ = try await other.read([], in: "n")
        proxy.intercept(requestWith: Array(String(repeating: "ab", count: 8).utf8))
        let write = TierWrite(key: "k", payload: Array(repeating: 0xAB, count: 8), timeToLive: .seconds(600))
        try await eventually { (try? await slow.write([write], in: "n")) == nil && proxy.hasIntercepted }
        _ = try await other.remove(["k"], in: "n", keepFor: .seconds(600))
        try await Task.sleep(for: .seconds(1.1))
        try await server.execute("DELETE FROM \(self.schema).cache_entries WHERE name = 'n.e.k'")
        try await proxy.deliverIntercepted()
        #expect(try await other.read(["k"], in: "n").entries == [.absent])
    }

    @Test func `a swap that misses its deadline is refused, and the next one has a new deadline`() async throws {
        let pool = try PostgresPool(url: await PostgresRoute.direct.url(schema: self.schema))
        let table = EntryTable(in: pool)
        // As after a jump of the server's clock.
        table.deadlines.note(serverTime: try await table.time() - .seconds(3600))
        let swap = KeyValueSwap(item: KeyValueItem(name: "n.e.k"), value: [1], timeToLive: .seconds(600))
        #expect(try await table.swap([swap, swap]) == [false, false])
        #expect(try await table.swap([swap]) == [true])
    }

    @Test(arguments: ["UPDATE @.cache_topics SET sweeps = sweeps + 2", "TRUNCATE @.cache_topics, @.cache_messages"])
    func `a bus that may have missed messages says so`(loss: String) async throws {
        let bus = PostgresCacheBus(try PostgresPool(url: await PostgresRoute.pooled.url(schema: self.schema)))
        let log = BusLog(bus)
        let running = Task { try await bus.run() }
        defer { running.cancel() }
        try await eventually { log.events == [.listening] }
        try await SharedServers.postgres.value.execute(loss.replacing("@", with: self.schema))
        try await eventually { log.events == [.listening, .interrupted, .listening] }
    }
}
