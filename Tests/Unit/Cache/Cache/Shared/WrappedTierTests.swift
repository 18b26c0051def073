// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@testable import HoldfastCache

/// A user's tier that forwards only the calls that every tier must have.
private struct Forwarding: CacheTier {
    let inner: any CacheTier
    var namesInner = true

    var name: String { "forwarding" }
    var wrapped: [any CacheTier] { self.namesInner ? [self.inner] : [] }

    func run() async throws { try await self.inner.run() }

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        try await self.inner.read(keys, in: namespace)
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        try await self.inner.write(writes, in: namespace)
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.inner.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.inner.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.inner.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.inner.keys(in: namespace, prefix: prefix, after: cursor)
    }
}

@Suite("A tier behind another one", .timeLimit(.minutes(15)))
struct WrappedTierTests {
    enum Wrapper: CaseIterable {
        case shard, forwarding, silentForwarding
    }

    @Test("a secondary tier confirms no value", arguments: Wrapper.allCases)
    func secondary(behind wrapper: Wrapper) throws {
        try simulate { clock in
            let primary = MemoryCacheTier(clock: clock)
            let fallback = FallbackTier(primary: primary, secondary: MemoryCacheTier(clock: clock), clock: clock)
            let tier: any CacheTier =
                wrapper == .shard
                ? try ShardedTier([.init("a", tier: fallback)], clock: clock)
                : Forwarding(inner: fallback, namesInner: wrapper == .forwarding)
            try await withCacheService(try CacheService(tier: tier, clock: clock)) { caches in
                let cache = try caches.sharedCache("test", of: String.self, keyedBy: String.self)
                primary.fault = .fail
                while !fallback.isOut { _ = try? await fallback.read([], in: "test") }
                try await cache.set("v", for: "k")
                let error = await #expect(throws: CacheError.self) { try await cache.get("k", consistency: .confirmed) }
                #expect(error?.message.contains("secondary cannot confirm") == true)
                #expect(caches.report().hasFallenBack == (wrapper == .silentForwarding ? nil : true))
            }
        }
    }

    @Test("a tier has the settings and the servers of the one that it names")
    func traits() async throws {
        let fallback = FallbackTier(primary: MemoryCacheTier(name: "first"), secondary: MemoryCacheTier())
        let tier = Forwarding(inner: Forwarding(inner: fallback))
        #expect(tier.traits.servers.map(\.tier.name) == ["first"])
        #expect(tier.traits.hasFallback)
    }
}
