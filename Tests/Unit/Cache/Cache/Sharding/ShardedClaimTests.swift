// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The claims of loads on shards", .timeLimit(.minutes(15)))
struct ShardedClaimTests {
    /// Runs the body while a slow batch loads keys of all shards; it gets the tier, shard "c", and the keys of the others.
    private static func whileLoading(
        _ body: @escaping @Sendable (ShardedTier, MemoryCacheTier, [String], ManualClock) async throws -> Void
    ) throws {
        try simulate(seed: 0) { clock in
            let servers = ["a", "b", "c"].map { MemoryCacheTier(name: $0, clock: clock) }
            let tier = try ShardedTier(
                servers.map { ShardedTier.Shard($0.name, tier: TierWithClaims(tier: $0)) },
                clock: clock
            )
            let service = try CacheService(tier: tier, clock: clock)
            let cache = try service.sharedCache("test", of: String.self, keyedBy: String.self) {
                $0.options.hardTimeout = .seconds(60)
            }
            let keys = (0..<30).map { "k\($0)" }
            let gate = Gate()
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await service.run() }
                let load = Task.simulated {
                    try await cache.values(for: keys) { keys in
                        await gate.pass()
                        return Dictionary(uniqueKeysWithValues: keys.map { ($0, "value") })
                    }
                }
                await gate.arrived()
                try await body(tier, servers[2], keys.filter { tier.shard(of: $0, in: "test") != "c" }, clock)
                servers[2].fault = .none
                gate.open()
                #expect(try await load.value.count == keys.count)
                group.cancelAll()
            }
        }
    }

    @Test
    func `a silent shard does not end the claims on the others`() throws {
        try Self.whileLoading { tier, shard, otherKeys, clock in
            shard.fault = .hang
            try await clock.sleep(for: .seconds(20))
            let locator = ClaimLocator(tier: tier)
            let second = try CacheService(tier: tier, clock: clock)
            let cache = try second.sharedCache("test", of: String.self, keyedBy: String.self) {
                $0.options.hardTimeout = .seconds(8)
            }
            let loads = Counter()
            await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { try await second.run() }
                _ = try? await cache.value(for: otherKeys[0]) { "\(loads.next())" }
                group.cancelAll()
            }
            #expect(loads.value == 0)
            let status = try await locator.status(of: otherKeys[0], in: "test")
            #expect(!status.isFree)
        }
    }

    @Test
    func `a partial list has the claims of the shards that answer, and any other list fails`() throws {
        try Self.whileLoading { tier, shard, otherKeys, _ in
            shard.fault = .fail
            let locator = ClaimLocator(tier: tier)
            let listing = PartialListing()
            let claims = try await listing.run(locator.allClaims)
            #expect(claims.count == otherKeys.count)
            #expect(listing.missing == ["c"])
            await #expect(throws: CacheError.self) { try await locator.allClaims() }
        }
    }
}
