// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("Many invalidations and messages in one round trip to Redis", .timeLimit(.minutes(15)))
struct BatchTests {
    /// Enough for many to share a group of the index.
    private let tags = (0..<500).map { "row/\($0)" }

    @Test func `the index knows each tag of a batch, and no other one`() async throws {
        let bench = try await CacheBench.shared()
        try await bench.set("other", tags: ["u"])
        var generations: [UInt64] = []
        for part in [self.tags[..<3], self.tags[3...]] {
            generations += try await bench.tier.invalidate(all: part.map { .tag($0) }, in: "n", keepFor: .seconds(600))
        }
        #expect(generations == Set(generations).sorted())
        #expect(try await bench.tier.marks(of: self.tags, in: "n") == generations)
        try bench.lose(self.tags.map { bench.at("{n}:t:\($0)") })
        #expect(try await bench.tier.marks(of: self.tags, in: "n") == generations)
        #expect(try await bench.admits("other"))
    }

    @Test func `scopes of all kinds take effect in their order`() async throws {
        let tier = try await CacheBench.shared().tier
        let scopes: [InvalidationScope] = [.prefix("a"), .all, .tag("t"), .prefix("b"), .tag("u"), .tag("t")]
        let generations = try await tier.invalidate(all: scopes, in: "n", keepFor: .seconds(600))
        let expected = TierMarks(current: generations[5], all: generations[1], prefixes: ["b": generations[3]])
        #expect(try await tier.read([], in: "n").marks == expected)
        #expect(try await tier.marks(of: ["u", "t"], in: "n") == Array(generations[4...]))
    }

    @Test func `the invalidations that the server has refused take few scripts afterwards`() async throws {
        let server = try await RedisServer()
        let tier = try CacheEntry.tier(server.url + "?timeout=60s")
        try await withCacheService(configuration: .quiet, tier: tier) { service in
            let cache = try service.sharedCache("n", of: String.self, keyedBy: String.self)
            let before = try await tier.invalidate(.all, in: "n", keepFor: .seconds(600))
            try server.execute("ACL", "SETUSER", "default", "-evalsha")
            for tag in self.tags { _ = try cache.beginInvalidation(of: tag) }
            try await eventually { service.failures[.invalidation] != nil }
            try server.execute("CONFIG", "RESETSTAT")
            try server.execute("ACL", "SETUSER", "default", "+evalsha")
            try await eventually { service.failures[.invalidation] == nil }
            #expect(try server.calls(of: "evalsha") < 100)
            #expect(try await tier.marks(of: self.tags, in: "n").allSatisfy { $0 > before })
        }
    }

    @Test func `a tag that is too long in its normal form holds up no other one`() async throws {
        let tier = try await CacheBench.shared().tier
        let before = try await tier.invalidate(.all, in: "n", keepFor: .seconds(600))
        let service = try CacheService(configuration: .quiet, tier: tier)
        let cache = try service.sharedCache("n", of: String.self, keyedBy: String.self)
        let long = String(repeating: "\u{958}", count: 40)
        for tag in self.tags + [long] { _ = try cache.beginInvalidation(of: tag) }
        try await withCacheService(service) { _ in
            try await eventually { try await tier.marks(of: self.tags, in: "n").allSatisfy { $0 > before } }
            // This replaces the invalidation that can never succeed.
            for tag in 0...CacheLimits.maximumPendingScopes { _ = try cache.beginInvalidation(of: "\(tag)") }
        }
    }

    @Test func `messages do not wait for each other's replies, and are sent again without them`() async throws {
        let server = try await RedisServer()
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let connection = try RedisCacheConnection(url: "redis://127.0.0.1:\(proxy.port)?timeout=60s")
        let bus = try #require(RedisCacheBus(connection) as any CacheBus as? any BatchingBus)
        try await bus.publish([0])
        proxy.dropReplies()
        async let sending: Void = bus.publish(all: (1...10).map { [$0] })
        try await eventually { try server.calls(of: "publish") == 11 }
        proxy.cut()
        proxy.pass()
        try await sending
        #expect(try server.calls(of: "publish") >= 21)
    }
}
