// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// Thousands of locks of one store, and thousands of holders of one lock.
@Suite("Many holders in ZooKeeper", .fault, .timeLimit(.minutes(5)), .serialized)
struct ManyHolderTests {
    @Test("a lost connection costs no lock, even with more watches than the client can restore in one packet")
    func watches() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let store = try Fixture.store("127.0.0.1:\(proxy.port)", "&session=60s")
        let other = try Fixture.store(server.hosts, "&session=60s")
        let signals = Signals(of: store)
        let losses = Cell(0)
        let subscription = store.subscribe { if case .lost = $0 { losses.add(1) } }
        defer { subscription.cancel() }
        try await Fixture.running([store, other]) {
            let requests = try await Self.hold(2200, store)
            let (held, next) = (Fixture.request("waited"), Fixture.request("waited"))
            _ = try await other.acquire(held)
            guard case .waiting = try await Fixture.insist(store, next) else { return }
            // About 540 bytes each; there is room for 700 KiB.
            try await eventually("no watches") {
                try server.number(after: "Total watches:", in: "wchs") ?? 0 > 1200
            }
            proxy.cut()
            try await eventually("the store does not come back") {
                guard case .granted? = try? await store.acquire(Fixture.request("other")) else { return false }
                return store.session.connection != nil
            }
            // Who is not watched is looked at when it is renewed, and whoever waits in any case.
            let last = try #require(requests.last)
            #expect(try await other.forceRelease(last.resource).count == 1)
            try await eventually("the loss is not noticed") {
                guard case .lost? = try? await store.renew([Renewal(key: last.key, lease: .seconds(60))]).first else {
                    return false
                }
                return true
            }
            _ = try await other.release(held.key)
            #expect(await signals.granted(next), "the waiter is forgotten")
            #expect(losses.value <= 1)
            await store.closeSession(draining: .zero)
        }
    }

    /// Takes many locks with long names, of which the last comes last.
    private static func hold(_ count: Int, _ store: ZooKeeperLockStore) async throws -> [LockRequest] {
        let tail = String(repeating: "x", count: 480)
        let requests = (0..<count).map { Fixture.request(Resource("r\($0)-\(tail)")) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for part in 0..<20 {
                group.addTask {
                    for number in stride(from: part, to: count, by: 20) {
                        guard case .granted = try await Fixture.insist(store, requests[number]) else {
                            Issue.record("number \(number) is not granted")
                            return
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        return requests
    }

    @Test("a forced release removes all 1,100 holders and keeps the waiters")
    func force() async throws {
        let server = try await ZooKeeperServer()
        let settings = "&session=60s&timeout=60s"
        let (store, other) = (try Fixture.store(server.hosts, settings), try Fixture.store(server.hosts, settings))
        let signals = Signals(of: store)
        try await Fixture.running([store, other]) {
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<20 {
                    group.addTask {
                        for _ in 0..<55 {
                            let reply = try await store.acquire(Fixture.request("many", mode: .shared))
                            try #require(reply.token != nil)
                        }
                    }
                }
                try await group.waitForAll()
            }
            let next = Fixture.request("many")
            guard case .waiting = try await store.acquire(next) else { return }
            #expect(try await other.revoke("many").reached == 1100)
            #expect(try await other.forceRelease("many").count == 1100)
            #expect(await signals.granted(next), "the writer is not granted")
            #expect(try await other.status(of: "many").holders.count == 1)
        }
    }
}
