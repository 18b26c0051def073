// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Slots that are on their way for long: operators stop half-way, and a slot of many keys takes its time.
@Suite("Cluster slots during a migration", .fault, .timeLimit(.minutes(5)), .serialized)
struct ClusterMoveTests {
    private func store(_ servers: RedisClusterServers, _ settings: String = "") throws -> RedisLockStore {
        try RedisLockStore(url: "\(servers.url)?timeout=10s&\(settings)")
    }

    /// Names of one slot.
    private func names(_ count: Int) throws -> [Resource] {
        let slot = RedisSlot(of: "x")
        var names: [Resource] = []
        var number = 0
        while names.count < count {
            if RedisSlot(of: "n\(number)") == slot { names.append(Resource("n\(number)")) }
            number += 1
        }
        return names
    }

    private func target(_ servers: RedisClusterServers) throws -> (from: RedisServer, to: RedisServer) {
        let from = try #require(try servers.owner(of: "x"))
        let others = try ["0", "1", "2", "3"].compactMap { try servers.owner(of: $0) }.filter { $0 !== from }
        return (from, try #require(others.first))
    }

    /// Moves keys as the operator's tool does, which fails if a key is on both nodes.
    private static func migrate(_ keys: [String], from source: RedisServer, to target: RedisServer) throws {
        #expect(try source.execute(["MIGRATE", "127.0.0.1", "\(target.port)", "", "0", "5000", "KEYS"] + keys) == "OK")
    }

    @Test(.row("R12"))
    func `during a long slot migration, locks are renewed for many leases, released and acquired`() async throws {
        let servers = try await RedisClusterServers()
        let names = try self.names(7)
        let (from, to) = try self.target(servers)
        try await withLockService(store: try self.store(servers)) { locks in
            let held = try await locks.acquire(names[0], lease: .seconds(5))
            let shared = try await locks.acquire(names[1], mode: .shared, lease: .seconds(5))
            let before = try await locks.withLock(names[2]) { $0.fencingToken }
            let (given, shown) = (
                try await locks.acquire(names[3], lease: .seconds(5)),
                try await locks.acquire(names[4], mode: .shared, lease: .seconds(5))
            )
            try await servers.move(slotOf: "x", to: to) {
                // What is there stays, what was never there is taken, and a free lock is taken once its record has moved.
                try Self.migrate(["hf:{\(names[2].name)}:h"], from: from, to: to)
                let again = try await locks.acquire(names[2], lease: .seconds(5))
                #expect(again.fencingToken > before)
                let new = try await locks.acquire(names[5], lease: .seconds(5))
                try await Task.sleep(for: .seconds(9))
                for lease in [held, shared, given, shown, again, new] { try lease.checkValid() }
                #expect(await given.release() == .released)
                #expect(await shown.release() == .released)
                #expect(await again.release() == .released)
                try Self.migrate(["hf:{\(names[3].name)}:h"], from: from, to: to)
                #expect(try await locks.withLock(names[3], lease: .seconds(5)) { $0.fencingToken } > given.fencingToken)
                #expect(try await locks.tryAcquire(names[0]) == nil, "two hold the lock")
                #expect(await new.release() == .released)
                #expect(try await locks.withLock(names[6], lease: .seconds(5)) { _ in true })
                #expect(try await locks.withLock(names[6], lease: .seconds(5)) { _ in true })
            }
            #expect(try servers.owner(of: "x") === to)
            #expect(try from.execute("GET", names[0].name).hasPrefix("MOVED"))
            for lease in [held, shared] {
                try lease.checkValid()
                #expect(await lease.release() == .released)
            }
            for name in names { #expect(try await locks.withLock(name) { _ in true }) }
        }
    }

    @Test(.row("R12"))
    func `services that contend for locks in a slot with an unfinished migration never overlap`() async throws {
        let servers = try await RedisClusterServers()
        let names = try self.names(2)
        let (from, to) = try self.target(servers)
        let tallies = [Tally(), Tally()]
        // One was used before, and its record has moved; one is new.
        let first = try self.store(servers)
        let warm = Make.request(names[0])
        #expect(try await first.acquire(warm).token != nil)
        #expect(try await first.release(warm.key) == .released)
        try await servers.move(slotOf: "x", to: to) {
            try Self.migrate(["hf:{\(names[0].name)}:h"], from: from, to: to)
            try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<3 {
                    let store = try self.store(servers)
                    group.addTask {
                        try await withLockService(store: store) { locks in
                            for number in 0..<30 {
                                let tally = tallies[number % 2]
                                try await locks.withLock(names[number % 2], waitingAtMost: .seconds(20)) { lease in
                                    let value = tally.enter()
                                    await Task.yield()
                                    tally.leave(writing: value + 1, lease.fencingToken)
                                }
                            }
                        }
                    }
                }
                try await group.waitForAll()
            }
        }
        for tally in tallies { #expect(tally.value == 45 && tally.overlaps == 0 && tally.refused == 0) }
    }

    @Test(.row("R12"))
    func `a lock whose keys are on both nodes waits for the rest of them, and its neighbour is handed over`()
        async throws
    {
        let servers = try await RedisClusterServers()
        let names = try self.names(3)
        let (from, to) = try self.target(servers)
        let (a, b) = (try self.store(servers, "timeout=1s"), try self.store(servers, "timeout=1s"))
        let held = names.map { Make.request($0, lease: .seconds(30)) }
        for request in held { #expect(try await a.acquire(request).token != nil) }
        let waiter = Make.request(names[2], lease: .seconds(30), claimTimeout: .seconds(10))
        #expect(try await b.acquire(waiter).queued != nil)
        let signals = Signals(of: b)
        try await servers.move(slotOf: "x", to: to) {
            let port = "\(to.port)"
            #expect(try from.execute("MIGRATE", "127.0.0.1", port, names[0].name, "0", "5000") == "OK")
            #expect(try from.execute("MIGRATE", "127.0.0.1", port, "hf:{\(names[1].name)}:h", "0", "5000") == "OK")
            let renewals = held.map { Renewal(key: $0.key, lease: .seconds(30)) }
            #expect(try await a.renew(renewals) == [.unknown, .unknown, .renewed(revokeRequested: false)])
            for name in names.prefix(2) {
                let error = await #expect(throws: LockError.self) { try await b.acquire(Make.request(name)) }
                #expect(error?.code == .storeUnavailable)
            }
            try Self.migrate(["hf:{\(names[0].name)}:h", names[1].name], from: from, to: to)
            #expect(try await a.renew(renewals) == Array(repeating: .renewed(revokeRequested: false), count: 3))
            #expect(try await b.acquire(Make.request(names[0], contention: .fail)).isBusy)
            #expect(try await a.release(held[2].key) == .released)
            #expect(await signals.receive(.granted(waiter.id)))
            #expect(try await b.acquire(waiter).token != nil)
            #expect(try await a.release(held[0].key) == .released)
        }
        #expect(try await a.release(held[1].key) == .released)
        #expect(try await b.release(waiter.key) == .released)
    }

    @Test(.row("R12"))
    func `a lock whose last waiter left is renewed and released during a slot migration`() async throws {
        let servers = try await RedisClusterServers()
        let names = try self.names(3)
        let (from, to) = try self.target(servers)
        let (a, b) = (try self.store(servers), try self.store(servers))
        let held = names.map { Make.request($0, lease: .seconds(30)) }
        for request in held { #expect(try await a.acquire(request).token != nil) }
        for request in held.prefix(2) {
            let waiter = Make.request(request.resource, lease: .seconds(30))
            #expect(try await b.acquire(waiter).queued != nil)
            #expect(try await b.withdraw(waiter.key) == .withdrawn)
        }
        try await servers.move(slotOf: "x", to: to) {
            // The first has moved already.
            try Self.migrate([names[0].name, "hf:{\(names[0].name)}:h"], from: from, to: to)
            for request in held {
                let replies = try await a.renew([Renewal(key: request.key, lease: .seconds(30))])
                #expect(replies == [.renewed(revokeRequested: false)])
                #expect(try await a.release(request.key) == .released)
            }
        }
    }

    @Test(.row("R12"))
    func `a lock in update mode is upgraded to exclusive during a slot migration`() async throws {
        let servers = try await RedisClusterServers()
        let names = try self.names(2)
        let (_, to) = try self.target(servers)
        let a = try self.store(servers)
        let (x, u) = (
            Make.request(names[0], lease: .seconds(30)), Make.request(names[1], mode: .update, lease: .seconds(30))
        )
        #expect(try await a.acquire(x).token != nil)
        let before = try #require(try await a.acquire(u).token)
        try await servers.move(slotOf: "x", to: to) {
            guard case .converted(let token) = try await a.convert(Conversion(u.key, to: .exclusive)) else {
                Issue.record("it stays in update mode")
                return
            }
            #expect(token > before)
            // The other way takes keys that cannot be made there: an error that leaves all as it was.
            let error = await #expect(throws: LockError.self) {
                try await a.convert(Conversion(x.key, to: .shared))
            }
            #expect(error?.code == .storeUnavailable)
            let replies = try await a.renew([x, u].map { Renewal(key: $0.key, lease: .seconds(30)) })
            #expect(replies == Array(repeating: .renewed(revokeRequested: false), count: 2))
        }
        guard case .converted = try await a.convert(Conversion(x.key, to: .shared)) else {
            Issue.record("it stays exclusive")
            return
        }
        #expect(try await a.release(x.key) == .released)
        #expect(try await a.release(u.key) == .released)
    }

    @Test(.row("R12"))
    func `during a slot migration, a reader at the head of the queue gets the lock before the writer behind it`()
        async throws
    {
        let servers = try await RedisClusterServers()
        let name = try self.names(1)[0]
        let (from, to) = try self.target(servers)
        let (a, b, c) = (try self.store(servers), try self.store(servers), try self.store(servers))
        let holder = Make.request(name, lease: .seconds(30))
        let reader = Make.request(name, mode: .shared, lease: .seconds(30), claimTimeout: .seconds(5))
        let writer = Make.request(name, lease: .seconds(30), claimTimeout: .seconds(5))
        #expect(try await a.acquire(holder).token != nil)
        #expect(try await b.acquire(reader).queued?.position == 0)
        #expect(try await c.acquire(writer).queued?.position == 1)
        let (toReader, toWriter) = (Signals(of: b), Signals(of: c))
        try await servers.move(slotOf: "x", to: to) {
            #expect(try await a.release(holder.key) == .released)
            // It cannot be made a holder there: it is told to ask, and gets the lock where the slot goes.
            let told = await toReader.first(within: .seconds(60)) {
                $0 == .check(reader.id, after: .zero) || $0 == .granted(reader.id)
            }
            #expect(told != nil, "nobody told it")
            try Self.migrate(["hf:{\(name.name)}:h"], from: from, to: to)
            #expect(try await b.acquire(reader).token != nil)
            #expect(try await c.acquire(writer).token == nil, "a writer beside a reader")
            #expect(await toWriter.first(within: .milliseconds(100)) { $0 == .granted(writer.id) } == nil)
            #expect(try await b.release(reader.key) == .released)
            try await eventually("the writer never gets it") { try await c.acquire(writer).token != nil }
        }
        #expect(try await c.release(writer.key) == .released)
    }

    @Test(.row("R12"))
    func `a request for a lock with a key on the old node copies nothing, and waits until that key has moved`()
        async throws
    {
        let servers = try await RedisClusterServers()
        let name = try self.names(1)[0]
        let (from, to) = try self.target(servers)
        try await withLockService(store: try self.store(servers)) { locks in
            let before = try await locks.withLock(name) { $0.fencingToken }
            try await servers.move(slotOf: "x", to: to) {
                async let token = locks.withLock(name) { $0.fencingToken }
                try await Task.sleep(for: .milliseconds(500))
                #expect(try to.execute("DBSIZE") == "0")
                try Self.migrate(["hf:{\(name.name)}:h"], from: from, to: to)
                #expect(try await token > before)
            }
        }
    }
}
