// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastZooKeeper
import Testing
import ZooKeeperTestSupport

@Suite("Contended locks on ZooKeeper", .timeLimit(.minutes(15)))
struct ContentionTests {
    @Test("Readers and writers of two stores exclude each other, whoever leaves first")
    func readersAndWriters() async throws {
        let root = try await SharedRoot()
        let (readers, writers, turns) = (Cell(0), Cell(0), Cell(0))
        let rounds = Trials.count(quick: 10, thorough: 40)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for seed in 0..<2 as Range<UInt64> {
                group.addTask {
                    try await root.withService { locks in
                        try await withThrowingTaskGroup(of: Void.self) { group in
                            for task in 0..<8 as Range<UInt64> {
                                group.addTask {
                                    var generator = SeededGenerator(seed: seed * 8 + task)
                                    for _ in 0..<rounds {
                                        let isWriter = Int.random(in: 0..<4, using: &generator) == 0
                                        try await locks.withLock("rw", mode: isWriter ? .exclusive : .shared) { _ in
                                            (isWriter ? writers : readers).add(1)
                                            #expect(writers.value <= (isWriter ? 1 : 0))
                                            if isWriter { #expect(readers.value == 0) }
                                            await Task.yield()
                                            (isWriter ? writers : readers).add(-1)
                                            turns.add(1)
                                        }
                                    }
                                }
                            }
                            try await group.waitForAll()
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        #expect(turns.value == 16 * rounds)
    }

    @Test("Readers and writers are handed over to within a store and between two")
    func handOff() async throws {
        let root = try await SharedRoot()
        let (readers, writers, turns) = (Cell(0), Cell(0), Cell(0))
        let rounds = Trials.count(quick: 10, thorough: 25)
        try await root.withService { here in
            try await root.withService { there in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for worker in 0..<12 {
                        let locks = worker % 3 == 0 ? there : here
                        group.addTask {
                            for turn in 0..<rounds {
                                let isWriter = (worker + turn) % 4 == 0
                                try await locks.withLock("mixed", mode: isWriter ? .exclusive : .shared) { _ in
                                    (isWriter ? writers : readers).add(1)
                                    #expect(writers.value <= (isWriter ? 1 : 0))
                                    if isWriter { #expect(readers.value == 0) }
                                    await Task.yield()
                                    (isWriter ? writers : readers).add(-1)
                                    turns.add(1)
                                }
                            }
                        }
                    }
                    try await group.waitForAll()
                }
            }
        }
        #expect(turns.value == 12 * rounds)
    }

    @Test("Of 100 tasks on one session one at a time holds a lock (etcd PR#11364)")
    func hundredTasks() async throws {
        let root = try await SharedRoot()
        let (inside, turns) = (Cell(0), Cell(0))
        try await root.withService { locks in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<100 {
                    group.addTask {
                        try await locks.withLock("hundred") { _ in
                            inside.add(1)
                            #expect(inside.value == 1)
                            await Task.yield()
                            inside.add(-1)
                            turns.add(1)
                        }
                    }
                }
                try await group.waitForAll()
            }
        }
        #expect(turns.value == 100)
    }

    @Test("Sixty-four workers on locks of their own get rising tokens, and leave nothing behind")
    func ownLocks() async throws {
        let root = try await SharedRoot()
        let rounds = Trials.count(quick: 6, thorough: 30)
        try await root.withService { locks in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for worker in 0..<64 {
                    group.addTask {
                        var last = FencingToken.zero
                        for turn in 0..<rounds {
                            let resource = Resource("own/\(worker % 48)")
                            let token = try await locks.withLock(resource) { $0.fencingToken }
                            #expect(token > last, "worker \(worker), turn \(turn)")
                            last = token
                        }
                    }
                }
                try await group.waitForAll()
            }
        }
        let store = try root.store()
        for worker in 0..<48 {
            #expect(try await store.status(of: Resource("own/\(worker)")).isFree, "worker \(worker)")
        }
    }

    @Test("A release wakes one of 20 waiters")
    func oneWaiter() async throws {
        let root = try await SharedRoot()
        let stores = [try root.store(), try root.store()]
        let grants = Cell<[RequestID]>([])
        let subscriptions = stores.map { store in
            store.subscribe { if case .granted(let id) = $0 { grants.value.append(id) } }
        }
        defer { for subscription in subscriptions { subscription.cancel() } }
        try await Fixture.running(stores) {
            var holder = (request: Fixture.request("herd"), store: stores[0])
            #expect(try await holder.store.acquire(holder.request).token != nil)
            var queue: [(request: LockRequest, store: ZooKeeperLockStore)] = []
            for number in 0..<20 {
                let next = (request: Fixture.request("herd"), store: stores[number % 2])
                try #require(try await next.store.acquire(next.request).queued != nil)
                queue.append(next)
            }
            for (number, next) in queue.enumerated() {
                _ = try await holder.store.release(holder.request.key)
                try await eventually("number \(number) is not granted") { grants.value.count > number }
                #expect(grants.value == queue[...number].map(\.request.id))
                try #require(try await next.store.acquire(next.request).token != nil)
                holder = next
            }
            _ = try await holder.store.release(holder.request.key)
        }
    }

    @Test("An operator's force release reaches all of 30 holders, and leaves those who wait")
    func forceRelease() async throws {
        let root = try await SharedRoot()
        let (store, other) = (try root.store(), try root.store())
        let signals = Signals(of: store)
        try await Fixture.running([store, other]) {
            for _ in 0..<30 {
                try #require(try await store.acquire(Fixture.request("many", mode: .shared)).token != nil)
            }
            let next = Fixture.request("many")
            try #require(try await store.acquire(next).queued != nil)
            #expect(try await other.revoke("many").reached == 30)
            #expect(try await other.forceRelease("many").count == 30)
            #expect(await signals.granted(next), "the writer is not granted")
            #expect(try await other.status(of: "many").holders.count == 1)
        }
    }
}
