// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

@Suite("ZooKeeper sessions", .timeLimit(.minutes(15)))
struct SessionTests {
    /// A user that no other test has, so that its shared session is not that of other tests.
    private static var user: String { "\(SharedServers.uniqueName("user")):secret@" }

    @Test("A lock passes on after its hold limit, although the session of its holder lives")
    func holdLimit() async throws {
        let root = try await SharedRoot()
        try await root.withService("&session=30s") { holder in
            let hung = try await holder.acquire("job", options: LockOptions(atMost: .milliseconds(100)))
            try await root.withService { other in
                try await other.withLock("job", waitingAtMost: .seconds(120)) { _ in }
            }
            #expect(#expect(throws: LockError.self) { try hung.checkValid() }?.exceededHoldLimit != nil)
            #expect(await hung.release() == .alreadyLost)
        }
    }

    @Test("All stores of a process with the same servers and user share a session")
    func oneSession() async throws {
        let root = try await SharedRoot()
        let user = Self.user
        let stores = try (0..<20).map { _ in try root.store(user: user, "&sharing=yes") }
        try await Fixture.running(stores) {
            for store in stores { _ = try await store.acquire(Fixture.request("x", contention: .fail)) }
            let sessions = Set(stores.map { $0.session.connection?.id })
            #expect(sessions.count == 1)
        }
    }

    @Test("A session that has ended for good is not given to new stores")
    func endedSession() async throws {
        let root = try await SharedRoot()
        let user = Self.user
        let first = try root.store(user: user, "&sharing=yes")
        _ = try await first.acquire(Fixture.request("x"))
        await first.closeSession(draining: .zero)
        let second = try root.store(user: user, "&sharing=yes")
        #expect(try await second.acquire(Fixture.request("x")).token != nil)
        await second.closeSession(draining: .zero)
        withExtendedLifetime(first) {}
    }

    @Test("The default session lasts 30 s, which gives the first lock a lease of 24 s")
    func defaultSession() async throws {
        let root = try await SharedRoot()
        let store = try ZooKeeperLockStore(url: "zookeeper://\(root.server.hosts)\(root.path)?sharing=no&timeout=60s")
        var configuration = LockServiceConfiguration()
        configuration.outageTimeout = .seconds(60)
        let lease = try await withLockService(store: store, configuration: configuration) { locks in
            try await locks.withLock("x") { $0.grant.lease }
        }
        #expect(lease == .seconds(24))
    }

    @Test("A session that the servers may shorten gives the lease of the session that they grant")
    func shortenedSession() async throws {
        let root = try await SharedRoot()
        let settings = SessionSettings(
            servers: [root.server.hosts],
            sessionTimeout: .seconds(90),
            shortestTimeout: .seconds(40),
            tick: .seconds(3),
            credentials: nil,
            usesCreatorACL: false,
            group: 0
        )
        let session = Session(settings)
        #expect(session.timeout == .seconds(40))
        _ = try await session.connect(by: .now + .seconds(60))
        #expect(session.timeout == .seconds(60))
        #expect(session.lease == .milliseconds(49_500))
        await session.close()
    }

    @Test("A session leaves a silent server and keeps its locks, with two and with three addresses", arguments: [2, 3])
    func silentServer(count: Int) async throws {
        let root = try await SharedRoot()
        let proxies = try (0..<count).map { _ in try FaultProxy(to: root.server.port, isFramed: false) }
        let hosts = proxies.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let store = try ZooKeeperLockStore(
            url: "zookeeper://\(hosts)\(root.path)?sharing=no&session=60s&tick=200ms&timeout=35s"
        )
        let request = Fixture.request("x")
        try await Fixture.running([store]) {
            try #require(try await Fixture.insist(store, request).token != nil)
            for proxy in proxies.filter({ $0.requestBytes > 0 }).prefix(count - 1) { proxy.hold() }
            // The client library alone would leave after 40 s, which is beyond the time limit of the call.
            #expect(try await store.acquire(Fixture.request("y", contention: .fail)).token != nil)
            let renewal = Renewal(key: request.key, lease: request.lease)
            #expect(try await store.renew([renewal]) == [.renewed(revokeRequested: false)])
        }
    }

