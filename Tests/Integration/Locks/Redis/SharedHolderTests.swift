// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Holders beside each other, as the server and plain Redlock libraries see them.
@Suite("Shared holders on Redis", .timeLimit(.minutes(15)))
struct SharedHolderTests {
    @Test
    func `a plain Redlock locker is kept out while readers hold, until the last lease ends`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let short = Make.request("x", mode: .shared, lease: .seconds(2))
        let long = Make.request("x", mode: .shared, lease: .seconds(60))
        #expect(try await store.acquire(long).token != nil)
        #expect(try await store.acquire(short).token != nil)
        #expect(try redis.execute("GET", redis.key("x")) == "hf:shared")
        #expect(try redis.execute("SET", redis.key("x"), "foreign", "NX", "PX", "1000") != "OK")
        #expect(try #require(try redis.number("PTTL", redis.key("x"))) > 10_000)
        // The one who ends last has gone, so the marker ends with the other.
        #expect(try await store.release(long.key) == .released)
        #expect(try #require(try redis.number("PTTL", redis.key("x"))) <= 2000)
        try await Task.sleep(for: .milliseconds(2050))
        #expect(try redis.execute("SET", redis.key("x"), "foreign", "NX", "PX", "60000") == "OK")
        let reply = try await store.acquire(Make.request("x", mode: .shared, contention: .fail))
        guard case .busy(let blockers) = reply else {
            Issue.record("a reader beside a foreign holder: \(reply)")
            return
        }
        #expect(blockers.map(\.reference) == [nil])
        #expect(try await store.release(short.key) == .alreadyLost)
        #expect(try redis.execute("GET", redis.key("x")) == "foreign")
    }

    @Test
    func `a dead reader's share ends with its own lease, though others renew theirs`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let signals = Signals(of: store)
        let dead = Make.request("x", mode: .permit(of: 2), lease: .seconds(5))
        let alive = Make.request("x", mode: .permit(of: 2), lease: .seconds(60))
        let next = Make.request("x", mode: .permit(of: 2), claimTimeout: .seconds(30))
        #expect(try await store.acquire(dead).token != nil)
        #expect(try await store.acquire(alive).token != nil)
        #expect(try await store.renew([Renewal(key: alive.key, lease: .seconds(60))]) != [.lost(.expired)])
        let place = try #require(try await store.acquire(next).queued)
        #expect(place.blockers.count == 2)
        #expect(place.checkAfter < .seconds(6))
        try await Task.sleep(for: place.checkAfter)
        // Whoever comes next sees that it ended, and hands its permit on.
        #expect(try await store.renew([Renewal(key: dead.key, lease: .seconds(30))]) == [.lost(.expired)])
        #expect(await signals.receive(.granted(next.id)))
        #expect(try await store.acquire(next).token != nil)
        let holders = try await store.status(of: "x").holders
        #expect(holders.map(\.reference) == [alive.id.reference, next.id.reference])
    }

    @Test
    func `who deletes the key has taken the lock from all readers, and nothing of them is left`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let readers = (0..<3).map { _ in Make.request("x", mode: .shared) }
        for reader in readers { #expect(try await store.acquire(reader).token != nil) }
        let updater = Make.request("x", mode: .update)
        #expect(try await store.acquire(updater).token != nil)
        let upgrade = Conversion(updater.key, to: .exclusive, contention: .queue)
        guard case .waiting = try await store.convert(upgrade) else {
            Issue.record("an upgrade beside readers does not wait")
            return
        }
        try redis.execute("DEL", redis.key("x"))
        let writer = Make.request("x", lease: .seconds(60))
        #expect(try await store.acquire(writer).token != nil)
        #expect(try redis.execute("GET", redis.key("x")) == writer.id.secret)
        let renewals = (readers + [updater]).map { Renewal(key: $0.key, lease: .seconds(9)) }
        #expect(try await store.renew(renewals) == Array(repeating: .lost(.expired), count: 4))
        #expect(try await store.convert(upgrade) == .lost)
        #expect(try await store.release(writer.key) == .released)
        // The number of its last change, for a minute.
        let change = redis.key("x", "t:\(updater.id.secret):c")
        let left = try redis.keys()
        #expect(left.filter { $0 != change } == [redis.key("x", "h")])
        #expect(try (redis.number("PTTL", change) ?? 0) <= 60_000)

        // The same when a foreigner's key is there at once.
        #expect(try await store.acquire(readers[0]).token != nil)
        try redis.execute("SET", redis.key("x"), "foreign", "PX", "60000")
        #expect(try await store.renew([renewals[0]]) == [.lost(.expired)])
        #expect(try redis.execute("GET", redis.key("x")) == "foreign")
        #expect(try redis.execute("EXISTS", redis.key("x", "s"), redis.key("x", "e")) == "0")
    }

    @Test
    func `no key lives for ever, whatever was held, waited for and asked about`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        var indexes: [String] = []
        for name in ["a", "b", "c"] as [Resource] {
            let reader = Make.request(name, mode: .shared)
            #expect(try await store.acquire(reader).token != nil)
            let waiter = Make.request(name, fairness: .barging, holding: [reader.id.reference])
            #expect(try await store.acquire(waiter).queued != nil)
            #expect(try await store.waits(of: waiter.owner, for: name).map(\.resource) == [name])
            _ = try await store.withdraw(Make.request(name).key)
            indexes.append("hf:o:{\(waiter.owner.id)}")
        }
        let keys = try redis.keys() + indexes
        #expect(keys.count == 3 * 8)
        for key in keys {
            let life = try #require(try redis.number("PTTL", key))
            #expect((1...172_800_000).contains(life), "\(key)")
        }
    }

    @Test
    func `many readers hold, renew and leave`() async throws {
        let count = Trials.count(quick: 250, thorough: 1000)
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let readers = (0..<count).map { _ in Make.request("x", mode: .shared, lease: .seconds(120)) }
        for reader in readers { #expect(try await store.acquire(reader).token != nil) }
        let reply = try await store.acquire(Make.request("x", contention: .fail))
        guard case .busy(let blockers) = reply else {
            Issue.record("a writer beside readers: \(reply)")
            return
        }
        // Those whose leases end first; readers of one millisecond end together.
        #expect(blockers.count == 100)
        #expect(Set(blockers.map(\.reference)).isSubset(of: readers.prefix(200).map(\.id.reference)))
        #expect(try await store.status(of: "x").holders.map(\.reference) == readers.map(\.id.reference))
        let replies = try await store.renew(readers.map { Renewal(key: $0.key, lease: .seconds(120)) })
        #expect(replies.allSatisfy { $0 == .renewed(revokeRequested: false) })
        #expect(try await store.revoke("x").asked.count == count)
        for reader in readers.dropLast(100) { #expect(try await store.release(reader.key) == .released) }
        #expect(try await store.forceRelease("x").count == 100)
        for reader in readers.suffix(100) { #expect(try await store.acquire(reader) == .finished) }
        #expect(try redis.execute("EXISTS", redis.key("x"), redis.key("x", "s"), redis.key("x", "e")) == "0")
    }
}
