// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Testing

@Suite("RedisCacheTier keeps the contract behind Sentinel", .fault, .timeLimit(.minutes(5)))
struct SentinelCacheTierContractTests {
    @Test(arguments: TierContract.cases)
    func keeps(_ promise: TierContract.Case) async throws {
        let url = try await SharedRedisServers.sentinels.value.url + "?timeout=10s"
        try await promise.check(TierContract.Subject(shortLife: .seconds(1)) { try CacheEntry.tier(url) })
    }

    @Test(arguments: TierContract.busCases)
    func delivers(_ promise: TierContract.BusCase) async throws {
        let (url, channel) = (try await SharedRedisServers.sentinels.value.url + "?timeout=10s", CacheEntry.channel())
        try await promise.check { RedisCacheBus(try RedisCacheConnection(url: url, channel: channel)) }
    }
}

@Suite("RedisCacheTier keeps the contract on a cluster", .fault, .timeLimit(.minutes(5)))
struct ClusterCacheTierContractTests {
    @Test(arguments: TierContract.cases)
    func keeps(_ promise: TierContract.Case) async throws {
        let url = try await SharedRedisServers.cluster.value.url + "?timeout=10s"
        try await promise.check(TierContract.Subject(shortLife: .seconds(2)) { try CacheEntry.tier(url) })
    }

    @Test(arguments: TierContract.busCases)
    func delivers(_ promise: TierContract.BusCase) async throws {
        let (url, channel) = (try await SharedRedisServers.cluster.value.url + "?timeout=10s", CacheEntry.channel())
        try await promise.check { RedisCacheBus(try RedisCacheConnection(url: url, channel: channel)) }
    }
}
