// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("The round trips of a load on Redis", .timeLimit(.minutes(15)))
struct RoundTripTests {
    enum Locks: CaseIterable {
        case sameServer, inTier, otherDatabase, guardingLoads
    }

    private func withCache(
        at port: UInt16,
        locks kind: Locks,
        _ body: @escaping @Sendable (SharedCache<String, String>) async throws -> Void
    ) async throws {
        func url(_ database: Int) -> String { "redis://127.0.0.1:\(port)/\(database)?timeout=60s" }
        let tier = try RedisCacheTier(RedisCacheConnection(url: url(0)))
        try await withLockService(store: RedisLockStore(url: url(kind == .otherDatabase ? 1 : 0))) { locks in
            try await withCacheService(configuration: .quiet, tier: tier, locks: kind == .inTier ? nil : locks) {
                service in
                let cache = try service.sharedCache("c", of: String.self, keyedBy: String.self) {
                    $0.options.hardTimeout = .seconds(600)
                    $0.loadLease = .seconds(600)
                    $0.guardsLoadsWithLocks = kind == .guardingLoads
                }
                _ = try await cache.value(for: SharedServers.uniqueName()) { "loads the scripts" }
                try await body(cache)
            }
        }
    }

    @Test(arguments: Locks.allCases)
    func `the second read of a missing, invalidated or removed key goes with the lock`(_ locks: Locks) async throws {
        let server = try await RedisServer()
        try await self.withCache(at: server.port, locks: locks) { cache in
            try await cache.set("old", for: "invalidated")
            try await cache.invalidateAll()
            try await cache.remove("removed")
            for key in ["missing", "invalidated", "removed"] {
                let before = cache.statistics().tierReadTimes.count
                #expect(try await cache.value(for: key) { "new" } == "new")
                #expect(cache.statistics().tierReadTimes.count - before == (locks == .guardingLoads ? 2 : 1))
                #expect(try await cache.get(key, consistency: .confirmed) == "new")
            }
        }
        withExtendedLifetime(server) {}
    }

    @Test(arguments: [Locks.sameServer, .inTier, .otherDatabase])
    func `a miss is two scripts, and leaves only its entry`(_ locks: Locks) async throws {
        let server = try await RedisServer()
        try await self.withCache(at: server.port, locks: locks) { cache in
            try server.execute("CONFIG", "RESETSTAT")
            _ = try await cache.value(for: "missing") { "new" }
            #expect(try server.calls(of: "evalsha") == 2)
            #expect(try server.execute("KEYS", "*missing*") == "hfc:c:missing")
        }
    }

    @Test func `a value that is too large for the script of a read is found`() async throws {
        let server = try await RedisServer()
        let large = String(repeating: "x", count: 300_000)
        try await self.withCache(at: server.port, locks: .sameServer) { try await $0.set(large, for: "large") }
        try await self.withCache(at: server.port, locks: .sameServer) { cache in
            let values = try await cache.values(for: ["large", "missing"]) { _ in ["missing": "new"] }
            #expect(values == ["large": large, "missing": "new"])
        }
        withExtendedLifetime(server) {}
    }

    @Test(arguments: Locks.allCases, ["+pexpire", "-pexpire"])
    func `an invalidated entry does not expire during its load`(_ locks: Locks, right: String) async throws {
        let server = try await RedisServer()
        try await self.withCache(at: server.port, locks: locks) { [port = server.port] cache in
            let options = cache.options.with {
                $0.timeToLive = .seconds(300)
                $0.tags = ["row"]
                $0.consistency = .confirmed
            }
            let report: @Sendable () throws -> String = {
                let secondsLeft = Int(try RedisServer.execute(["TTL", "hfc:c:k"], port: port)) ?? 0
                return secondsLeft > 300 ? "extended" : "not extended"
            }
            // The second read finds the entry, which needs no more time.
            for _ in 0..<2 { #expect(try await cache.value(for: "k", options: options) { "old" } == "old") }
            #expect(try report() == "not extended")

            try await cache.invalidate(tag: "row")
            _ = try RedisServer.execute(["ACL", "SETUSER", "default", right], port: port)
            #expect(try await cache.value(for: "k", options: options) { try report() } == "extended")
            #expect(try report() == "not extended")
            #expect(try await cache.get("k", consistency: .confirmed) == "extended")
        }
        withExtendedLifetime(server) {}
    }

    @Test(arguments: Locks.allCases)
    func `two processes that miss the same keys at the same time load each once`(_ locks: Locks) async throws {
        let server = try await RedisServer()
        try await self.withCache(at: server.port, locks: locks) { one in
            try await self.withCache(at: server.port, locks: locks) { other in
                for key in (0..<100).map(String.init) {
                    async let first = one.value(for: key) { "one" }
                    // Any step of this load may meet any step of the other one.
                    for _ in 0..<(Int(key) ?? 0) % 4 { _ = try await other.get("missing") }
                    let (second, expected) = (try await other.value(for: key) { "other" }, try await first)
                    #expect(second == expected)
                }
                #expect(one.statistics().loads + other.statistics().loads == 102)
            }
        }
    }

    @Test(arguments: Locks.allCases)
    func `a lost script is sent once for a connection`(_ locks: Locks) async throws {
        let server = try await RedisServer()
        try await self.withCache(at: server.port, locks: locks) { cache in
            try server.execute("SCRIPT", "FLUSH")
            try server.execute("CONFIG", "RESETSTAT")
            _ = try await cache.values(for: (0..<300).map(String.init)) { _ in [:] }
            #expect(try server.calls(of: "eval") <= 8)
        }
    }

    @Test func `a key is reserved although the request for its lock was not sent`() async throws {
        let server = try await RedisServer()
        let stopped = try await withLockService(store: MemoryStore()) { $0 }
        let tier = try CacheEntry.tier("redis://127.0.0.1:\(server.port)?timeout=60s")
        try await withCacheService(configuration: .quiet, tier: tier, locks: stopped) { service in
            let cache = try service.sharedCache("c", of: String.self, keyedBy: String.self) {
                $0.guardsLoadsWithLocks = true
            }
            _ = try await cache.value(for: "k") {
                // Another process removes the key, and the server evicts the tombstone.
                _ = try RedisServer.execute(["DEL", "hfc:c:k"], port: server.port)
                return "old"
            }
            #expect(cache.statistics().unlockedFills == 1)
            #expect(try await tier.get("k", in: "c").payload == nil)
        }
    }
}
