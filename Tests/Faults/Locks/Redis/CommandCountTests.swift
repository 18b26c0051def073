// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// How many commands locks take, on servers that nobody else asks.
@Suite("Number of Redis commands", .fault, .timeLimit(.minutes(5)), .serialized)
struct CommandCountTests {
    @Test
    func `a release hands the lock to the next waiter for a full lease, with one script and no message`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let (holder, waiter, last) = (Make.request("x"), Make.unasked(), Make.unasked())
        let token = try #require(try await store.acquire(holder).token)
        for request in [waiter, last] { #expect(try await store.acquire(request).queued != nil) }
        let log = HandOverLog(of: store)
        try server.execute("CONFIG", "RESETSTAT")
        let before = ContinuousClock.now
        #expect(try await store.release(holder.key) == .released)
        let after = ContinuousClock.now
        #expect(try server.scriptCalls() == 2, "NOSCRIPT once, then the text")
        #expect(try server.calls(of: "publish") == 0)
        let given = try #require(log.grants.first)
        #expect(given.id == waiter.id && given.token > token)
        #expect(given.since >= before && given.since <= after)
        // Who is next hears when to look, as it would by message.
        #expect(log.all.last == .check(last.id, after: .seconds(30)))
        let holders = try await store.status(of: "x").holders
        #expect(holders.map(\.reference) == [waiter.id.reference] && holders.map(\.isAccepting) == [false])
        #expect(try #require(holders[0].remaining) > .seconds(50))
        // Whoever asks all the same is told the same.
        #expect(try await store.acquire(waiter).token == given.token)
        #expect(try await store.release(holder.key) == .alreadyLost)
        #expect(try await store.status(of: "x").holders.map(\.reference) == [waiter.id.reference])
        try server.execute("CONFIG", "RESETSTAT")
        #expect(try await store.release(waiter.key) == .released)
        #expect(try server.calls(of: "evalsha") == 1)
        #expect(log.grants.map(\.id) == [waiter.id, last.id])
        // Nobody waits any more.
        try server.execute("CONFIG", "RESETSTAT")
        #expect(try await store.release(last.key) == .released)
        #expect(try server.calls(of: "evalsha") == 1)
        #expect(try server.calls(of: "set") == 1)
        #expect(try await store.status(of: "x").isFree)
        #expect(try server.execute("EXISTS", "x", "hf:{x}:q", "hf:{x}:w") == "0")
    }

