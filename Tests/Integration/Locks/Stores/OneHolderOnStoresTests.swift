// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastSQLiteLocks
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import HoldfastViews
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

/// Two services with default settings, on real stores.
@Suite("One holder on real stores", .timeLimit(.minutes(15)))
struct OneHolderOnStoresTests {
    private func check(_ makeStore: () throws -> any LockStore) async throws {
        let second = try makeStore()
        var configuration = LockServiceConfiguration()
        configuration.program = "other"
        try await withLockService(store: makeStore()) { [configuration] locks in
            try await withLockService(store: second, configuration: configuration) { other in
                try await self.checkLoss(on: locks, by: other)
                guard locks.capabilities.sessionLease == nil else {
                    #expect(
                        await lockErrorCode { _ = try await locks.reserve(["a"], for: .seconds(9)) } == .unsupported
                    )
                    return
                }
                try await self.checkReservation(on: locks, beside: other)
                try await self.checkResume(on: locks, beside: other)
                try await self.checkExplanation(on: locks, beside: other)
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

    private func checkReservation(on locks: LockService, beside other: LockService) async throws {
        let seats = try #require(try await locks.reserve(["seats/1", "seats/2"], for: .seconds(600)))
        #expect(try await other.reserve(["seats/2", "seats/3"], for: .seconds(600)) == nil)
        let before = try #require(try await other.remainingTime(of: seats))
        await #expect(throws: CancellationError.self) {
            try await other.confirm(seats) { _ in throw CancellationError() }
        }
        #expect(try await locks.holders(of: "seats/1").first?.owner?.process.isDetached == true)
        #expect(try #require(try await locks.remainingTime(of: seats)) > before - .seconds(300))
        #expect(try await other.confirm(seats) { $0.resources } == seats.resources)
        #expect(try await locks.remainingTime(of: seats) == nil)
        let taken = try #require(try await locks.reserve(["seats/4"], for: .seconds(36_000)))
        let code = await lockErrorCode {
            try await other.confirm(taken) { _ in
                _ = try await locks.forceRelease("seats/4")
                // No renewal is due before the time limit of the test, so only a signal ends this.
                try await Task.sleep(for: .seconds(3600))
            }
        }
        #expect(code == .lost)
        let next = try #require(try await locks.reserve(["seats/2", "seats/3"], for: .seconds(600)))
        try await other.cancel(next)
        #expect(try await locks.remainingTime(of: next) == nil)
    }

    private func checkExplanation(on locks: LockService, beside other: LockService) async throws {
        func advice(hasEnded: Bool) async throws -> String {
            WhyView("seat", statuses: [try await locks.status(of: "seat")]) { _ in hasEnded }.lines.last ?? ""
        }
        for mode in [LockMode.exclusive, .shared] {
            let lease = try await locks.acquire("seat", mode: mode, lease: .seconds(600), label: "anna")
            #expect(try await advice(hasEnded: true).hasSuffix("--force"))
            let grant = try await lease.detach()
            for hasEnded in [false, true] {
                let advice = try await advice(hasEnded: hasEnded)
                #expect(advice.contains("is detached") && advice.contains("ends by itself in"), "\(advice)")
                #expect(!advice.contains("pid") && !advice.contains("revoke"), "\(advice)")
            }
            let holder = try #require(try await locks.holders(of: "seat").first)
            #expect(holder.owner == grant.owner && holder.owner?.label == "anna")
            #expect(holder.fencingToken == grant.fencingToken)
            #expect(StatusView.json(holder).text.contains(#""detached":true"#))
            let resumed = try await other.resume(grant)
            #expect(try await advice(hasEnded: false).hasPrefix("Blocked by other (anna), pid"))
            #expect(await resumed.release() == .released)
        }
    }

    @Test("In memory")
    func memory() async throws {
        let store = MemoryStore()
        try await self.check { store }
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
