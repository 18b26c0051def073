// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Requests that arrive after their sender gave up: on one server, and on a majority of three.
@Suite("Requests that arrive late", .fault, .timeLimit(.minutes(5)), .serialized)
struct LateRequestTests {
    /// A store whose connections are made and whose scripts are known, so that the next request is one script on each.
    private func warm(_ way: ProxiedServers) async throws -> any LockStore {
        let store = try way.store(timeout: .seconds(1))
        let request = Make.request("warm")
        try await eventually("no connections") {
            guard (try? await store.acquire(request).token) != nil else { return false }
            return try way.servers.allSatisfy { try $0.execute("EXISTS", "warm") == "1" }
        }
        #expect(try await store.release(request.key) == .released)
        return store
    }

    @Test(.row("R17"), arguments: [1, 3], [LockRequest.Contention.fail, .queue])
    func `a request that arrives on an old connection after its withdrawal acquires nothing`(
        count: Int,
        contention: LockRequest.Contention
    ) async throws {
        let way = try await ProxiedServers(count)
        let store = try await self.warm(way)
        for proxy in way.proxies { proxy.holdPresent() }
        let request = Make.request("x", lease: .seconds(40), contention: contention)
        let error = await #expect(throws: LockError.self) { try await store.acquire(request) }
        #expect(error?.code == .storeUnavailable)
        try await eventually("the withdrawal never arrives") {
            _ = try? await store.withdraw(request.key)
            return try way.servers.allSatisfy { try $0.execute("EXISTS", "hf:{x}:t:\(request.id.secret)") == "1" }
        }
        #expect(try way.lack("x") && way.lack("hf:{x}:q"))
        try await way.letArrive()
        #expect(try way.lack("x") && way.lack("hf:{x}:q"), "an orphan is left")
        let next = Make.request("x", contention: .fail)
        #expect(try await way.direct().acquire(next).token != nil)
    }

    @Test(.row("R17"), arguments: [1, 3])
    func `a delayed first copy of a request acquires nothing after the retry was granted and released`(
        count: Int
    ) async throws {
        let way = try await ProxiedServers(count)
        let other = try way.direct()
        try await withLockService(store: try await self.warm(way)) { locks in
            for proxy in way.proxies { proxy.holdPresent() }
            try await locks.withLock("x", lease: .seconds(40), waitingAtMost: .seconds(10)) { _ in }
            // More than a record remembers of those that ended.
            for _ in 0..<40 {
                let request = Make.request("x")
                #expect(try await other.acquire(request).token != nil)
                #expect(try await other.release(request.key) == .released)
            }
            try await way.letArrive()
            #expect(try way.lack("x"), "an orphan is left")
        }
    }

    @Test(.row("R17"))
    func `a request that arrives after its client is gone is not renewed, and expires with its lease`() async throws {
        let lease = Duration.seconds(2)
        try await measure("the lifetime of the abandoned lock, lease 2 s", within: lease + .milliseconds(100)) {
            let way = try await ProxiedServers(1)
            let request = Make.request("x", lease: lease)
            do {
                let store = try await self.warm(way)
                way.proxies[0].holdPresent()
                await #expect(throws: LockError.self) { try await store.acquire(request) }
            }
            let other = try way.direct()
            try await way.letArrive()
            let arrived = ContinuousClock.now
            #expect(try way.servers[0].execute("GET", "x") == request.id.secret)
            let waiter = Make.request("x")
            try await eventually("it never ends") { try await other.acquire(waiter).token != nil }
            return arrived.duration(to: .now)
        }
    }

    @Test(.row("R17"))
    func `a mode change that arrives after a later one has no effect, so that no reader overlaps a writer`()
        async throws
    {
        let way = try await ProxiedServers(1)
        let store = try await self.warm(way)
        let writer = Make.request("x", lease: .seconds(40))
        let first = try #require(await store.acquire(writer).token)
        way.proxies[0].holdPresent()
        await #expect(throws: LockError.self) { try await store.convert(Conversion(writer.key, to: .update)) }
        try await eventually("it cannot be changed again") {
            guard case .converted? = try? await store.convert(Conversion(writer.key, to: .update)) else { return false }
            return true
        }
        guard case .converted(let token) = try await store.convert(Conversion(writer.key, to: .exclusive)) else {
            Issue.record("the upgrade failed")
            return
        }
        #expect(token > first)
        try await way.letArrive()
        let other = try way.direct()
        let reader = Make.request("x", mode: .shared, contention: .fail)
        #expect(try await other.acquire(reader).token == nil, "a reader got in beside a writer")
        #expect(try await other.status(of: "x").holders.map(\.mode) == [.exclusive])
        // Another process that takes the grant up counts from the start, and is told.
        #expect(try await other.convert(Conversion(writer.key, to: .shared)) == .converted(token))
        #expect(try await other.acquire(reader).token != nil)
    }
}
