// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// Nodes that must not be left behind, and nodes that others remove or leave.
@Suite("Leftovers in ZooKeeper", .timeLimit(.minutes(15)))
struct LeftoverTests {
    @Test("A store that goes away takes its nodes along, though others keep its session")
    func storeEnds() async throws {
        let root = try await SharedRoot()
        let keeper = try root.store("&sharing=yes")
        let observer = try root.store()
        _ = try await keeper.acquire(Fixture.request("kept"))
        try await Self.use(try root.store("&sharing=yes"))
        try await eventually("its nodes are left") {
            let (held, waited) = (try await observer.status(of: "left"), try await observer.status(of: "kept"))
            return held.isFree && waited.waiters.isEmpty
        }
        #expect(try await observer.status(of: "kept").holders.count == 1)
        withExtendedLifetime(keeper) {}
    }

    /// Holds one lock and waits for another, and goes away.
    private static func use(_ store: consuming ZooKeeperLockStore) async throws {
        try #require(try await store.acquire(Fixture.request("left")).token != nil)
        try #require(try await store.acquire(Fixture.request("kept")).queued != nil)
    }

    @Test("Containers that are removed on the way to a lock are made again")
    func reaped() async throws {
        let root = try await SharedRoot()
        let (store, reaper) = (try root.store(), try root.store())
        let parts = ["reaped", "a", "b", "c", "d"]
        let paths = parts.indices.map { "\(root.path)/\(parts[...$0].joined(separator: "/"))" }
        let isOver = Cell(false)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                while !isOver.value {
                    _ = await (try reaper.connect()).reply(to: .delete(path: paths.randomElement() ?? ""))
                    try await Task.sleep(for: .microseconds(.random(in: 0...2000)))
                }
            }
            let resource = try Resource(parts.joined(separator: "/"))
            for round in 0..<Trials.count(quick: 10, thorough: 60) {
                let request = Fixture.request(resource)
                do {
                    let reply = try await store.acquire(request)
                    #expect(reply.token != nil, "round \(round)")
                } catch {
                    Issue.record("round \(round): \(error)")
                }
                _ = try await store.release(request.key)
                try await eventually("nothing is reaped") {
                    await (try store.connect()).reply(to: .read(path: paths[0])).code == .noNode
                }
            }
            isOver.value = true
            try await group.waitForAll()
        }
    }

    @Test("A parent that is removed between two turns holds nobody up")
    func removedParents() async throws {
        let root = try await SharedRoot()
        let store = try root.store()
        let rounds = Trials.count(quick: 5, thorough: 20)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for worker in 0..<32 {
                group.addTask {
                    for _ in 0..<rounds {
                        let request = Fixture.request(Resource("gone/\(worker)"))
                        try #require(try await store.acquire(request).token != nil, "worker \(worker)")
                        #expect(try await store.release(request.key) == .released)
                        // As a server does with containers that are empty; not there, or in use again, is well too.
                        if worker % 4 == 0 {
                            _ = await (try store.connect()).reply(to: .delete(path: "\(root.path)/gone/\(worker)"))
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        try await eventually("a node is left") {
            var left = 0
            for worker in 0..<32 {
                left += await (try store.connect()).reply(to: .children(of: "\(root.path)/gone/\(worker)")).children
                    .count
            }
            return left == 0
        }
    }

    @Test("Nothing says that somebody waits who has gone meanwhile")
    func registrations() async throws {
        for round in 0..<Trials.count(quick: 5, thorough: 20) {
            // A root of its own, whose node for registrations has to be made first.
            let root = try await SharedRoot()
            let (holder, waiter) = (try root.store("&sharing=yes"), try root.store("&sharing=yes"))
            let (held, next) = (Fixture.request("x"), Fixture.request("x"))
            _ = try await holder.acquire(held)
            try #require(try await waiter.acquire(next).queued != nil)
            async let waits = waiter.waits(of: next.owner, for: next.resource)
            _ = try await waiter.withdraw(next.key)
            _ = try await waits
            try await eventually("round \(round): a node is left") {
                await (try holder.connect()).reply(to: .children(of: "\(root.path)/.holdfast/waits")).children.isEmpty
            }
            _ = try await holder.release(held.key)
        }
    }

    @Test("A renewal does not confirm a node that could not be looked at")
    func unknownNode() async throws {
        let store = try await SharedRoot().store()
        let request = Fixture.request("unknown")
        try #require(try await store.acquire(request).token != nil)
        try await eventually("the node is not watched") {
            store.machine.withLock { $0[request.id]?.hold?.watch } != nil
        }
        // A path that the client library does not take.
        let name = LockName(guid: "no//path", mode: .exclusive, standing: .held, sequence: 0, layout: .curator)
        store.machine.withLock { machine in
            machine.entries[request.id]?.node = QueueMachine.Node(name: name, created: 1)
            // A renewal does not read a node with a watch.
            if let watch = machine[request.id]?.hold?.watch { CallbackTable.shared.removeWatch(watch) }
            machine.entries[request.id]?.hold?.watch = nil
        }
        #expect(try await store.renew([Renewal(key: request.key, lease: .seconds(1))]) == [.unknown])
    }

    @Test("A lock whose node is deleted between two turns is made again, and its tokens rise", .row("Z13"))
    func deleted() async throws {
        let root = try await SharedRoot()
        let store = try root.store()
        var last = FencingToken.zero
        for round in 0..<20 {
            let request = Fixture.request("deleted/below")
            let token = try #require(try await store.acquire(request).token)
            #expect(token > last, "round \(round)")
            last = token
            #expect(try await store.release(request.key) == .released)
            let context = try await store.connect()
            for path in ["/deleted/below", "/deleted", ""].prefix(1 + round % 3) {
                let reply = await context.reply(to: .delete(path: root.path + path))
                #expect(reply.code == .ok, "round \(round): \(path)")
            }
        }
    }

    @Test("A waiter whose node somebody deleted is not handed the lock beside another")
    func deletedWaiter() async throws {
        let root = try await SharedRoot()
        let (store, other) = (try root.store(), try root.store("&release=confirmed"))
        for round in 0..<10 {
            let (held, next, strange) = (Fixture.request("h"), Fixture.request("h"), Fixture.request("h"))
            try #require(try await store.acquire(held).token != nil)
            try #require(try await store.acquire(next).queued != nil)
            try #require(try await other.acquire(strange).queued != nil)
            let signals = Signals(of: store)
            let node = try #require(store.machine.withLock { $0[next.id]?.path })
            let deleted = await (try other.connect()).reply(to: .delete(path: node))
            #expect(deleted.code == .ok)
            #expect(try await store.release(held.key) == .released)
            let first = Cell<StoreSignal?>(nil)
            _ = await signals.first(within: .seconds(60)) { signal in
                first.value = signal
                return true
            }
            #expect(first.value == .lost(next.id, .forced), "round \(round)")
            try await eventually("round \(round): the next does not get it") {
                try await other.acquire(strange).token != nil
            }
            _ = try await other.release(strange.key)
        }
    }

    @Test("A node with a request's own GUID of another session is not its own (curator#1121)")
    func foreignNode() async throws {
        let root = try await SharedRoot()
        let (store, dying) = (try root.store(), try root.store())
        let request = Fixture.request("foreign")
        let parent = "\(root.path)/foreign"
        // The answer to the create is lost, and what it made belongs to a session that is about to end.
        let context = try await store.connect()
        try await store.createParents(of: parent, in: context)
        let guid = LockName.guid(for: request.id, random: 1, serial: 2, layout: .curator)
        let prefix = LockName.prefix(guid: guid, mode: .exclusive, layout: .curator)
        let made = await (try dying.connect()).reply(
            to: .create(path: "\(parent)/\(prefix)", data: [], kind: .ephemeralSequential)
        )
        #expect(made.code == .ok)
        let attempt = Attempt(
            request: request,
            parent: parent,
            guid: guid,
            epoch: context.connection.epoch,
            since: .now
        )
        store.machine.withLock {
            $0.entries[request.id] = QueueMachine.Entry(attempt: attempt, phase: .unresolved, questions: [])
        }
        try #require(try await store.acquire(request).queued != nil, "granted by a node of another session")
        await dying.closeSession(draining: .zero)
        try await eventually("not granted after its end") { try await store.acquire(request).token != nil }
    }
}
