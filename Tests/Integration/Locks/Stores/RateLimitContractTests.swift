// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastContracts
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("Rate limits keep the contract", .timeLimit(.minutes(15)))
struct RateLimitContractTests {
    @Test("Memory", arguments: StoreContract.rateLimitCases)
    func memory(_ promise: StoreContract.Case) async throws {
        let clock = ManualClock()
        let store = MemoryStore(clock: clock)
        try await promise.check(StoreContract.Subject(namePrefix: "rate/", pass: clock.pass) { store })
    }

    @Test("SQLite", arguments: StoreContract.rateLimitCases)
    func sqlite(_ promise: StoreContract.Case) async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-rate-")
        defer { TemporaryDirectory.remove(directory) }
        try await promise.check(
            StoreContract.Subject(namePrefix: "rate/", shortLease: .seconds(2)) {
                SQLiteLockStore(path: "\(directory)/locks.db")
            }
        )
    }

    @Test("Redis", arguments: StoreContract.rateLimitCases)
    func redis(_ promise: StoreContract.Case) async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        let prefix = SharedServers.uniqueName("rate") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: .seconds(2)) { try RedisLockStore(url: url) }
        )
    }

    @Test("PostgreSQL", arguments: StoreContract.rateLimitCases)
    func postgres(_ promise: StoreContract.Case) async throws {
        let url = try await PostgresRoute.direct.url()
        try await promise.check(
            StoreContract.Subject(namePrefix: "rate/", shortLease: .seconds(2)) { try PostgresLockStore(url: url) }
        )
    }

    @Test("A store that forwards its calls", arguments: StoreContract.rateLimitCases)
    func forwarded(_ promise: StoreContract.Case) async throws {
        let clock = ManualClock()
        let store = MemoryStore(clock: clock)
        try await promise.check(
            StoreContract.Subject(namePrefix: "rate/", pass: clock.pass) {
                FaultyStore(store, plan: .none, seed: 1, clock: clock, deadline: .seconds(3600))
            }
        )
    }

    @Test("The key on Redis has the prefix of the store, and expires when all permits are free")
    func redisKey() async throws {
        let server = try await SharedServers.redis.value
        let prefix = SharedServers.uniqueName("rate") + "/"
        let store = try RedisLockStore(url: server.url + "?timeout=60s&prefix=\(prefix)")
        let limit = try RateLimit(1, per: .seconds(1000), burst: 3)
        #expect(try await store.takePermits(2, of: "sms", within: limit).isAllowed)
        #expect(try server.execute("KEYS", "*\(prefix)*") == "hf:{\(prefix)sms}:r")
        let life = try #require(Int(try server.execute("PTTL", "hf:{\(prefix)sms}:r")))
        #expect((1_000_000...2_000_000).contains(life))
        // Damaged values count as missing.
        try server.execute("SET", "hf:{\(prefix)sms}:r", "damaged")
        #expect(try await store.takePermits(1, of: "sms", within: limit).remaining == 3)
    }

    @Test("A majority of Redis servers keeps no rate limits")
    func majority() {
        let types: [any LockStore.Type] = [RedisLockStore.self, RedisQuorumLockStore.self]
        #expect(types.map { $0 is any RateLimitingStore.Type } == [true, false])
    }
}
