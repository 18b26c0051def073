// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Handing over within one store when answers are lost, or when others have a say.
@Suite("Hand-overs with lost replies", .fault, .timeLimit(.minutes(5)), .serialized)
struct HandOverFaultTests {
    /// Has a store connected, and the server know the scripts, so that the next release is one command.
    private func warm(_ store: any LockStore) async throws {
        let (holder, waiter) = (Make.request("warm"), Make.unasked("warm"))
        try await eventually("no lock") { (try? await store.acquire(holder).token) ?? nil != nil }
        #expect(try await store.acquire(waiter).queued != nil)
        for request in [holder, waiter] { #expect(try await store.release(request.key) == .released) }
    }

    @Test(.row("N5"))
    func `after a release whose reply was lost, all waiters check the lock, and the next one gets it`() async throws {
        let way = try await ProxiedServers(1)
        let store = try way.store(timeout: .seconds(1))
        let (holder, waiter, last) = (Make.request("x", lease: .seconds(60)), Make.unasked(), Make.unasked())
        try await self.warm(store)
        #expect(try await store.acquire(holder).token != nil)
        for request in [waiter, last] { #expect(try await store.acquire(request).queued != nil) }
        let log = HandOverLog(of: store)
        way.proxies[0].dropReplies()
        await #expect(throws: LockError.self) { try await store.release(holder.key) }
        way.proxies[0].pass()
        #expect(log.grants.isEmpty)
        for request in [waiter, last] {
            #expect(log.all.contains { if case .check(request.id, after: _) = $0 { true } else { false } })
        }
        try await eventually("not told") { (try? await store.acquire(waiter).token) ?? nil != nil }
        let holders = try await way.direct().status(of: "x").holders
        #expect(holders.map(\.reference) == [waiter.id.reference])
    }

    @Test(.row("N5"))
    func `after a release that was sent twice, the next waiter asks the server for its lease`()
        async throws
    {
        let way = try await ProxiedServers(1)
        let store = try way.store(timeout: .seconds(5))
        let (holder, waiter) = (Make.request("x", lease: .seconds(60)), Make.unasked())
        try await self.warm(store)
        #expect(try await store.acquire(holder).token != nil)
        #expect(try await store.acquire(waiter).queued != nil)
        let log = HandOverLog(of: store)
        let before = try way.scripts()[0]
        way.proxies[0].dropReplies()
        async let reply = store.release(holder.key)
        try await eventually("it was not sent") { try way.scripts()[0] > before }
        way.proxies[0].cut()
        way.proxies[0].pass()
        #expect(try await reply == .released)
        #expect(log.grants.isEmpty)
        #expect(log.all.contains { if case .check(waiter.id, after: _) = $0 { true } else { false } })
        #expect(try await store.acquire(waiter).token != nil)
    }

    @Test(.row("N5"))
    func `after a release whose reply was lost, the next waiter in the same process gets the lock`() async throws {
        let way = try await ProxiedServers(1)
        let store = try way.store(timeout: .milliseconds(500))
        try await self.warm(store)
        try await withLockService(store: store) { first in
            try await withLockService(store: store) { second in
                let lease = try await first.acquire("x", lease: .seconds(60))
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { try await second.withLock("x", lease: .seconds(60)) { _ in } }
                    try await eventually("nobody waits") { try await store.status(of: "x").waiters.count == 1 }
                    way.proxies[0].dropReplies()
                    _ = await lease.release()
                    way.proxies[0].pass()
                    try await measure("the grant after the release", within: .seconds(10), tries: 1) {
                        let started = ContinuousClock.now
                        try await group.waitForAll()
                        return started.duration(to: .now)
                    }
                }
            }
        }
    }

    @Test
    func `with replicas or a majority, a release does not grant the lock to a waiter that has not asked again`()
        async throws
    {
        let master = try await RedisServer()
        let replica = try await RedisServer(arguments: ["--replicaof", "127.0.0.1 \(master.port)"])
        try await eventually("no replica") {
            try replica.execute("INFO", "replication").contains("master_link_status:up")
        }
        let way = try await ProxiedServers(3)
        let stores: [any LockStore] = [
            try RedisLockStore(url: master.url + "?replicas=1&timeout=10s"), try way.direct(),
        ]
        for store in stores {
            let waiter = Make.unasked()
            var holder = Make.request("x", contention: .fail)
            try await eventually("no lock") {
                holder = Make.request("x", contention: .fail)
                return (try? await store.acquire(holder).token) != nil
            }
            #expect(try await store.acquire(waiter).queued != nil)
            let (log, signals) = (HandOverLog(of: store), Signals(of: store))
            #expect(try await store.release(holder.key) == .released)
            #expect(
                await signals.first { signal in
                    switch signal {
                    case .granted(waiter.id), .check(waiter.id, after: _): true
                    case _: false
                    }
                } != nil
            )
            try await eventually("not granted") { try await store.acquire(waiter).token != nil }
            #expect(log.grants.isEmpty)
        }
    }
}
