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

/// The primitives go by what all stores promise; here they meet each of them, between two services.
@Suite("Primitives on every store", .timeLimit(.minutes(15)))
struct PrimitivesOnStoresTests {
    @Test("Memory")
    func memory() async throws {
        let store = MemoryStore()
        try await PrimitivesContract.check("") { store }
    }

    @Test("SQLite")
    func sqlite() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-primitives-")
        defer { TemporaryDirectory.remove(directory) }
        try await PrimitivesContract.check("") { SQLiteLockStore(path: "\(directory)/locks.db") }
    }

    @Test("Redis")
    func redis() async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s"
        try await PrimitivesContract.check(SharedServers.uniqueName() + "/") { try RedisLockStore(url: url) }
    }

    @Test("PostgreSQL", arguments: PostgresRoute.allCases)
    func postgres(_ route: PostgresRoute) async throws {
        let url = try await route.url()
        try await PrimitivesContract.check("") { try PostgresLockStore(url: url) }
    }

    @Test("ZooKeeper", arguments: ["", "&sharing=no", "&sharing=no&layout=kazoo", "&sharing=no&layout=curator-rw"])
    func zookeeper(settings: String) async throws {
        let patience = "?session=60s&tick=200ms&timeout=60s"
        let url = try await SharedServers.zooKeeper.value.url + "/\(SharedServers.uniqueName())\(patience)\(settings)"
        try await PrimitivesContract.check("primitives/") { try ZooKeeperLockStore(url: url) }
    }
}