    @Test
    func `services that share a store alternate with two scripts for each turn, and every token is new`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let tally = Tally()
        let (workers, rounds) = (6, 50)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<workers {
                group.addTask {
                    try await withLockService(store: store) { locks in
                        for _ in 0..<rounds {
                            try await locks.withLock("x") { lease in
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
        #expect(tally.value == workers * rounds && tally.refused == 0 && tally.overlaps == 0)
        let scripts = try server.scriptCalls()
        // Three for each turn before: to wait, to let go, and to accept.
        #expect(scripts < workers * rounds * 5 / 2, "\(scripts) scripts")
        #expect(try await store.status(of: "x").isFree)
    }

    @Test
    func `100 locks are renewed with each command, which reports lost locks and revocation requests`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let signals = Signals(of: store)
        let requests = (0..<1000).map { Make.request(Resource("r\($0)"), lease: .seconds(30)) }
        for request in requests { #expect(try await store.acquire(request).token != nil) }
        // Makes the store listen.
        #expect(try await store.acquire(Make.request("r0")).queued != nil)
        try server.execute("DEL", "r7")
        let asked = try await store.revoke("r9")
        #expect(asked.reached == 1)
        #expect(asked.asked.first?.reference == requests[9].id.reference)
        #expect(await signals.first { $0 == .revokeRequested(requests[9].id) } != nil)
        // The server knows the script, and the store that one server has all keys.
        _ = try await store.renew(requests.prefix(2).map { Renewal(key: $0.key, lease: .seconds(30)) })
        try server.execute("CONFIG", "RESETSTAT")
        let replies = try await store.renew(requests.map { Renewal(key: $0.key, lease: .seconds(60)) })
        let scripts = try server.execute("INFO", "commandstats").split(whereSeparator: \.isNewline)
            .filter { $0.hasPrefix("cmdstat_eval") }
        #expect(scripts.count == 1 && scripts[0].hasPrefix("cmdstat_evalsha:calls=10,"), "\(scripts)")
        #expect(replies[7] == .lost(.expired))
        #expect(replies[9] == .renewed(revokeRequested: true))
        #expect(replies.filter { $0 == .renewed(revokeRequested: false) }.count == 998)
        #expect(try #require(Int(server.execute("PTTL", "r3"))) > 50_000)
    }

    @Test
    func `one release wakes 50 readers with one command`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let holder = Make.request("x")
        let readers = (0..<50).map { _ in Make.request("x", mode: .shared, claimTimeout: .seconds(9)) }
        let writer = Make.request("x")
        #expect(try await store.acquire(holder).token != nil)
        for reader in readers { #expect(try await store.acquire(reader).queued != nil) }
        #expect(try await store.acquire(writer).queued?.position == 50)
        let signals = Signals(of: store)
        try server.execute("CONFIG", "RESETSTAT")
        #expect(try await store.release(holder.key) == .released)
        var told: Set<RequestID> = []
        for await signal in signals.stream {
            if case .granted(let id) = signal { told.insert(id) }
            // The writer behind them hears when they should have accepted, after all of them.
            if case .check(let id, after: let patience) = signal {
                #expect(id == writer.id)
                #expect(patience == .seconds(9))
                break
            }
        }
        #expect(told == Set(readers.map(\.id)))
        #expect(try server.execute("INFO", "commandstats").contains("cmdstat_evalsha:calls=1,"))
        let holders = try await store.status(of: "x").holders
        #expect(holders.map(\.reference) == readers.map(\.id.reference))
        #expect(Set(holders.map(\.fencingToken)).count == 50)
        #expect(holders.allSatisfy { $0.isAccepting })
    }

    @Test
    func `many locks are acquired at once with few commands`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        let requests = (0..<64).map { Make.request(Resource("lock\($0)")) }
        // The scripts are known, and messages on their way.
        let first = Make.request("first")
        _ = try await store.acquire(first)
        _ = try await store.release(first.key)
        // So is it that one server has all keys.
        _ = try await store.renew(requests.prefix(2).map { Renewal(key: $0.key, lease: .seconds(5)) })
        try server.execute("CONFIG", "RESETSTAT")
        let tokens = try await withThrowingTaskGroup(of: FencingToken?.self) { group in
            for request in requests { group.addTask { try await store.acquire(request).token } }
            return try await group.reduce(into: []) { if let token = $1 { $0.append(token) } }
        }
        #expect(tokens.count == 64)
        try await withThrowingTaskGroup(of: ReleaseReply.self) { group in
            for request in requests { group.addTask { try await store.release(request.key) } }
            for try await reply in group { #expect(reply == .released) }
        }
        #expect(try server.calls(of: "evalsha") < 128, "each lock took commands of its own")
    }

    @Test
    func `the release of a foreign lock wakes its waiters without polling`() async throws {
        let server = try await RedisServer()
        let store = try RedisLockStore(url: server.calm)
        try await self.listening(store)
        try server.execute("SET", "x", "theirs", "NX", "PX", "60000")
        let signals = Signals(of: store)
        let request = Make.request("x")
        let place = try #require(try await store.acquire(request).queued)
        #expect(place.checkAfter > .seconds(50), "the server tells")
        let before = try server.calls(of: "evalsha")
        try await Task.sleep(for: .milliseconds(500))
        #expect(try server.calls(of: "evalsha") == before, "nobody asks meanwhile")
        try server.execute("DEL", "x")
        #expect(await signals.receive(.check(request.id, after: .zero)))
        #expect(try await store.acquire(request).token != nil)
        #expect(try await store.release(request.key) == .released)
    }

    @Test
    func `the release of a foreign lock on a majority wakes its waiters without polling`() async throws {
        var servers: [RedisServer] = []
        for _ in 0..<3 { servers.append(try await RedisServer()) }
        let hosts = servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        let store = try RedisQuorumLockStore(url: "redis://\(hosts)?guard=off")
        for server in servers { try server.execute("SET", "x", "theirs", "NX", "PX", "60000") }
        let signals = Signals(of: store)
        let request = Make.request("x")
        var place = try #require(try await store.acquire(request).queued)
        // The first answers may come before the messages do.
        try await eventually("the servers do not tell") {
            place = try #require(try await store.acquire(request).queued)
            return place.checkAfter > .seconds(50)
        }
        let before = try servers.map { try $0.calls(of: "evalsha") }
        try await Task.sleep(for: .milliseconds(500))
        let after = try servers.map { try $0.calls(of: "evalsha") }
        #expect(after == before, "somebody asks meanwhile")
        for server in servers { try server.execute("DEL", "x") }
        #expect(await signals.receive(.check(request.id, after: .zero)))
        try await eventually("it never gets the lock") { try await store.acquire(request).token != nil }
        #expect(try await store.release(request.key) == .released)
    }

    private func listening(_ store: RedisLockStore) async throws {
        // Messages are on their way once somebody has waited.
        let (held, waiter) = (Make.request("warm"), Make.request("warm"))
        _ = try await store.acquire(held)
        _ = try await store.acquire(waiter)
        _ = try await store.withdraw(waiter.key)
        _ = try await store.release(held.key)
    }
}
