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
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing
import TierTestSupport

@testable import HoldfastCache
@testable import HoldfastTiers

@Suite("The claims of loads on each tier", .timeLimit(.minutes(15)))
struct ClaimTests {
    enum Server: String, CaseIterable {
        case memory, file, redis, evictingRedis, cluster, shards, postgres, memcached, nats, hazelcast
    }
    enum Locks { case absent, sameServer, otherServer }
    enum Location { case entry, record, lock }

    /// A service, and where its claims are.
    struct Row: Sendable {
        let server: Server
        var locks = Locks.absent
        var isWrapped = false
        var asksForLocks = false
        let location: Location?
    }

    private static let table = [
        Row(server: .memory, location: nil),
        Row(server: .memory, locks: .otherServer, location: .lock),
        Row(server: .file, location: .record),
        Row(server: .file, locks: .otherServer, location: .record),
        Row(server: .redis, location: .entry),
        Row(server: .redis, locks: .sameServer, location: .entry),
        Row(server: .redis, locks: .otherServer, location: .entry),
        Row(server: .redis, locks: .sameServer, asksForLocks: true, location: .lock),
        Row(server: .redis, locks: .sameServer, isWrapped: true, location: .record),
        Row(server: .evictingRedis, location: .entry),
        Row(server: .evictingRedis, isWrapped: true, location: .record),
        Row(server: .evictingRedis, locks: .sameServer, location: .entry),
        Row(server: .cluster, locks: .otherServer, location: .entry),
        Row(server: .shards, locks: .otherServer, location: .entry),
        Row(server: .shards, locks: .otherServer, asksForLocks: true, location: .lock),
        Row(server: .postgres, location: .entry),
        Row(server: .postgres, locks: .sameServer, location: .entry),
        Row(server: .postgres, locks: .otherServer, location: .entry),
        Row(server: .postgres, locks: .sameServer, asksForLocks: true, location: .lock),
        Row(server: .postgres, isWrapped: true, location: .record),
        Row(server: .postgres, locks: .sameServer, isWrapped: true, location: .record),
        Row(server: .memcached, location: .record),
        Row(server: .memcached, isWrapped: true, location: .record),
        Row(server: .memcached, locks: .otherServer, location: .record),
        Row(server: .nats, location: .record),
        Row(server: .hazelcast, location: .record),
    ]

    private static let cluster = SharedResource { try await RedisClusterServers(nodeTimeout: .seconds(60)) }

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
        case .cluster:
            try await work(RedisCacheTier(RedisCacheConnection(url: Self.cluster.value.url + "?timeout=60s")), nil)
        case .shards:
            let servers = [try await RedisServer(), try await RedisServer()]
            let shards = try servers.map { try ShardedTier.Shard(RedisCacheConnection(url: $0.url + "?timeout=60s")) }
            try await work(ShardedTier(shards), nil)
            withExtendedLifetime(servers) {}
        case .postgres:
            let pool = try PostgresPool(url: await PostgresRoute.direct.url())
            try await work(PostgresCacheTier(pool), PostgresLockStore(pool))
        case .memcached, .nats, .hazelcast:
            let kind = try #require(TierKind(rawValue: server.rawValue))
            try await work(kind.tier(await kind.shared.url()), nil)
        }
    }

    @Test(arguments: table)
    func `a load has one claim, which explain and operators find`(row: Row) async throws {
        try await self.with(row.server) { tier, store in
            try await withLockService(store: (row.locks == .sameServer ? store : nil) ?? MemoryStore()) { locks in
                // A load waits only a second for the locks of a tier without a timeout, unless time stands still.
                let service = try CacheService(
                    tier: row.isWrapped ? ForwardingTier(inner: tier) : tier,
                    locks: row.locks == .absent ? nil : locks,
                    clock: ManualClock()
                )
                try await withCacheService(service) { try await self.check(row, in: $0, tier: tier) }
            }
        }
    }

    private func check(_ row: Row, in service: CacheService, tier: any CacheTier) async throws {
        let cache = try service.sharedCache(self.name, of: Int.self, keyedBy: String.self) {
            $0.loadLease = .seconds(900)
            $0.guardsLoadsWithLocks = row.asksForLocks
        }
        // Each shard shows with its first load that it can keep claims.
        for key in 0..<20 { _ = try await cache.value(for: "first \(key)") { 0 } }
        let before = cache.statistics().tierReadTimes.count
        let key = "k:{a}/b"
        let resource = Resource(loadOf: key, in: self.name)
        _ = try await cache.value(for: key) { context in
            let tokens = await cache.explain(key).lock?.holders.map(\.fencingToken)
            #expect(tokens == row.location.map { _ in [context.fencingToken] })
            let locator = ClaimLocator(tier: tier)
            let isInTier = row.location == .entry || row.location == .record
            #expect(try await (locator.claim(inPlaceOf: resource) != nil) == isInTier)
            if row.server != .memcached {
                #expect(try await locator.allClaims().contains { $0.resource == resource } == isInTier)
            }
            let record = try await locator.records?.holders(of: [key], in: self.name, isWaiting: false)[0]
            #expect((record != nil) == (row.location == .record))
            #expect(try await (service.locks?.status(of: resource).isFree == false) == (row.location == .lock))
            return 1
        }
        #expect(cache.statistics().tierReadTimes.count - before == (row.location == .lock ? 2 : 1))
        try await eventually { await cache.explain(key).lock?.holders.isEmpty ?? true }
    }

    @Test(arguments: [Server.memory, .evictingRedis, .cluster, .shards, .postgres, .memcached, .nats, .hazelcast])
    func `a claim excludes others until it ends or expires, and leaves its outcome`(server: Server) async throws {
        try await self.with(server) { tier, _ in
            _ = try await tier.read([], in: self.name)
            let locator = ClaimLocator(tier: tier)
            let store: any TierClaimStore = tier.traits.claims?.visibleClaims ?? locator.store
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
