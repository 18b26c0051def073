// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// Processes that share three shards and a bus.
private struct ShardedNodes: Sendable {
    let servers: [MemoryCacheTier]
    let tier: ShardedTier
    let caches: [SharedCache<Int, Int>]

    static func run(
        count: Int,
        seed: UInt64 = 0,
        _ body: @escaping @Sendable (ShardedNodes, ManualClock) async throws -> Void
    ) throws {
        try simulate(seed: seed) { clock in
            let servers = ["a", "b", "c"].map { MemoryCacheTier(name: $0, clock: clock) }
            let bus = MemoryCacheBus(clock: clock)
            let tiers = try (0..<count).map { _ in
                try ShardedTier(servers.map { .init($0.name, tier: TierWithClaims(tier: $0)) }, clock: clock)
            }
            let services = try tiers.map { try CacheService(tier: $0, bus: bus, clock: clock) }
            let caches = try services.map { try $0.sharedCache("test", of: Int.self, keyedBy: Int.self) }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for service in services { group.addTask { try await service.run() } }
                defer { group.cancelAll() }
                try await clock.settle()
                try await body(ShardedNodes(servers: servers, tier: tiers[0], caches: caches), clock)
            }
        }
    }
}

@Suite("Several processes on shards", .timeLimit(.minutes(15)))
struct ShardFaultTests {
    private static func identities(_ keys: [Int]) -> [Int: Int] { Dictionary(uniqueKeysWithValues: zip(keys, keys)) }

    @Test(arguments: 0..<8 as Range<UInt64>)
    func `the first use of a cache loads each key once`(seed: UInt64) throws {
        try ShardedNodes.run(count: 4, seed: seed) { nodes, clock in
            let loaded = Kept<Int>()
            try await withThrowingDiscardingTaskGroup { group in
                for cache in nodes.caches {
                    group.addTask {
                        _ = try await cache.values(for: 1...40) { keys in
                            keys.forEach(loaded.add)
                            try await clock.sleep(for: .milliseconds(200))
                            return Self.identities(keys)
                        }
                    }
                }
            }
            #expect(loaded.all.sorted() == Array(1...40))
        }
    }

    @Test
    func `a shard that fails during a load does not hide that the others have its values`() throws {
        try ShardedNodes.run(count: 1) { nodes, _ in
            let cache = nodes.caches[0]
            _ = try await cache.values(for: 1...30) { keys in
                nodes.servers[2].fault = .fail
                return Self.identities(keys)
            }
            for key in 1...30 where nodes.tier.shard(of: "\(key)", in: "test") != "c" {
                let explanation = await cache.explain(key)
                #expect(explanation.entry?.version == explanation.tier?.version)
            }
        }
    }

    @Test
    func `the keys of a shard that is down are failures of the tier, and the others are hits`() throws {
        try ShardedNodes.run(count: 2) { nodes, _ in
            _ = try await nodes.caches[0].values(for: 1...30) { Self.identities($0) }
            nodes.servers[2].fault = .fail
            let lost = (1...30).filter { nodes.tier.shard(of: "\($0)", in: "test") == "c" }
            _ = try await nodes.caches[1].values(for: 1...30) { keys in
                #expect(keys.sorted() == lost)
                return Self.identities(keys)
            }
            let statistics = nodes.caches[1].statistics()
            #expect(Int(statistics.tierHits) == 30 - lost.count && statistics.tierMisses == 0)
        }
    }
}
