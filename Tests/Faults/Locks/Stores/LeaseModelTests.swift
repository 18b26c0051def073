// SPDX-License-Identifier: Apache-2.0

import HoldfastContracts
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

/// Leases of four seconds in real time, beside a model that knows exactly when they end.
@Suite("Random commands get the replies of LockTable while leases run out", .fault, .timeLimit(.minutes(5)))
struct LeaseModelTests {
    @Test("SQLite", arguments: 0..<8 as Range<UInt64>)
    func sqlite(seed: UInt64) async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-contract-")
        defer { TemporaryDirectory.remove(directory) }
        let subject = StoreContract.Subject(namePrefix: "timed/", shortLease: .seconds(4)) {
            SQLiteLockStore(path: "\(directory)/locks.db")
        }
        try await ModelRun(commands: 30, passesTime: true).check(subject, seeds: seed..<seed + 1)
    }

    @Test("Redis", arguments: 0..<8 as Range<UInt64>)
    func redis(seed: UInt64) async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=10s"
        let subject = StoreContract.Subject(
            namePrefix: SharedServers.uniqueName("timed") + "/",
            shortLease: .seconds(4)
        ) {
            try RedisLockStore(url: url)
        }
        try await ModelRun(commands: 30, passesTime: true).check(subject, seeds: seed..<seed + 1)
    }

    @Test("PostgreSQL", arguments: 0..<8 as Range<UInt64>)
    func postgres(seed: UInt64) async throws {
        let url = try await PostgresRoute.direct.url()
        let subject = StoreContract.Subject(namePrefix: "timed/", shortLease: .seconds(4)) {
            try PostgresLockStore(url: url)
        }
        try await ModelRun(commands: 30, passesTime: true).check(subject, seeds: seed..<seed + 1)
    }

    @Test("ZooKeeper", arguments: 0..<8 as Range<UInt64>)
    func zookeeper(seed: UInt64) async throws {
        let url = try await SharedServers.zooKeeper.value.url + "/locks?release=confirmed"
        let subject = StoreContract.Subject(
            namePrefix: SharedServers.uniqueName("timed") + "/",
            shortLease: .seconds(4)
        ) {
            try ZooKeeperLockStore(url: url)
        }
        try await ModelRun(commands: 30, passesTime: true).check(subject, seeds: seed..<seed + 1)
    }
}
