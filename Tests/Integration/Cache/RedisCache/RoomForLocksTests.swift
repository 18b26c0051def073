// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Testing

@Suite("A cache on the Redis of the locks", .timeLimit(.minutes(15)))
struct RoomForLocksTests {
    @Test(arguments: ["noeviction", "allkeys-lru"])
    func `leaves a tenth of a server that evicts nothing`(policy: String) async throws {
        let limit = 8 << 20
        let redis = try await RedisServer(arguments: ["--maxmemory", "\(limit)", "--maxmemory-policy", policy])
        let url = redis.url + "?timeout=60s&eviction=allow"
        try await withCacheService(tier: RedisCacheTier(RedisCacheConnection(url: url))) { service in
            let cache: SharedCache<Int, String> = try service.sharedCache("c")
            let value = String(repeating: "x", count: 20_000)
            for key in 0..<600 { #expect(try await cache.value(for: key) { value } == value) }
            guard policy == "noeviction" else { return try await cache.set(value, for: 600) }

            let line = try redis.execute("INFO", "memory").split(whereSeparator: \.isNewline).first {
                $0.hasPrefix("used_memory:")
            }
            let used = try #require(line.flatMap { Int($0.drop { !$0.isNumber }) })
            #expect((limit * 80 / 100...limit * 95 / 100).contains(used))
            #expect(try redis.execute("EXISTS", "hfc:c:599") == "0", "a refused value leaves no placeholder")
            await #expect(throws: CacheError.self) {
                try await cache.set(value + value + value + value + value, for: 0)
            }
            #expect(try await cache.get(0, consistency: .confirmed) == nil)
            try await withLockService(store: RedisLockStore(url: url)) { locks throws in
                #expect(try await locks.withLock("order") { _ in true })
            }
        }
    }
}
