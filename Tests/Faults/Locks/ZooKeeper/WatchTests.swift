// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// Waiters whose watch comes too late, or is lost with a connection.
@Suite("ZooKeeper watches", .fault, .timeLimit(.minutes(5)), .serialized)
struct WatchTests {
    @Test("none of 1,000 waiters misses a release, even if its connection is cut at that moment", .row("Z7"))
    func thousand() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        // Far longer than anybody here waits: it is not the end of a session that wakes.
        let stores = [
            try Fixture.store(server.hosts, "&session=60s"),
            try Fixture.store("127.0.0.1:\(proxy.port)", "&session=60s"),
        ]
        let signals = stores.map { Signals(of: $0) }
        try await Fixture.running(stores) {
            var generator = SeededGenerator(seed: 11)
            for round in 0..<1000 {
                let (first, second) = (round % 2, 1 - round % 2)
                let (held, next) = (Fixture.request("watched"), Fixture.request("watched"))
                try await Self.grant(held, stores[first], signals[first], round)
                async let asked = Fixture.insist(stores[second], next)
                // From before its node is made to after its watch is set.
                try await Task.sleep(for: .microseconds(Int.random(in: 0...2500, using: &generator)))
                if round % 51 == 0 { proxy.cut() }
                _ = try? await stores[first].release(held.key)
                _ = try await asked
                try await Self.grant(next, stores[second], signals[second], round)
                _ = try? await stores[second].release(next.key)
            }
        }
    }

    /// Asks once, and then when told.
    private static func grant(_ request: LockRequest, _ store: ZooKeeperLockStore, _ signals: Signals, _ round: Int)
        async throws
    {
        guard try await Fixture.insist(store, request).queued != nil else { return }
        // Sooner than a session could end.
        #expect(await signals.granted(request, within: .seconds(40)), "round \(round): forgotten")
        #expect(try await Fixture.insist(store, request).token != nil, "round \(round): told, and not granted")
    }

    @Test("a waiter that repeats its request has one watch")
    func watches() async throws {
        let server = try await ZooKeeperServer()
        let (holder, waiter) = (try Fixture.store(server.hosts), try Fixture.store(server.hosts))
        let signals = Signals(of: waiter)
        try await Fixture.running([holder, waiter]) {
            let (held, next) = (Fixture.request("watched"), Fixture.request("watched"))
            _ = try await holder.acquire(held)
            for _ in 0..<200 {
                guard case .waiting = try await waiter.acquire(next) else {
                    Issue.record("not waiting")
                    return
                }
            }
            let before = CallbackTable.shared.strayWatches
            _ = try await holder.release(held.key)
            #expect(await signals.granted(next), "not granted")
            // What follows on the same thread comes after all of them.
            _ = try await waiter.acquire(next)
            #expect(CallbackTable.shared.strayWatches - before <= 1)
        }
    }

    @Test("withdrawn waits and repeated upgrades leave no watches behind")
    func forgottenWatches() async throws {
        let server = try await ZooKeeperServer()
        let (holder, waiter) = (try Fixture.store(server.hosts), try Fixture.store(server.hosts))
        let signals = Signals(of: waiter)
        try await Fixture.running([holder, waiter]) {
            let (held, wishing) = (Fixture.request("x", mode: .shared), Fixture.request("x", mode: .update))
            let other = Fixture.request("y")
            for request in [held, other] { _ = try await holder.acquire(request) }
            _ = try await waiter.acquire(wishing)
            for _ in 0..<100 {
                let next = Fixture.request("y")
                guard case .waiting = try await waiter.acquire(next) else {
                    Issue.record("not waiting")
                    return
                }
                #expect(try await waiter.withdraw(next.key) == .withdrawn)
            }
            for _ in 0..<100 {
                guard
                    case .waiting = try await waiter.convert(
                        Conversion(wishing.key, to: .exclusive, contention: .queue)
                    )
                else {
                    Issue.record("not waiting for the upgrade")
                    return
                }
            }
            let before = CallbackTable.shared.strayWatches
            for request in [other, held] { _ = try await holder.release(request.key) }
            #expect(await signals.granted(wishing), "not granted")
            _ = try await waiter.status(of: "x")
            #expect(CallbackTable.shared.strayWatches - before <= 1)
        }
    }
}
