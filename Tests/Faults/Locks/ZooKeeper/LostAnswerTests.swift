// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// Requests whose answers are lost: what was done stays unknown until it is looked up.
@Suite("Lost ZooKeeper replies", .fault, .timeLimit(.minutes(5)), .serialized)
struct LostAnswerTests {
    /// How an answer gets lost.
    enum Loss: String, Sendable, CaseIterable, CustomTestStringConvertible {
        /// The connection ends before the server has the request.
        case unsent
        /// The connection ends before the answer.
        case cut
        /// Nothing is answered until the library gives the connection up.
        case silence
        /// The server stops for longer than that.
        case frozen

        /// How many of 200 lose it so; silence takes longest.
        var rounds: Int {
            switch self {
            case .unsent: 50
            case .cut: 120
            case .silence: 20
            case .frozen: 10
            }
        }

        var testDescription: String { self.rawValue }
    }

    @Test(
        "200 creates with lost replies leave no node behind, and none creates two nodes",
        .row("Z3"),
        arguments: Loss.allCases
    )
    func create(_ loss: Loss) async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let store = try Fixture.store("127.0.0.1:\(proxy.port)", "&session=1s")
        let observer = try Fixture.store(server.hosts)
        try await Fixture.running([store, observer]) {
            // A lock that was there before, so that its create is the first request.
            _ = try await store.release(try await Self.granted(store, "create"))
            for round in 0..<loss.rounds {
                let request = Fixture.request("create")
                switch loss {
                case .unsent: proxy.cut(afterRequests: 0)
                case .cut: proxy.cut(afterRequests: 1)
                case .silence: proxy.dropReplies()
                case .frozen: server.pause()
                }
                async let reply = Fixture.insist(store, request)
                if loss == .silence || loss == .frozen {
                    // A session that goes on, or one that ends meanwhile.
                    try await Task.sleep(for: .milliseconds(round % 2 == 0 ? 800 : 1200))
                    proxy.pass()
                    server.resume()
                }
                if try await reply.token == nil {
                    // The node of a session that the client has given up stays until the server ends that session.
                    try #require(loss == .silence || loss == .frozen, "round \(round): it waits for itself")
                    try await eventually("round \(round): not granted") {
                        try await Fixture.insist(store, request).token != nil
                    }
                }
                try await eventually("round \(round): not one node") {
                    let status = try await observer.status(of: "create")
                    return status.holders.count == 1 && status.waiters.isEmpty
                }
                // A session that ended under it took its node along.
                _ = try await store.release(request.key)
                try await eventually("round \(round): a node is left") {
                    try await observer.status(of: "create").isFree
                }
            }
        }
    }

    private static func granted(_ store: ZooKeeperLockStore, _ resource: Resource) async throws -> GrantKey {
        let request = Fixture.request(resource)
        guard case .granted = try await Fixture.insist(store, request) else {
            throw LockError(.storeUnavailable, "not granted")
        }
        return request.key
    }

    @Test("a request that is withdrawn after its create was cut off leaves no node behind", .row("Z3"))
    func abandoned() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let store = try Fixture.store("127.0.0.1:\(proxy.port)")
        let observer = try Fixture.store(server.hosts)
        let cuts = Cell(0)
        try await Fixture.running([store, observer]) {
            for round in 0..<50 {
                let request = Fixture.request("abandoned")
                proxy.cut(afterRequests: 1)
                if case .granted? = try? await store.acquire(request) {} else { cuts.value += 1 }
                _ = try await store.withdraw(request.key)
                try await eventually("round \(round): a node is left") {
                    try await observer.status(of: "abandoned").isFree
                }
            }
        }
        // What was left of the round before may be what is cut off.
        #expect(cuts.value > 25)
    }

    @Test("a delete that is cut off is repeated until the node is gone (curator#1193)", .row("Z3"))
    func delete() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let store = try Fixture.store("127.0.0.1:\(proxy.port)")
        let observer = try Fixture.store(server.hosts)
        try await Fixture.running([store, observer]) {
            for round in 0..<50 {
                let request = Fixture.request("delete")
                guard case .granted = try await Fixture.insist(store, request) else {
                    Issue.record("round \(round): not granted")
                    return
                }
                // Before the server has it, and after.
                proxy.cut(afterRequests: round % 2)
                _ = try? await store.release(request.key)
                try await eventually("round \(round): the node stays") {
                    try await observer.status(of: "delete").isFree
                }
            }
        }
    }

    @Test("a wait that times out while the connection is cut leaves no node behind (kazoo PR#760)", .row("Z3"))
    func waitIsOver() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        try await Fixture.withService(server.hosts) { holder in
            try await Fixture.withService("127.0.0.1:\(proxy.port)") { waiter in
                let lease = try await holder.acquire("over")
                for round in 0..<20 {
                    async let got = try? waiter.acquire("over", waitingAtMost: .milliseconds(200))
                    try await eventually("round \(round): nobody waits") {
                        try await holder.status(of: "over").waiters.count == 1
                    }
                    // Some now, and some at the delete.
                    if round % 2 == 0 { proxy.cut() } else { proxy.cut(afterRequests: 1) }
                    let lease = await got
                    #expect(lease == nil, "round \(round)")
                    try await eventually("round \(round): a node is left") {
                        try await holder.status(of: "over").waiters.isEmpty
                    }
                }
                await lease.release()
            }
        }
    }

    @Test("a node whose request is withdrawn during its creation is removed, even if the reply is lost", .row("Z3"))
    func withdrawnMeanwhile() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let store = try Fixture.store("127.0.0.1:\(proxy.port)", "&session=60s")
        let observer = try Fixture.store(server.hosts)
        try await Fixture.running([store, observer]) {
            _ = try await Fixture.insist(store, Fixture.request("warm"))
            for round in 0..<6 {
                let request = Fixture.request(Resource("w\(round)/a/b/c/d/e/f/g"))
                // Create and list; sync and list of the search; nine nodes on the way; the create.
                proxy.cut(afterRequests: 14)
                async let got = try? store.acquire(request)
                while store.machine.withLock({ $0[request.id] }) == nil { await Task.yield() }
                _ = try await store.withdraw(request.key)
                _ = await got
                proxy.pass()
                try await eventually("not back") { store.session.connection != nil }
                try await eventually("round \(round): a node is left") {
                    try await observer.status(of: request.resource).isFree
                }
            }
        }
    }

    @Test("a wait that was recorded for deadlock detection with a lost reply leaves no node behind", .row("Z3"))
    func registration() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let store = try Fixture.store("127.0.0.1:\(proxy.port)", "&session=60s")
        let holder = try Fixture.store(server.hosts)
        try await Fixture.running([store, holder]) {
            _ = try await holder.acquire(Fixture.request("w"))
            let warm = Fixture.request("w")
            _ = try await Fixture.insist(store, warm)
            _ = try await store.waits(of: warm.owner, for: "w")
            _ = try await store.withdraw(warm.key)
            for _ in 0..<5 {
                let next = Fixture.request("w")
                _ = try await Fixture.insist(store, next)
                proxy.cut(afterRequests: 1)
                _ = try? await store.waits(of: next.owner, for: "w")
                proxy.pass()
                try await eventually("not back") { store.session.connection != nil }
                _ = try await store.withdraw(next.key)
            }
            let context = try await holder.connect()
            try await eventually("nodes of waits that are over are left") {
                await context.reply(to: .children(of: "/locks/.holdfast/waits")).children.isEmpty
            }
        }
    }

    @Test("hand-overs continue while the connection of a waiter is cut at random", .row("Z7"))
    func handOvers() async throws {
        let server = try await ZooKeeperServer()
        let proxy = try FaultProxy(to: server.port)
        let inside = Cell(0)
        let turns = Cell(0)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for client in 0..<3 {
                let hosts = client == 0 ? "127.0.0.1:\(proxy.port)" : server.hosts
                group.addTask {
                    try await Fixture.withService(hosts) { locks in
                        for _ in 0..<100 {
                            try await locks.withLock("turns", waitingAtMost: .seconds(60)) { lease in
                                guard (try? lease.checkValid()) != nil else { return }
                                inside.value += 1
                                #expect(inside.value == 1)
                                await Task.yield()
                                inside.value -= 1
                            }
                            turns.value += 1
                        }
                    }
                }
            }
            group.addTask {
                var generator = SeededGenerator(seed: 7)
                while turns.value < 280 {
                    try await Task.sleep(for: .milliseconds(Int.random(in: 20...120, using: &generator)))
                    proxy.cut()
                }
            }
            try await group.waitForAll()
        }
        #expect(turns.value == 300)
    }
}
