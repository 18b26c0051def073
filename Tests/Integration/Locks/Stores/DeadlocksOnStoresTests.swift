// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

/// Deadlocks between two services, on real stores.
@Suite("Deadlocks on real stores", .timeLimit(.minutes(15)), .serialized)
struct DeadlocksOnStoresTests {
    @Test("SQLite: no deadlock is missed, and none is made up")
    func sqlite() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-deadlocks-")
        defer { TemporaryDirectory.remove(directory) }
        try await DeadlockContract.check { SQLiteLockStore(path: "\(directory)/locks.db") }
    }

    @Test("Redis: no deadlock is missed, and none is made up")
    func redis() async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s&prefix=\(SharedServers.uniqueName())"
        try await DeadlockContract.check { try RedisLockStore(url: url) }
    }

    @Test("Redlock: no deadlock is missed, and none is made up")
    func redlock() async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        defer { for server in servers { server.kill() } }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        try await DeadlockContract.check { try RedisQuorumLockStore(url: "redis://\(hosts)?guard=off&timeout=60s") }
    }

    @Test("PostgreSQL: no deadlock is missed, and none is made up")
    func postgres() async throws {
        let url = try await PostgresRoute.direct.url()
        try await DeadlockContract.check { try PostgresLockStore(url: url) }
    }

    @Test("ZooKeeper: no deadlock is missed, and none is made up")
    func zookeeper() async throws {
        let root = SharedServers.uniqueName("deadlocks")
        let url = try await SharedServers.zooKeeper.value.url + "/\(root)?session=60s&tick=200ms&timeout=60s&sharing=no"
        try await DeadlockContract.check { try ZooKeeperLockStore(url: url) }
    }
}
