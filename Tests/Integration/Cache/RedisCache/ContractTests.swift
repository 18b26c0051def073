// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("MemoryCacheTier keeps the contract", .timeLimit(.minutes(15)))
struct MemoryCacheTierContractTests {
    @Test(arguments: TierContract.cases)
    func keeps(_ promise: TierContract.Case) async throws {
        let clock = ManualClock()
        let tier = MemoryCacheTier(clock: clock)
        try await promise.check(TierContract.Subject(pass: { clock.advance(by: $0) }) { tier })
    }

    @Test(arguments: TierContract.busCases)
    func delivers(_ promise: TierContract.BusCase) async throws {
        let bus = MemoryCacheBus()
        try await promise.check { bus }
    }
}

@Suite("RedisCacheTier keeps the contract", .timeLimit(.minutes(15)))
struct RedisCacheTierContractTests {
    @Test(arguments: TierContract.cases)
    func keeps(_ promise: TierContract.Case) async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        try await promise.check(TierContract.Subject(shortLife: .seconds(12)) { try CacheEntry.tier(url) })
    }

    @Test(arguments: TierContract.busCases)
    func delivers(_ promise: TierContract.BusCase) async throws {
        let (url, channel) = (try await SharedServers.redis.value.url + "?timeout=60s", CacheEntry.channel())
        try await promise.check { RedisCacheBus(try RedisCacheConnection(url: url, channel: channel)) }
    }
}