    @Test("A server that shortens sessions below what was asked for is refused with advice")
    func shortSessions() async throws {
        let root = try await SharedRoot()
        let store = try root.store("&session=90s")
        let error = await #expect(throws: LockError.self) { _ = try await store.acquire(Fixture.request("x")) }
        #expect(error?.code == .storeRefused)
        #expect(error?.message.contains("?session=60000ms") == true)
        await #expect(throws: LockError.self) { try await store.run() }
    }

    @Test("Every call of 200 ends when the session is closed under it")
    func close() async throws {
        let root = try await SharedRoot()
        for round in 0..<3 {
            let store = try root.store()
            _ = try await store.acquire(Fixture.request("warm"))
            let ended = Cell(0)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for number in 0..<200 {
                    group.addTask {
                        _ = try? await store.acquire(Fixture.request(Resource("closing/\(number % 50)")))
                        ended.add(1)
                    }
                }
                group.addTask {
                    if round > 0 { try await Task.sleep(for: .milliseconds(5)) }
                    await store.closeSession(draining: .milliseconds(10))
                }
                // A call that the close forgot ends with its own time limit, after 60 s.
                try await eventually("round \(round): not all calls have ended", within: .seconds(40)) {
                    ended.value == 200
                }
                try await group.waitForAll()
            }
            await #expect(throws: LockError.self) { _ = try await store.acquire(Fixture.request("late")) }
        }
    }

    @Test("A session that expires loses its locks: all holders are told, and none is taken again")
    func expiry() async throws {
        let root = try await SharedRoot()
        // The library may learn of the end only when it gives its connection up, after two thirds of the session timeout.
        try await root.withService("&session=30s") { locks in
            let names = ["expiry/0", "expiry/1", "expiry/2"] as [Resource]
            var leases: [Lease] = []
            for name in names { leases.append(try await locks.acquire(name)) }
            let events = leases.map(\.events)
            try root.server.expire(try #require(try root.server.session(ofNode: "\(root.path)/expiry/")))
            for events in events {
                let reason = await events.compactMap { if case .lost(let reason) = $0 { reason } else { nil } }
                    .first { _ in true }
                // A store that hears of its deleted nodes before it hears of its session takes them for taken away by force.
                // The fault tests insist on the right reason.
                #expect(reason == .expired || reason == .forced)
            }
            for lease in leases {
                #expect(throws: LockError.self) { try lease.checkValid() }
                #expect(await lease.release() == .alreadyLost)
            }
            let last = try #require(leases.map(\.fencingToken).max())
            for name in names {
                // An acquire waits for the new connection; a question on the old one would fail.
                #expect(try await locks.withLock(name) { $0.fencingToken } > last)
                #expect(try await locks.holders(of: name).isEmpty)
            }
        }
    }

    @Test("A waiter whose session expires gets a new place, and never the lock meanwhile (etcd#11456)")
    func waiterExpires() async throws {
        let root = try await SharedRoot()
        let isIn = Cell(false)
        // The nodes of the queue, by the numbers at the ends of their names.
        let nodes: @Sendable () throws -> [Substring] = {
            try root.server.command("dump").split(separator: "\n").filter { $0.contains("\(root.path)/queue/") }
                .sorted { $0.suffix(10) < $1.suffix(10) }
        }
        try await root.withService { holder in
            let lease = try await holder.acquire("queue")
            try await root.withService("&session=30s") { waiter in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask {
                        try await waiter.withLock("queue") { inner in
                            isIn.value = true
                            #expect(inner.fencingToken > lease.fencingToken)
                        }
                    }
                    try await eventually("nobody waits") { try nodes().count == 2 }
                    let place = try #require(try nodes().last)
                    try root.server.expire(try #require(try root.server.session(ofNode: String(place.dropFirst()))))
                    try await eventually("the waiter did not queue up again") {
                        // A session that is silent hears of its end only when the library gives the connection up.
                        _ = try? await waiter.status(of: "queue")
                        let present = try nodes()
                        return present.count == 2 && present.last != place
                    }
                    #expect(!isIn.value)
                    await lease.release()
                    try await group.waitForAll()
                }
            }
        }
        #expect(isIn.value)
    }
}
