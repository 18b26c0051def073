// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("The end of a claim on Redis", .timeLimit(.minutes(15)))
struct ClaimMessageTests {
    enum End: CaseIterable { case stored, failed, cancelled }
    private struct SourceFailure: Error {}

    /// Runs a process whose time stands still, so that only messages wake its waiters.
    private func withCache(on server: RedisServer, _ body: (SharedCache<Int, String>) async throws -> Void) async throws
    {
        let redis = try RedisCacheConnection(url: server.url + "?timeout=60s")
        let tier = try RedisCacheTier(redis, keepsLoadLocks: true)
        try await withCacheService(CacheService(tier: tier, bus: RedisCacheBus(redis), clock: ManualClock())) {
            service in
            try await eventually { service.isListening }
            try await body(service.sharedCache("c") { $0.loadLease = .seconds(3600) })
        }
    }

    @Test func `a load whose claim and invalidation the server has lost is not stored`() async throws {
        let server = try await RedisServer()
        try await self.withCache(on: server) { cache in
            _ = try await cache.value(for: 1, tags: ["t"]) {
                try await cache.invalidate(tag: "t")
                _ = try server.execute("FLUSHALL")
                return "old"
            }
            let stored = try await cache.get(1, consistency: .confirmed)
            #expect(stored == nil)
        }
    }

    @Test(arguments: End.allCases)
    func `a message wakes the waiter`(end: End) async throws {
        let server = try await RedisServer()
        try await self.withCache(on: server) { one in
            try await self.withCache(on: server) { other in
                let gate = AsyncStream.makeStream(of: Void.self)
                let holder = Task {
                    try await one.value(for: 1) {
                        for await _ in gate.stream {}
                        if end == .failed { throw SourceFailure() }
                        return "one"
                    }
                }
                defer { holder.cancel() }
                try await eventually { try server.execute("EXISTS", "hfc:{c}:c:1") == "1" }
                async let value = other.value(for: 1) { "other" }
                try await eventually { try server.execute("GETRANGE", "hfc:{c}:c:1", "16", "16") == "!" }
                if end == .cancelled { holder.cancel() } else { gate.continuation.finish() }
                #expect(try await value == (end == .stored ? "one" : "other"))
            }
        }
    }
}
