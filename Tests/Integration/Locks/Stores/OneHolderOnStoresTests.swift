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

/// Two services with default settings, on real stores.
@Suite("One holder on real stores", .timeLimit(.minutes(15)))
struct OneHolderOnStoresTests {
    private func check(_ makeStore: () throws -> any LockStore) async throws {
        let second = try makeStore()
        try await withLockService(store: makeStore()) { locks in
            try await withLockService(store: second) { other in
                try await self.checkLoss(on: locks, by: other)
                if locks.capabilities.sessionLease == nil { try await self.checkResume(on: locks, beside: other) }
            }
        }
    }

    private func checkLoss(on locks: LockService, by other: LockService) async throws {
        for mode in [LockMode.exclusive, .shared] {
            try await locks.withLock("kept", mode: mode) { _ in }
            let code = await lockErrorCode {
                try await locks.withLock("taken", mode: mode) { _ in
                    // The cancellation of the work must not be what ends the call.
                    _ = try? await other.forceRelease("taken")
                }
            }
            #expect(code == .lost)
        }
    }

    private func checkResume(on locks: LockService, beside other: LockService) async throws {
        let grant = try await locks.acquire("seat", lease: .seconds(20)).detach()
        let first = try await other.resume(grant)
        #expect(await lockErrorCode { _ = try await locks.resume(grant) } == .timeout)
        #expect(try await locks.resume(first.detach()).release() == .released)
    }

    @Test("SQLite")
    func sqlite() async throws {
        let directory = try TemporaryDirectory.make(prefix: "holdfast-one-holder-")
        defer { TemporaryDirectory.remove(directory) }
        try await self.check { SQLiteLockStore(path: "\(directory)/locks.db") }
    }

    @Test("Redis")
    func redis() async throws {
        let url = try await SharedServers.redis.value.url + "?timeout=60s&prefix=\(SharedServers.uniqueName())"
        try await self.check { try RedisLockStore(url: url) }
    }

    @Test("Redlock")
    func redlock() async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        defer { for server in servers { server.kill() } }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        try await self.check { try RedisQuorumLockStore(url: "redis://\(hosts)?guard=off&timeout=60s") }
    }

    @Test("PostgreSQL")
    func postgres() async throws {
        let url = try await PostgresRoute.direct.url()
        try await self.check { try PostgresLockStore(url: url) }
    }

    @Test("ZooKeeper")
    func zookeeper() async throws {
        let root = SharedServers.uniqueName("one-holder")
        let url = try await SharedServers.zooKeeper.value.url + "/\(root)?session=60s&tick=200ms&timeout=60s&sharing=no"
        try await self.check { try ZooKeeperLockStore(url: url) }
    }
}
