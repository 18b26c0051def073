// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import Testing
import ZooKeeperTestSupport

@testable import HoldfastZooKeeper

/// How many requests, connections and log lines a store may cause.
@Suite("Load on ZooKeeper servers", .fault, .timeLimit(.minutes(5)), .serialized)
struct ServerLoadTests {
    @Test("a release wakes one of 200 waiters", .row("Z8"))
    func oneWaiter() async throws {
        let server = try await ZooKeeperServer()
        let stores = try (0..<4).map { _ in try Fixture.store(server.hosts, "&session=60s") }
        let waiters = 200
        let signals = Cell<[StoreSignal]>([])
        let subscriptions = stores.map { $0.subscribe { signals.value.append($0) } }
        defer { for subscription in subscriptions { subscription.cancel() } }
        try await Fixture.running(stores) {
            var holder = (request: Fixture.request("herd"), store: stores[0])
            try #require(try await holder.store.acquire(holder.request).token != nil)
            var queue: [(request: LockRequest, store: ZooKeeperLockStore)] = []
            for number in 1...waiters {
                let next = (request: Fixture.request("herd"), store: stores[number % stores.count])
                try #require(try await next.store.acquire(next.request).queued != nil)
                queue.append(next)
            }
            // One for each, since the node before it is another store's; the holder watches its own.
            let watches = try #require(try server.number(after: "Total watches:", in: "wchs"))
            #expect((waiters...waiters + 1).contains(watches))
            let (received, start) = (try server.number(after: "Received: ", in: "srvr"), ContinuousClock.now)
            for (number, next) in queue.enumerated() {
                _ = try await holder.store.release(holder.request.key)
                try await eventually("number \(number) is not granted") {
                    signals.value.contains(.granted(next.request.id))
                }
                try #require(signals.value.count == number + 1)
                try #require(try await next.store.acquire(next.request).token != nil)
                holder = next
            }
            let calls = try #require(try server.number(after: "Received: ", in: "srvr")) - (try #require(received))
            // The delete, the list, the watch on the own node; and what sessions ask for by themselves.
            let beats = Int(Double(stores.count) * (start.duration(to: .now) / .milliseconds(100)))
            #expect(calls <= waiters * 4 + beats)
            _ = try await holder.store.release(holder.request.key)
        }
    }

    @Test("an uncontended lock takes three requests: create, list and delete")
    func requests() async throws {
        let server = try await ZooKeeperServer()
        let store = try Fixture.store(server.hosts, "&session=10s")
        try await Fixture.running([store]) {
            // The nodes on the way.
            let first = Fixture.request("free")
            _ = try await store.acquire(first)
            _ = try await store.release(first.key)
            let (received, start) = (
                try #require(try server.number(after: "Received: ", in: "srvr")), ContinuousClock.now
            )
            for round in 0..<200 {
                let request = Fixture.request("free")
                guard case .granted = try await store.acquire(request) else {
                    Issue.record("round \(round): not granted")
                    return
                }
                #expect(try await store.release(request.key) == .released)
            }
            // All releases have arrived when this is answered.
            #expect(try await store.status(of: "free").isFree)
            let calls = try #require(try server.number(after: "Received: ", in: "srvr")) - received
            // What a session asks for by itself, the words above, and the status.
            let others = Int(start.duration(to: .now) / .milliseconds(100)) + 10
            #expect((600...600 + others).contains(calls), "\(calls) requests for 200 locks")
        }
    }

    @Test func `a try of a new lock creates none of the nodes above it again`() async throws {
        let server = try await ZooKeeperServer()
        let store = try Fixture.store(server.hosts)
        try await Fixture.running([store]) {
            _ = try await store.acquire(Fixture.request("cache/prices/warm"))
            let before = try #require(try server.number(after: "Received: ", in: "srvr"))
            for number in 0..<100 {
                var request = Fixture.request("cache/prices/\(number)")
                request.contention = .fail
                try #require(try await store.acquire(request).token != nil)
            }
            // Two lists and two creates for each lock, later a watch of its node, and some heartbeats.
            #expect(try #require(try server.number(after: "Received: ", in: "srvr")) - before < 600)
        }
    }

