// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Handing over within one store: the answer to the release says who has the lock.
@Suite("Handing over within one store", .timeLimit(.minutes(15)))
struct HandOverTests {
    @Test
    func `a request that another store sends again is told of its grant there`() async throws {
        let redis = try await RedisSandbox()
        let (first, second) = (try redis.store(), try redis.store())
        let (holder, waiter) = (Make.request("x"), Make.request("x", claimTimeout: .seconds(30)))
        #expect(try await first.acquire(holder).token != nil)
        #expect(try await first.acquire(waiter).queued != nil)
        #expect(try await second.acquire(Make.request("x")).queued?.position == 1)
        #expect(try await second.acquire(waiter).queued?.position == 0)
        let signals = Signals(of: second)
        #expect(try await first.release(holder.key) == .released)
        #expect(await signals.first(within: .seconds(60)) { $0 == .granted(waiter.id) } != nil)
    }

    @Test
    func `who waits by another store, or does not accept unasked, is told by message and accepts, in order`()
        async throws
    {
        let redis = try await RedisSandbox()
        let (store, other) = (try redis.store(), try redis.store())
        let holder = Make.request("x")
        let (own, foreign, asking, last) = (
            Make.unasked(), Make.unasked(), Make.request("x", claimTimeout: .seconds(30)), Make.unasked()
        )
        var tokens = [try #require(try await store.acquire(holder).token)]
        for (request, its) in [(own, store), (foreign, other), (asking, store), (last, store)] {
            #expect(try await its.acquire(request).queued != nil)
        }
        let (log, signals, ownSignals) = (HandOverLog(of: store), Signals(of: other), Signals(of: store))
        #expect(try await store.release(holder.key) == .released)
        tokens.append(try #require(log.grants.first { $0.id == own.id }?.token))
        // Who is next has its message though it waits elsewhere.
        #expect(await signals.receive(.check(foreign.id, after: .seconds(30))))
        #expect(try await store.release(own.key) == .released)
        #expect(await signals.receive(.granted(foreign.id)))
        #expect(try await store.status(of: "x").holders.map(\.isAccepting) == [true])
        tokens.append(try #require(try await other.acquire(foreign).token))
        #expect(try await other.release(foreign.key) == .released)
        #expect(await ownSignals.receive(.granted(asking.id)))
        tokens.append(try #require(try await store.acquire(asking).token))
        // Whose grant it is does not matter, but who asks.
        #expect(try await other.release(asking.key) == .released)
        #expect(await ownSignals.receive(.granted(last.id)))
        tokens.append(try #require(try await store.acquire(last).token))
        #expect(log.grants.map(\.id) == [own.id])
        #expect(zip(tokens, tokens.dropFirst()).allSatisfy { $0 < $1 })
    }

    @Test
    func `readers are let in together, own and foreign ones, and the writer behind them waits`() async throws {
        let redis = try await RedisSandbox()
        let (store, other) = (try redis.store(), try redis.store())
        let holder = Make.request("x")
        let readers = (0..<4).map { _ in Make.unasked(mode: .shared) }
        let writer = Make.unasked()
        #expect(try await store.acquire(holder).token != nil)
        for (number, reader) in readers.enumerated() {
            #expect(try await (number == 2 ? other : store).acquire(reader).queued != nil)
        }
        #expect(try await store.acquire(writer).queued?.position == 4)
        let (log, signals) = (HandOverLog(of: store), Signals(of: other))
        #expect(try await store.release(holder.key) == .released)
        #expect(log.grants.map(\.id) == [readers[0].id, readers[1].id, readers[3].id])
        #expect(zip(log.grants, log.grants.dropFirst()).allSatisfy { $0.token < $1.token })
        #expect(log.all.last == .check(writer.id, after: .seconds(30)))
        #expect(await signals.receive(.granted(readers[2].id)))
        let holders = try await store.status(of: "x").holders
        #expect(holders.map(\.reference) == readers.map(\.id.reference))
        #expect(holders.map(\.isAccepting) == [false, false, true, false])
        #expect(holders.filter { !$0.isAccepting }.allSatisfy { $0.remaining ?? .zero > .seconds(50) })
        for reader in readers { #expect(try await store.release(reader.key) == .released) }
        #expect(log.grants.last?.id == writer.id)
        #expect(try await store.status(of: "x").holders.map(\.reference) == [writer.id.reference])
    }

    @Test
    func `permits are handed over within one store, one for one`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let held = (0..<2).map { _ in Make.request("p", mode: .permit(of: 2)) }
        let waiters = (0..<3).map { _ in Make.unasked("p", mode: .permit(of: 2)) }
        for request in held { #expect(try await store.acquire(request).token != nil) }
        for request in waiters { #expect(try await store.acquire(request).queued != nil) }
        let log = HandOverLog(of: store)
        #expect(try await store.release(held[0].key) == .released)
        #expect(log.grants.map(\.id) == [waiters[0].id])
        #expect(try await store.release(waiters[0].key) == .released)
        #expect(try await store.release(held[1].key) == .released)
        #expect(log.grants.map(\.id) == waiters.map(\.id))
        #expect(try await store.status(of: "p").holders.map(\.isAccepting) == [false, false])
    }

    @Test
    func `what vanishes after a hand-over makes the resource rest, as a holder does`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        let holder = Make.request("x")
        var waiter = Make.request("x", lease: .milliseconds(300), lockDelay: .seconds(20))
        waiter.acceptsUnasked = true
        #expect(try await store.acquire(holder).token != nil)
        #expect(try await store.acquire(waiter).queued != nil)
        #expect(try await store.release(holder.key) == .released)
        try await Task.sleep(for: .milliseconds(350))
        #expect(try await store.acquire(Make.request("x", contention: .fail)).isBusy)
        #expect(try await store.status(of: "x").restingFor != nil)
    }

    @Test
    func `a waiter that is cancelled as it is handed the lock lets it go at once`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try await withLockService(store: store) { first in
            try await withLockService(store: store) { second in
                for round in 0..<Trials.count(quick: 30, thorough: 120) {
                    let name = Resource("c\(round % 4)")
                    let lease = try await first.acquire(name, lease: .seconds(60))
                    let waiter = Task { try await second.withLock(name, lease: .seconds(60)) { _ in } }
                    try await eventually("nobody waits") { try await store.status(of: name).waiters.count == 1 }
                    // Before it, after it, and in between.
                    switch round % 3 {
                    case 0:
                        waiter.cancel()
                        for _ in 0..<(round / 3) { await Task.yield() }
                        await lease.release()
                    case 1:
                        await lease.release()
                        waiter.cancel()
                    default:
                        async let released: Void = { _ = await lease.release() }()
                        for _ in 0..<(round / 3 * 7) { await Task.yield() }
                        waiter.cancel()
                        await released
                    }
                    _ = await waiter.result
                    #expect(try await store.status(of: name).isFree, "round \(round)")
                }
            }
        }
    }

    @Test
    func `a waiter whose time is up as it is handed the lock lets it go at once, or has it`() async throws {
        let redis = try await RedisSandbox()
        let store = try redis.store()
        try await withLockService(store: store) { first in
            try await withLockService(store: store) { second in
                for round in 0..<Trials.count(quick: 10, thorough: 40) {
                    let lease = try await first.acquire("x", lease: .seconds(60))
                    let limit = Duration.milliseconds(20)
                    async let outcome: Void = second.withLock("x", lease: .seconds(60), waitingAtMost: limit) { _ in }
                    try await Task.sleep(for: limit - .milliseconds(5) + .microseconds(250 * round))
                    await lease.release()
                    do {
                        try await outcome
                    } catch let error as LockError {
                        // A busy machine's answer may come after the limit; what it grants is given back then.
                        #expect([.timeout, .storeUnavailable].contains(error.code))
                    }
                    try await eventually("it is still held, round \(round)") {
                        try await store.status(of: "x").isFree
                    }
                }
            }
        }
    }
}
