// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastTestSupport
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

@Suite("One store is one store", .timeLimit(.minutes(15)))
struct IdentityTests {
    private func identity(of store: some LockStore) async throws -> LockStoreIdentity {
        try await withLockService(store: store) { locks in
            try await locks.withLock("connected") { _ in }
            return try #require(await locks.storeIdentity())
        }
    }

    @Test func `a database differs from its copy, and not from itself behind a pooler`() async throws {
        let first = try await PostgresServer(settings: ["fsync=off"])
        let copy = try await PostgresServer(settings: ["fsync=off"], following: first)
        try await copy.promote()
        let pooler = try await first.pooler()
        let direct = try await self.identity(of: PostgresLockStore(url: first.url()))
        let pooled = try await self.identity(of: PostgresLockStore(url: first.url(through: [pooler.port])))
        #expect(!pooled.differs(from: direct))
        #expect(try await self.identity(of: PostgresLockStore(url: copy.url())).differs(from: direct))
        withExtendedLifetime(pooler) {}
    }

    @Test func `a report from before a restart or a failover names no other store`() async throws {
        let first = try await PostgresServer(settings: ["fsync=off"])
        let standby = try await PostgresServer(settings: ["fsync=off"], following: first)
        let beforeRestart = try await self.identity(of: PostgresLockStore(url: first.url()))
        try await first.restart()
        let store = try PostgresLockStore(url: first.url(through: [first.port, standby.port]))
        try await withLockService(store: store) { locks in
            try await locks.withLock("connected") { _ in }
            #expect(await locks.storeIdentity()?.differs(from: beforeRestart) == false)
            let beforeFailover = try await self.identity(of: PostgresLockStore(url: first.url()))
            try await first.shutDown()
            try await standby.promote()
            try await eventually { (try? await locks.withLock("moved") { _ in }) != nil }
            #expect(await locks.storeIdentity()?.differs(from: beforeFailover) == false)
        }
    }

    @Test func `a cluster is known by its nodes, whichever addresses they announce`() async throws {
        let cluster = try await RedisClusterServers()
        let before = try await self.identity(of: RedisLockStore(url: cluster.url))
        for server in cluster.servers {
            try server.execute("CONFIG", "SET", "cluster-announce-hostname", "localhost")
            try server.execute("CONFIG", "SET", "cluster-preferred-endpoint-type", "hostname")
        }
        let url = cluster.url.replacing("127.0.0.1", with: "localhost")
        try await eventually { (try? await self.identity(of: RedisLockStore(url: url))) != nil }
        #expect(try await !self.identity(of: RedisLockStore(url: url)).differs(from: before))
        let other = try await RedisClusterServers()
        #expect(try await self.identity(of: RedisLockStore(url: other.url)).differs(from: before))
        withExtendedLifetime((cluster, other)) {}
    }

    @Test func `two ensembles without a path differ`() async throws {
        let servers = [try await ZooKeeperServer(), try await ZooKeeperServer()]
        var found: [LockStoreIdentity] = []
        for url in [servers[0].url, "zookeeper://localhost:\(servers[0].port)", servers[1].url] {
            found.append(try await self.identity(of: ZooKeeperLockStore(url: url + "?tick=200ms&timeout=60s")))
        }
        #expect(!found[0].differs(from: found[1]))
        #expect(found[0].differs(from: found[2]))
        withExtendedLifetime(servers) {}
    }
}