    @Test func `a new lock takes no write that fails, and a lock that exists takes one only at first`() async throws {
        let server = try await ZooKeeperServer()
        let settings = "&session=60s"
        let (store, other) = (try Fixture.store(server.hosts, settings), try Fixture.store(server.hosts, settings))
        try await Fixture.running([store, other]) {
            // A token is the number of a transaction, and a write that fails has a number too.
            func cycle(_ resource: Resource, in store: ZooKeeperLockStore) async throws -> Int {
                let request = Fixture.request(resource)
                let token = try #require(try await store.acquire(request).token)
                _ = try await store.release(request.key)
                return Int(token.rawValue)
            }
            _ = try await cycle("orders/other", in: other)
            let warm = try await cycle("orders/warm", in: store)
            let new = try await cycle("orders/new", in: store)
            let known = try await cycle("orders/new", in: store)
            let foreign = try await cycle("orders/new", in: other)
            let again = try await cycle("orders/new", in: other)
            // Each has the release before it and its own node.
            #expect([new - warm, known - new, foreign - known, again - foreign] == [3, 2, 3, 2])
        }
    }

    @Test("concurrent checks with the leader share one call")
    func word() async throws {
        let server = try await ZooKeeperServer()
        let store = try Fixture.store(server.hosts)
        try await Fixture.running([store]) {
            _ = try await store.acquire(Fixture.request("warm"))
            let connection = try #require(store.session.connection)
            let before = try #require(try server.number(after: "Received: ", in: "srvr"))
            let now = ContinuousClock.now
            await withTaskGroup(of: Bool.self) { group in
                for _ in 0..<200 {
                    group.addTask {
                        // Nobody can confirm that for so long.
                        await store.session.confirm(
                            connection,
                            isKeptUntil: now.advanced(by: .seconds(3600)),
                            by: now.advanced(by: .milliseconds(500))
                        )
                    }
                }
                for await isKept in group { #expect(!isKept) }
            }
            let calls = try #require(try server.number(after: "Received: ", in: "srvr")) - before
            #expect(calls < 150)
        }
    }

    @Test("a waiter that finds a lock in another layout is notified, and its store does not poll")
    func otherLayout() async throws {
        let server = try await ZooKeeperServer()
        let (holder, waiter) = (try Fixture.store(server.hosts), try Fixture.store(server.hosts))
        let signals = Signals(of: waiter)
        try await Fixture.running([holder, waiter]) {
            let (held, next) = (Fixture.request("s"), Fixture.request("s"))
            try #require(try await holder.acquire(held).token != nil)
            try #require(try await waiter.acquire(next).queued != nil)
            let strange = "/locks/s/0123456789abcdef0123456789abcdef__lock__"
            let made = await (try holder.connect()).reply(
                to: .create(path: strange, data: [], kind: .ephemeralSequential)
            )
            #expect(made.code == .ok)
            let before = try #require(try server.number(after: "Received: ", in: "srvr"))
            let start = ContinuousClock.now
            _ = try await holder.release(held.key)
            #expect(await signals.first(within: .seconds(60)) { $0 == .check(next.id, after: .zero) } != nil)
            try await Task.sleep(for: .seconds(2))
            // The two sessions ask for a sign of life each 160 ms.
            let beats = Int(2 * (start.duration(to: .now) / .milliseconds(160)))
            #expect(try #require(try server.number(after: "Received: ", in: "srvr")) - before < beats + 20)
            let error = await #expect(throws: LockError.self) { _ = try await waiter.acquire(next) }
            #expect(error?.code == .storeRefused)
        }
    }

    @Test("a server that is down causes little CPU load, and calls end with an error", .row("Z11"))
    func down() async throws {
        let server = try await ZooKeeperServer()
        let lines = Cell(0)
        ZooKeeperLog.observe(upTo: .info) { _, _ in lines.add(1) }
        defer { ZooKeeperLog.observe(nil) }
        let store = try Fixture.store(server.hosts, "&session=2s&timeout=500ms")
        try await Fixture.running([store]) {
            try #require(try await Fixture.insist(store, Fixture.request("down")).token != nil)
            server.kill()
            let killed = ContinuousClock.now
            let answers = Cell<[Duration]>([])
            try await measure("the CPU time in 3 s without a server", within: .seconds(1)) {
                let (cpu, start) = (Self.processorTime, ContinuousClock.now)
                let connections = try Self.connectionsSoFar()
                while start.duration(to: .now) < .seconds(3) {
                    let asked = ContinuousClock.now
                    let error = await #expect(throws: LockError.self) {
                        _ = try await store.acquire(Fixture.request("other"))
                    }
                    #expect(error?.code == .storeUnavailable)
                    answers.value.append(asked.duration(to: .now))
                }
                // The library waits for a sixtieth of the session between two tries.
                let tries = try Self.connectionsSoFar() - connections
                #expect((1...200).contains(tries), "\(tries) tries in 3 s")
                return Self.processorTime - cpu
            }
            // Ten in ten seconds, and the number of those that were not passed on; there are some.
            let windows = Int(killed.duration(to: .now) / .seconds(10)) + 2
            #expect((1...12 * windows).contains(lines.value))
            try await measure("the error without a server", within: .seconds(4), tries: 1) { answers.value }
            try await server.start()
            #expect(try await Fixture.insist(store, Fixture.request("other")).token != nil)
        }
    }

