// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Retries of tier calls", .timeLimit(.minutes(15)))
struct RetryTests {
    /// A tier whose first calls of each kind fail.
    private final class Flaky: CacheTier {
        let clock: ManualClock
        let base: MemoryCacheTier
        let calls = Mutex<[String: Int]>([:])
        let failures: Mutex<Int>
        let onCall: @Sendable () -> Void
        var name: String { "flaky" }

        init(_ clock: ManualClock, failures: Int, onCall: @escaping @Sendable () -> Void = {}) {
            self.clock = clock
            self.base = MemoryCacheTier(clock: clock)
            self.failures = Mutex(failures)
            self.onCall = onCall
        }

        private func pass<Answer>(_ kind: String, _ call: () async throws -> Answer) async throws -> Answer {
            self.onCall()
            let count = self.calls.withLock { calls in
                calls[kind, default: 0] += 1
                return calls[kind, default: 0]
            }
            guard count > self.failures.withLock({ $0 }) else { throw CacheError(.tierUnavailable, "flaky") }
            return try await call()
        }

        func run() async throws {}
        func read(_ keys: [String], in namespace: String) async throws -> TierReading {
            // The service probes a tier that is down at times of its own.
            try await self.pass(keys.isEmpty ? "probe" : "read") { try await self.base.read(keys, in: namespace) }
        }
        func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
            try await self.pass("write") { try await self.base.write(writes, in: namespace) }
        }
        func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
            try await self.pass("remove") { try await self.base.remove(keys, in: namespace, keepFor: keepFor) }
        }
        func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
            try await self.pass("invalidate") {
                try await self.base.invalidate(scope, in: namespace, keepFor: keepFor)
            }
        }
        func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
            try await self.pass("marks") { try await self.base.marks(of: tags, in: namespace) }
        }
        func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
            try await self.base.keys(in: namespace, prefix: prefix, after: cursor)
        }
    }

    private let clock = ManualClock()

    private func withTier(
        _ tier: Flaky,
        _ retries: RetryPolicy,
        _ body: (SharedCache<String, String>) async throws -> Void
    ) async throws {
        var configuration = CacheServiceConfiguration()
        configuration.tierRetries = retries
        let service = try CacheService(configuration: configuration, tier: tier, clock: tier.clock)
        let cache = try service.sharedCache("test", of: String.self, keyedBy: String.self)
        try await withCacheService(service) { _ in try await body(cache) }
    }

    @Test("a read, a removal and an invalidation that fail once are retried without an error")
    func once() async throws {
        let tier = Flaky(self.clock, failures: 1)
        try await self.withTier(tier, RetryPolicy()) { cache in
            #expect(try await cache.get("a") == nil)
            try await cache.remove("a")
            try await cache.invalidate(tag: "t")
            // The third read looks for caches that depend on the tag.
            #expect(tier.calls.withLock { $0 } == ["read": 3, "remove": 2, "invalidate": 2])
            #expect(cache.statistics().tierReadTimes.count == 2)
        }
    }

    @Test("a write is retried only if the policy says so, because its first copy may have taken effect")
    func writes() async throws {
        var policy = RetryPolicy()
        try await self.withTier(Flaky(self.clock, failures: 1), policy) { cache in
            await #expect(throws: CacheError.self) { try await cache.set("v", for: "a") }
        }
        policy.writes = 1
        let tier = Flaky(self.clock, failures: 1)
        try await self.withTier(tier, policy) { cache in
            try await cache.set("v", for: "a")
            #expect(tier.calls.withLock { $0["write"] } == 2)
        }
        // A second copy would be refused because of the first, and the update would be applied again.
        try await self.withTier(Flaky(self.clock, failures: 1), policy) { cache in
            await #expect(throws: CacheError.self) { try await cache.update("a") { _ in "v" } }
        }
    }

    @Test("further retries come after pauses, and their number is limited")
    func pauses() throws {
        try simulate { clock in
            var policy = RetryPolicy()
            policy.reads = 3
            policy.within = .seconds(60)
            let times = Kept<Duration>()
            let tier = Flaky(clock, failures: 100) { times.add(clock.elapsed) }
            try await self.withTier(tier, policy) { cache in
                await #expect(throws: CacheError.self) { try await cache.get("a") }
            }
            let pauses = zip(times.all.dropFirst(), times.all).map { $0 - $1 }
            #expect(pauses.count == 3 && pauses.first == .zero)
            #expect(pauses.dropFirst().allSatisfy { $0 >= .milliseconds(10) })
        }
    }

    @Test("a slow call is not retried")
    func slow() async throws {
        let clock = self.clock
        let tier = Flaky(clock, failures: 1) { clock.advance(by: .seconds(1)) }
        try await self.withTier(tier, RetryPolicy()) { cache in
            await #expect(throws: CacheError.self) { try await cache.get("a") }
            #expect(tier.calls.withLock { $0["read"] } == 1)
        }
    }

    @Test("the circuit breaker counts a call once with all its retries, and does not retry its trial")
    func breaker() async throws {
        let tier = Flaky(self.clock, failures: 1000)
        try await self.withTier(tier, RetryPolicy()) { cache in
            for _ in 0..<3 { await #expect(throws: CacheError.self) { try await cache.get("a") } }
            #expect(tier.calls.withLock { $0["read"] } == 6)
            await #expect(throws: CacheError.self) { try await cache.get("a") }
            #expect(tier.calls.withLock { $0["read"] } == 6)
            self.clock.advance(by: .seconds(2))
            await #expect(throws: CacheError.self) { try await cache.get("a") }
            #expect(tier.calls.withLock { $0["read"] } == 7)
        }
    }

    @Test("an invalid policy is rejected")
    func validation() throws {
        var configuration = CacheServiceConfiguration()
        configuration.tierRetries.reads = 11
        #expect(throws: CacheError.self) { try CacheService(configuration: configuration) }
        configuration.tierRetries = .never
        configuration.tierRetries.longestPause = .zero
        #expect(throws: CacheError.self) { try CacheService(configuration: configuration) }
    }
}
