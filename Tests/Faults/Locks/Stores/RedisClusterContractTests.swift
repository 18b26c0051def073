// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import RedisTestSupport
import Testing

@Suite("RedisLockStore keeps the contract on a cluster", .fault, .timeLimit(.minutes(5)))
struct RedisClusterStoreContractTests {
    @Test(arguments: StoreContract.cases)
    func keeps(_ promise: StoreContract.Case) async throws {
        let url = try await SharedRedisServers.cluster.value.url + "?timeout=10s"
        let prefix = SharedServers.uniqueName("contract") + "/"
        let subject = StoreContract.Subject(namePrefix: prefix, shortLease: promise.calmLease) {
            try RedisLockStore(url: url)
        }
        try await promise.check(subject)
    }

    @Test("Random commands get the replies of LockTable", arguments: 0..<10 as Range<UInt64>)
    func model(block: UInt64) async throws {
        let url = try await SharedRedisServers.cluster.value.url + "?timeout=10s"
        let subject = StoreContract.Subject(namePrefix: SharedServers.uniqueName("model") + "/") {
            try RedisLockStore(url: url)
        }
        try await ModelRun(commands: 15, tolerance: .seconds(600)).check(
            subject,
            seeds: block * 200..<(block + 1) * 200
        )
    }

    @Test("Random commands get the replies of LockTable while leases run out", arguments: 0..<4 as Range<UInt64>)
    func modelInTime(seed: UInt64) async throws {
        let url = try await SharedRedisServers.cluster.value.url + "?timeout=10s"
        let subject = StoreContract.Subject(
            namePrefix: SharedServers.uniqueName("timed") + "/",
            shortLease: .seconds(4)
        ) {
            try RedisLockStore(url: url)
        }
        try await ModelRun(commands: 30, passesTime: true).check(subject, seeds: seed..<seed + 1)
    }
}

@Suite("Primitives and deadlocks on a cluster", .fault, .timeLimit(.minutes(5)), .serialized)
struct RedisClusterPrimitivesTests {
    @Test("Primitives")
    func primitives() async throws {
        let url = try await SharedRedisServers.cluster.value.url + "?timeout=10s"
        try await PrimitivesContract.check(SharedServers.uniqueName() + "/") { try RedisLockStore(url: url) }
    }

    @Test("every deadlock is found, and no false one is reported", .row("D1", "D2"))
    func deadlocks() async throws {
        let url = try await SharedRedisServers.cluster.value.url + "?timeout=10s&prefix=\(SharedServers.uniqueName())"
        try await DeadlockContract.check { try RedisLockStore(url: url) }
    }
}
