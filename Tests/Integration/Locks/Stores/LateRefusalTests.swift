// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastRuntime
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

@Suite("A store that is down at the start of a service, and then refuses it", .timeLimit(.minutes(15)))
struct LateRefusalTests {
    /// Starts a service behind a proxy that refuses connections, and leads it to a server that refuses the login.
    ///
    /// - Parameters:
    ///   - store: The store behind the proxy.
    ///   - proxy: The proxy.
    ///   - mend: Makes the server accept the login.
    private func check(_ store: any LockStore, behind proxy: FaultProxy, mend: () async throws -> Void) async throws {
        proxy.refuse()
        let locks = try LockService(store: store)
        let holdfast = HoldfastService(locks: locks, caches: try CacheService())
        let terms = Collector<FencingToken>()
        try holdfast.lead("leader") { terms.append($0.token) }
        try holdfast.schedule("job", every: .cron("0 3 1 1 *")) { _ in }
        try await withHoldfast(holdfast) { _ in
            proxy.pass()
            try await eventually { locks.backgroundFailures.count { $0.error.code == .storeRefused } == 2 }
            try await mend()
            try await eventually { !terms.values.isEmpty && locks.backgroundFailures.isEmpty }
        }
    }

    @Test func postgres() async throws {
        let server = try await SharedServers.postgres.value
        let role = "r\(UInt64.random(in: 0 ... .max))"
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let url = server.url(as: role, through: [proxy.port], timeout: "10s") + "&schema=\(role)"
        try await self.check(PostgresLockStore(url: url), behind: proxy) {
            try await server.execute(
                "CREATE ROLE \(role) LOGIN PASSWORD '\(role)-secret' IN ROLE \(PostgresServer.role)"
            )
        }
    }

    @Test func redis() async throws {
        let server = try await RedisServer()
        defer { server.kill() }
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        try await self.check(RedisLockStore(url: "redis://shop:secret@127.0.0.1:\(proxy.port)"), behind: proxy) {
            try server.execute("ACL", "SETUSER", "shop", "on", ">secret", "~*", "&*", "+@all")
        }
    }

    /// The shared server refuses sessions above a minute, and nothing mends that.
    @Test func zooKeeper() async throws {
        let proxy = try FaultProxy(to: await SharedServers.zooKeeper.value.port)
        proxy.refuse()
        let locks = try LockService(
            store: ZooKeeperLockStore(url: "zookeeper://127.0.0.1:\(proxy.port)/late?session=90s")
        )
        try await withHoldfast(HoldfastService(locks: locks, caches: CacheService())) { _ in
            proxy.pass()
            try await eventually { await lockErrorCode { _ = try await locks.status(of: "a") } == .storeRefused }
            // Only a new session can find that the servers are gone.
            proxy.refuse()
            try await eventually { await lockErrorCode { _ = try await locks.status(of: "a") } == .storeUnavailable }
        }
    }
}
