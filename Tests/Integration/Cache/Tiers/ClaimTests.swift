// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import CommandTestSupport
import Holdfast
import HoldfastCore
import HoldfastFileCache
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing
import TierTestSupport

@testable import HoldfastCache

@Suite("The claims of loads on each tier", .timeLimit(.minutes(15)))
struct ClaimTests {
    enum Server: String, CaseIterable { case memory, file, redis, evictingRedis, postgres, memcached, nats, hazelcast }
    enum Locks { case absent, sameServer, otherServer }

    /// A service, where its claims are, and how often a miss reads its entry.
    struct Row: Sendable {
        let server: Server
        var locks = Locks.absent
        var isWrapped = false
        let location: String?
        let reads: Int
    }

    private static let table = [
        Row(server: .memory, location: nil, reads: 1),
        Row(server: .memory, locks: .otherServer, location: "lock", reads: 2),
        Row(server: .file, location: "record", reads: 1),
        Row(server: .file, locks: .otherServer, location: "lock", reads: 2),
        Row(server: .redis, location: "entry", reads: 1),
        Row(server: .redis, locks: .sameServer, location: "entry", reads: 1),
        Row(server: .redis, locks: .otherServer, location: "lock", reads: 2),
        Row(server: .redis, locks: .sameServer, isWrapped: true, location: "lock", reads: 2),
        Row(server: .evictingRedis, location: "entry", reads: 1),
        Row(server: .evictingRedis, isWrapped: true, location: "record", reads: 1),
        Row(server: .evictingRedis, locks: .sameServer, location: "entry", reads: 1),
        Row(server: .postgres, location: "entry", reads: 1),
        Row(server: .postgres, locks: .sameServer, location: "entry", reads: 1),
        Row(server: .postgres, locks: .otherServer, location: "lock", reads: 2),
        Row(server: .postgres, isWrapped: true, location: "record", reads: 1),
        Row(server: .postgres, locks: .sameServer, isWrapped: true, location: "record", reads: 1),
        Row(server: .memcached, location: "record", reads: 1),
        Row(server: .memcached, isWrapped: true, location: "record", reads: 1),
        Row(server: .memcached, locks: .otherServer, location: "lock", reads: 2),
        Row(server: .nats, location: "record", reads: 1),
        Row(server: .hazelcast, location: "record", reads: 1),
    ]

    private let name = SharedServers.uniqueName()

    /// Runs work with a tier, and a lock store on its server if that has one.
    func with(_ server: Server, work: (any CacheTier, (any LockStore)?) async throws -> Void) async throws {
        switch server {
        case .memory: try await work(MemoryCacheTier(), nil)
        case .file:
            let directory = try TestDirectory()
            try await work(FileCacheTier(FileCacheConfiguration(directory: directory.fresh("cache"))), nil)
            withExtendedLifetime(directory) {}
        case .redis, .evictingRedis:
            let redis = try await RedisServer(arguments: server == .redis ? [] : ["--maxmemory-policy", "allkeys-lru"])
            let url = redis.url + "?timeout=60s&eviction=allow"
            try await work(RedisCacheTier(RedisCacheConnection(url: url)), RedisLockStore(url: url))
            withExtendedLifetime(redis) {}
        case .postgres:
            let pool = try PostgresPool(url: await PostgresRoute.direct.url())
            try await work(PostgresCacheTier(pool), PostgresLockStore(pool))
        case .memcached, .nats, .hazelcast:
            let kind = try #require(TierKind(rawValue: server.rawValue))
            try await work(kind.tier(await kind.shared.url()), nil)
        }
    }

    @Test(arguments: table)
    func `a load has one claim, which explain finds`(row: Row) async throws {
        try await self.with(row.server) { tier, store in
            try await withLockService(store: (row.locks == .sameServer ? store : nil) ?? MemoryStore()) { locks in
                // A load waits only a second for the locks of a tier without a timeout, unless time stands still.
                let service = try CacheService(
                    tier: row.isWrapped ? ForwardingTier(inner: tier) : tier,
                    locks: row.locks == .absent ? nil : locks,
                    clock: ManualClock()
                )
                try await withCacheService(service) { try await self.check(row, in: $0) }
            }
        }
    }

    private func check(_ row: Row, in service: CacheService) async throws {
        let cache = try service.sharedCache(self.name, of: Int.self, keyedBy: String.self) {
            $0.loadLease = .seconds(900)
        }
        _ = try await cache.value(for: "first") { 0 }
        let before = cache.statistics().tierReadTimes.count
        _ = try await cache.value(for: "k") { context in
            let tokens = await cache.explain("k").lock?.holders.map(\.fencingToken)
            #expect(tokens == row.location.map { _ in [context.fencingToken] })
            return 1
        }
        let location: String? =
            switch service.claims?.location {
            case .lockService?: "lock"
            case .entries?: "entry"
            case .entriesAndLocks?: "entry and lock"
            case .records?: "record"
            case nil: nil
            }
        #expect(location == row.location)
        #expect(Int(cache.statistics().tierReadTimes.count - before) == row.reads)
        try await eventually { await cache.explain("k").lock?.holders.isEmpty ?? true }
    }

    @Test(arguments: [Server.memory, .evictingRedis, .postgres, .memcached, .nats, .hazelcast])
    func `a claim excludes others until it ends or expires, and leaves its outcome`(server: Server) async throws {
        try await self.with(server) { tier, _ in
            _ = try await tier.read([], in: self.name)
            let locator = ClaimLocator(tier: tier)
            let store: any ClaimStore = try tier.traits.claims?.visibleClaims ?? #require(locator.records)
            func claimant(_ number: UInt64, lease: Duration = .seconds(900)) -> Claimant {
                Claimant(
                    id: RequestID(high: number << 32, low: 1),
                    owner: locator.owner,
                    namespace: self.name,
                    lease: lease,
                    hardTimeout: .seconds(30)
                )
            }
            func token(of claimant: Claimant) async throws -> FencingToken? {
                let reply = try await store.claim([ClaimRequest(key: "k", seen: 0, readAt: 0)], for: claimant)[0]
                return if case .granted(let token, _) = reply { token } else { nil }
            }
            let dead = claimant(1, lease: .milliseconds(100))
            let first = try #require(try await token(of: dead))
            try await eventually { try await token(of: claimant(2)) != nil }
            let second = try #require(try await token(of: claimant(2)))
            #expect(second > first)
            try await store.renew(["k"], for: claimant(2))
            try await store.renew(["k"], for: dead)
            try await store.end(["k"], for: dead, with: .unshareable)
            #expect(try await token(of: claimant(3)) == nil)
            #expect(try await store.holders(of: ["k"], in: self.name, isWaiting: true)[0]?.fencingToken == second)
            #expect(try await store.outcomes(of: ["k"], in: self.name, within: .seconds(900)) == [nil])
            // An outcome lasts for seconds, which a busy machine can need for one step.
            try await eventually {
                try await store.end(["k"], for: claimant(2), with: .failed)
                #expect(try #require(try await token(of: claimant(2))) > second)
                return try await store.outcomes(of: ["k"], in: self.name, within: .seconds(900)) == [.failed]
            }
        }
    }
}
