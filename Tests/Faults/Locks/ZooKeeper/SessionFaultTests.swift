// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// What becomes of locks when sessions end, or may have: real servers, real faults.
@Suite("ZooKeeper sessions that end", .fault, .timeLimit(.minutes(15)), .serialized)
struct SessionFaultTests {
    @Test(
        "a session that expires loses its locks: all holders are notified together, and none is acquired again",
        .row("Z1")
    )
    func expiry() async throws {
        let server = try await ZooKeeperServer()
        // Long enough for a lease that outlives the two thirds of a session after which the library gives a connection up.
        let store = try Fixture.store(server.hosts, "&session=10s&tick=200ms")
        let names = (0..<5).map { Resource("expiry/\($0)") }
        let notices = Cell<[Duration]>([])
        try await withLockService(store: store, configuration: LockServiceConfiguration()) { locks in
            _ = try await measure(
                "from the notification of the client to that of the last holder",
                within: .milliseconds(100)
            ) {
                var delays: [Duration] = []
                var last = FencingToken.zero
                for round in 0..<20 {
                    var leases: [Lease] = []
                    for name in names { leases.append(try await locks.acquire(name)) }
                    #expect(leases.allSatisfy { $0.fencingToken > last })
                    last = leases.map(\.fencingToken).max() ?? last
                    let handle = try await store.connect().connection.handle
                    try server.expire(try #require(try server.session(ofNode: "/locks/expiry/")))
                    let expired = ContinuousClock.now
                    async let heard = Self.end(of: handle)
                    let told = try await Self.losses(of: leases)
                    #expect(told.allSatisfy { $0.reason == .expired }, "round \(round)")
                    let slowest = try #require(told.map(\.at).max())
                    notices.value.append(expired.duration(to: slowest))
                    delays.append((await heard).duration(to: slowest))
                    for lease in leases {
                        #expect(throws: LockError.self) { try lease.checkValid() }
                        let reply = await lease.release()
                        #expect(reply == .alreadyLost)
                    }
                    for name in names { #expect(try await locks.holders(of: name).isEmpty, "round \(round)") }
                }
                return delays
            }
        }
        // The client hears of it when it is connected again: in a moment, or, where the library waits for an answer on the
        // old connection, after two thirds of the session timeout.
        try await measure(
            "from the end of the session to the notification of the last holder",
            within: .seconds(10),
            tries: 1
        ) {
            notices.value
        }
    }

    /// When the library knows that a session is over.
    @concurrent
    private static func end(of handle: Handle) async -> ContinuousClock.Instant {
        // ZOO_EXPIRED_SESSION_STATE; closed handles have none.
        while let state = handle.connectionState, state != -112 { try? await Task.sleep(for: .milliseconds(1)) }
        return .now
    }

    /// When the holders of some leases were told that they are lost, and why.
    private static func losses(of leases: [Lease]) async throws -> [(reason: LossReason, at: ContinuousClock.Instant)] {
        try await withThrowingTaskGroup(of: (LossReason, ContinuousClock.Instant)?.self) { group in
            for lease in leases {
                let events = lease.events
                group.addTask {
                    for await event in events { if case .lost(let why) = event { return (why, .now) } }
                    return nil
                }
            }
            var losses: [(LossReason, ContinuousClock.Instant)] = []
            for try await loss in group { losses.append(try #require(loss)) }
            return losses
        }
    }

    @Test("a waiter whose session expires queues again, and does not get the lock meanwhile (etcd#11456)")
    func waiterExpires() async throws {
        let server = try await ZooKeeperServer()
        try await Fixture.withService(server.hosts) { holder in
            let lease = try await holder.acquire("queue")
            try await Fixture.withService(server.hosts) { waiter in
                let isIn = Cell(false)
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask {
                        try await waiter.withLock("queue") { inner in
                            isIn.value = true
                            #expect(inner.fencingToken > lease.fencingToken)
                        }
                    }
                    try await eventually("nobody waits") {
                        try await holder.status(of: "queue").waiters.count == 1
                    }
                    let nodes = try server.command("dump").split(separator: "\n").filter {
                        $0.contains("/locks/queue/")
                    }
                    // The number at a name's end tells who came last; what stands before it is random.
                    let last = try #require(nodes.max { $0.suffix(10) < $1.suffix(10) })
                    let session = try #require(try server.session(ofNode: String(last.dropFirst())))
                    try server.expire(session)
                    try await Task.sleep(for: .milliseconds(500))
                    try await eventually("the waiter did not queue up again") {
                        try await holder.status(of: "queue").waiters.count == 1
                    }
                    #expect(!isIn.value)
                    await lease.release()
                    try await group.waitForAll()
                }
                #expect(isIn.value)
            }
        }
    }

    @Test(
        "a server that hangs for longer than the session: the work is cancelled before another client gets the lock",
        .row("Z2")
    )
    func frozen() async throws {
        let server = try await ZooKeeperServer()
        let other = try Fixture.store(server.hosts)
        try await Fixture.withService(server.hosts) { locks in
            _ = try await measure("from the last reply to the end of the work", within: Fixture.session) {
                var silences: [Duration] = []
                for round in 0..<3 {
                    let frozenAt = Cell<ContinuousClock.Instant?>(nil)
                    let cancelledAt = Cell<ContinuousClock.Instant?>(nil)
                    await #expect(throws: LockError.self, "round \(round)") {
                        try await locks.withLock("frozen") { _ in
                            server.pause()
                            frozenAt.value = .now
                            try? await Task.sleep(for: .seconds(60))
                            cancelledAt.value = .now
                        }
                    }
                    silences.append(try #require(frozenAt.value).duration(to: try #require(cancelledAt.value)))
                    // The server's clock went on: it ends the session when it can.
                    try await Task.sleep(for: Fixture.session)
                    server.resume()
                    try await Fixture.running([other]) {
                        let request = Fixture.request("frozen")
                        try await eventually("round \(round): the other is not granted") {
                            try await Fixture.insist(other, request).token != nil
                        }
                        _ = try await other.release(request.key)
                    }
                }
                return silences
            }
        }
    }

    @Test("a client that is cut off is notified before another one gets the lock, in 20 rounds", .row("Z2"))
    func cutOff() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        try await Fixture.withService("127.0.0.1:\(proxy.port)", "&session=2s") { cut in
            try await Fixture.withService(server.hosts, "&session=2s") { free in
                // The session's timeout: its end is the earliest moment at which another is let in.
                _ = try await measure("from the disconnection to the notification of the holder", within: .seconds(2)) {
                    var notices: [Duration] = []
                    for round in 0..<20 {
                        let lease = try await cut.acquire("cut")
                        proxy.hold()
                        let start = ContinuousClock.now
                        async let notice = Self.losses(of: [lease])
                        let next = try await free.acquire("cut", waitingAtMost: .seconds(60))
                        #expect(throws: LockError.self, "round \(round)") { try lease.checkValid() }
                        #expect(next.fencingToken > lease.fencingToken)
                        await next.release()
                        notices += try await notice.map { start.duration(to: $0.at) }
                        proxy.pass()
                        await lease.release()
                        try await eventually("the cut client does not come back") {
                            guard let again = try? await cut.tryAcquire("again") else { return false }
                            await again.release()
                            return true
                        }
                    }
                    return notices
                }
            }
        }
    }

    @Test("a server that restarts within the session timeout keeps the lock")
    func restart() async throws {
        let server = try await ZooKeeperServer()
        try await withLockService(
            store: try ZooKeeperLockStore(url: "zookeeper://\(server.hosts)/locks?sharing=no&session=20s&timeout=4s"),
            configuration: LockServiceConfiguration()
        ) { locks in
            let lease = try await locks.acquire("kept")
            let events = lease.events
            server.kill()
            // In doubt at once, and not lost.
            for await event in events {
                if case .jeopardy = event { break }
            }
            try lease.checkValid()
            try await Task.sleep(for: .seconds(1))
            try await server.start()
            try await eventually("the client does not come back") {
                (try? await locks.holders(of: "kept").count) == 1
            }
            try await lease.renew()
            try lease.checkValid()
            #expect(try await locks.holders(of: "kept").first?.fencingToken == lease.fencingToken)
            let reply = await lease.release()
            #expect(reply == .released)
        }
    }
}
