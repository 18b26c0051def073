// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import RedisTestSupport
import Testing

@Suite("RedisLockStore keeps the contract behind Sentinel", .fault, .timeLimit(.minutes(5)))
struct RedisSentinelStoreContractTests {
    @Test(arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) async throws {
        let url = try await SharedRedisServers.sentinels.value.url + "?timeout=10s"
        let prefix = SharedServers.uniqueName("contract") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: promise.calmLease) { try RedisLockStore(url: url) }
        )
    }

    @Test("Random commands get the replies of LockTable", arguments: 0..<5 as Range<UInt64>)
    func model(block: UInt64) async throws {
        let url = try await SharedRedisServers.sentinels.value.url + "?timeout=10s"
        let subject = StoreContract.Subject(namePrefix: SharedServers.uniqueName("model") + "/") {
            try RedisLockStore(url: url)
        }
        try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
            subject,
            seeds: block * 200..<(block + 1) * 200
        )
    }
}
