// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Many write-throughs at once", .fault, .serialized, .timeLimit(.minutes(5)))
struct WriteBurstTests {
    private struct Writer: CacheWriter {
        func write(_ changes: [CacheChange<Int, Int>]) {}
    }

    @Test(arguments: [1000, 5000])
    func `a burst waits, and is no outage`(count: Int) async throws {
        let server = try await RedisServer()
        let redis = try RedisCacheConnection(url: server.url)
        try await withLockService(store: RedisLockStore(url: server.url)) { locks in
            try await withCacheService(tier: RedisCacheTier(redis), bus: RedisCacheBus(redis), locks: locks) {
                service in
                let cache = try service.sharedCache("orders", of: Int.self, keyedBy: Int.self) {
                    $0.writing = .through(Writer())
                }
                let start = ContinuousClock.now + .seconds(1)
                try await withThrowingDiscardingTaskGroup { group in
                    for key in 0..<count {
                        group.addTask {
                            try await Task.sleep(until: start)
                            try await cache.writeToSource(key, for: key)
                        }
                    }
                }
                let statistics = cache.statistics()
                #expect(statistics.invalidationFailures == 0)
                #expect(statistics.unlockedFills == 0)
                #expect(service.failures.isEmpty)
            }
        }
        withExtendedLifetime(server) {}
    }
}
