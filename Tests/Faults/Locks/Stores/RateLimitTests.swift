// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import RedisTestSupport
import Testing

@Suite("Rate limits on several Redis servers", .fault, .timeLimit(.minutes(5)))
struct RateLimitTests {
    @Test("On a cluster, they keep the contract", arguments: StoreContract.rateLimitCases)
    func cluster(_ promise: StoreContract.Case) async throws {
        let url = try await SharedRedisServers.cluster.value.url + "?timeout=10s"
        let prefix = SharedServers.uniqueName("rate") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: .seconds(5)) { try RedisLockStore(url: url) }
        )
    }

    @Test("Behind Sentinel, they keep the contract", arguments: StoreContract.rateLimitCases)
    func sentinel(_ promise: StoreContract.Case) async throws {
        let url = try await SharedRedisServers.sentinels.value.url + "?timeout=10s"
        let prefix = SharedServers.uniqueName("rate") + "/"
        try await promise.check(
            StoreContract.Subject(namePrefix: prefix, shortLease: .seconds(5)) { try RedisLockStore(url: url) }
        )
    }

    @Test("While a slot migrates, permits that were taken before and meanwhile count", .row("R12"))
    func migration() async throws {
        let servers = try await RedisClusterServers()
        let store = try RedisLockStore(url: "\(servers.url)?timeout=10s")
        let limit = try RateLimit(1, per: .seconds(3600), burst: 2)
        let slot = RedisSlot(of: "x")
        let names = try (0..<500_000).lazy.map { "n\($0)" }.filter { RedisSlot(of: $0) == slot }.prefix(2).map {
            try Resource($0)
        }
        let (old, new) = (names[0], names[1])
        #expect(try await store.takePermits(1, of: old, within: limit).remaining == 2)
        let from = try #require(try servers.owner(of: "x"))
        let others = try ["0", "1", "2", "3"].compactMap { try servers.owner(of: $0) }.filter { $0 !== from }
        try await servers.move(slotOf: "x", to: try #require(others.first)) {
            for (name, remaining) in [(old, 1), (new, 2), (new, 1)] {
                let decision = try await store.takePermits(1, of: name, within: limit)
                #expect(decision.remaining == remaining)
            }
        }
        #expect(try await store.takePermits(1, of: old, within: limit).remaining == 0)
        #expect(try await store.takePermits(1, of: new, within: limit).remaining == 0)
    }

    @Test("When a server hangs, a limiter follows its policy; when it is back, the server counts again")
    func outage() async throws {
        let server = try await RedisServer()
        try await withLockService(store: try RedisLockStore(url: server.url + "?timeout=10s")) { locks in
            let limit = try RateLimit(1, per: .seconds(3600), burst: 1)
            let (strict, lenient) = (
                try RateLimiter("a", limit: limit, on: locks),
                try RateLimiter("a", limit: limit, on: locks, duringOutages: .allow)
            )
            try await strict.acquire(2)
            #expect(try await !lenient.tryAcquire().isAllowed)
            // Just after an answer, the timeout of the store would apply.
            try await Task.sleep(for: .milliseconds(150))
            server.pause()
            let error = await #expect(throws: LockError.self) { try await strict.tryAcquire() }
            #expect(error?.code == .storeUnavailable)
            #expect(try await lenient.tryAcquire().isAllowed)
            server.resume()
            try await eventually("the server does not count again") { try await !lenient.tryAcquire().isAllowed }
            // A server without persistence forgets what was taken.
            try await server.restart()
            try await eventually("no permit is free") { (try? await strict.tryAcquire(2))?.isAllowed == true }
            try await eventually("the server does not count again") { try await !lenient.tryAcquire().isAllowed }
        }
    }
}
