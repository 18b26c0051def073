// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import Testing

@Suite("RedisLockStore keeps the contract", .timeLimit(.minutes(15)))
struct RedisStoreContractTests {
    @Test(arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        let prefix = SharedServers.uniqueName("contract") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: promise.calmLease) { try RedisLockStore(url: url) }
        )
    }

    /// What the names of random runs begin with; each seed has names of its own.
    private static let names = SharedServers.uniqueName("model") + "/"
    /// Of each block.
    private static let seeds: UInt64 = Trials.count(quick: 20, thorough: 200)

    @Test("Random commands get the replies of LockTable", arguments: 0..<10 as Range<UInt64>)
    func model(block: UInt64) async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        let subject = StoreContract.Subject(namePrefix: Self.names) {
            try RedisLockStore(url: url)
        }
        try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
            subject,
            seeds: block * Self.seeds..<(block + 1) * Self.seeds
        )
    }
}