    @Test("a store that is running ends when the servers reject its session")
    func refusedLater() async throws {
        let server = try await ZooKeeperServer()
        server.kill()
        let url = "zookeeper://\(server.hosts)/locks?session=90s&sharing=no&timeout=300ms"
        let store = try ZooKeeperLockStore(url: url)
        let outcome = Cell<LockError.Code?>(nil)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                do { try await store.run() } catch let error as LockError { outcome.value = error.code }
            }
            // Longer than it waits for a first connection.
            for _ in 0..<3 {
                await #expect(throws: LockError.self) { _ = try await store.acquire(Fixture.request("x")) }
            }
            #expect(outcome.value == nil)
            try await server.start()
            // A server that has just begun may take a connection and never answer; two thirds of the session later the
            // library tries again.
            try await eventually("it runs on", within: .seconds(150)) { outcome.value == .storeRefused }
            group.cancelAll()
            try await group.waitForAll()
        }
    }

    @Test("credentials that are rejected at the start give an error, without further attempts", .row("Z12"))
    func refusedCredentials() async throws {
        let server = try await ZooKeeperServer()
        var settings = try ZooKeeperConfiguration(url: Fixture.url("anna:secret@\(server.hosts)")).sessionSettings
        // Servers take every user of `digest`, and nothing that they have no plug-in for.
        settings.scheme = "unheard-of"
        let session = Session(settings)
        try await eventually("it is not over") {
            _ = try? await session.connect(by: .now.advanced(by: .seconds(2)))
            return session.isOver
        }
        for _ in 0..<2 {
            let error = await #expect(throws: LockError.self) {
                _ = try await session.connect(by: .now.advanced(by: .seconds(2)))
            }
            #expect(error?.code == .storeRefused)
            #expect(error?.message.contains("refused the user") == true)
            #expect(error?.message.contains("secret") == false)
        }
        try await eventually("still connected") { try !server.command("cons").contains("sid=0x") }
        let before = try #require(try server.number(after: "Received: ", in: "srvr"))
        try await Task.sleep(for: .seconds(1))
        // The question itself counts; each try would be one more at least.
        #expect(try #require(try server.number(after: "Received: ", in: "srvr")) - before <= 1)
        await session.close(draining: .zero)
    }

    /// How many connections this machine has asked for since it was started, those of other programs included.
    private static func connectionsSoFar() throws -> Int {
        let lines = (OverlapLog.text(of: "/proc/net/snmp") ?? "").split(separator: "\n").filter { $0.hasPrefix("Tcp:") }
        let columns = try #require(lines.first).split(separator: " ")
        let index = try #require(columns.firstIndex(of: "ActiveOpens"))
        let counts = try #require(lines.last).split(separator: " ")
        return try #require(Int(counts[index]))
    }

    /// What this process has used so far.
    private static var processorTime: Duration {
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        return .seconds(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec)
            + .microseconds(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec)
    }
}
