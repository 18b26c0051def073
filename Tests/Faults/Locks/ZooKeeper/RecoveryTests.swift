// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import Testing
import ZooKeeperTestSupport

/// Servers that come back as others, and a leader that does not know that it was replaced.
@Suite("ZooKeeper after a lasting change", .fault, .timeLimit(.minutes(10)), .serialized)
struct RecoveryTests {
    private static func takesLock(_ locks: LockService) async -> Bool {
        (try? await locks.withLock("orders", waitingAtMost: .seconds(1)) { _ in true }) ?? false
    }

    @Test(.row("Z14"))
    func `a service takes locks again when its server has lost all data`() async throws {
        let server = try await ZooKeeperServer()
        try await Fixture.withService(server.hosts) { locks in
            for _ in 0..<50 { try await locks.withLock("orders") { _ in } }
            server.kill()
            TemporaryDirectory.remove("\(server.directory)/version-2")
            try await server.start()
            try await eventually("no lock", within: Fixture.session * 3 / 2) { await Self.takesLock(locks) }
        }
    }

    @Test(.row("Z14"))
    func `a session that the server revives after a long outage leaves no node behind`() async throws {
        let server = try await ZooKeeperServer()
        let session = Duration.seconds(10)
        let store = try Fixture.store(server.hosts, "&session=10s")
        try await Fixture.running([store]) {
            for _ in 0..<2 { _ = try await Fixture.insist(store, Fixture.request("orders")) }
            server.kill()
            try await Task.sleep(for: session + .seconds(1))
            try await server.start()
            try await eventually("the nodes stay until the old session ends", within: session / 2) {
                try server.session(ofNode: "/locks/orders/") == nil
            }
        }
    }

    @Test(.row("Z14"))
    func `a service with the default session follows a lower limit of the server`() async throws {
        let server = try await ZooKeeperServer()
        try await withLockService(store: try ZooKeeperLockStore(url: "\(server.url)/locks?sharing=no")) { locks in
            try await locks.withLock("orders") { _ in }
            server.kill()
            try await ChildProcess.shell("echo maxSessionTimeout=20000 >>\(server.directory)/zoo.cfg")
            try await server.start()
            try await eventually("no lock", within: .seconds(20)) { await Self.takesLock(locks) }
            #expect(try await locks.withLock("orders") { $0.grant.lease } == .milliseconds(15_500))
        }
    }

    @Test(.row("Z5"))
    func `a leader that is cut off renews no lock beyond the session, whatever its syncLimit`() async throws {
        let ensemble = try await ZooKeeperEnsemble(.severable)
        for server in ensemble.servers {
            server.kill()
            try await ChildProcess.shell("echo syncLimit=300 >>\(server.directory)/zoo.cfg")
        }
        for server in ensemble.servers { try server.launchAgain() }
        try await eventually("no leader") { ensemble.servers.compactMap(\.mode).count == 3 }
        let leader = try #require(ensemble.leader)
        try await Fixture.withService(leader.hosts) { locks in
            let lease = try await locks.acquire("ledger")
            try await Task.sleep(for: Fixture.session)
            try lease.checkValid()
            ensemble.cutOff(leader)
            // A new leader could end the session after this time.
            try await Task.sleep(for: Fixture.session)
            #expect(leader.mode == "leader")
            #expect(throws: LockError.self) { try lease.checkValid() }
        }
    }
}
