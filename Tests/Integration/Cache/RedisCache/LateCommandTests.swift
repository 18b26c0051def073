// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("Commands of a cache that arrive late or twice", .timeLimit(.minutes(5)))
struct LateCommandTests {
    enum Change: CaseIterable {
        case set, create, remove, invalidate

        func make(on tier: RedisCacheTier) async throws {
            switch self {
            case .set: _ = try await tier.put(CacheEntry.write("k", "late"))
            case .create: _ = try await tier.put(CacheEntry.write("k", "late", if: .version(0)))
            case .remove: _ = try await tier.remove(["k"], in: "n", keepFor: .seconds(600))
            case .invalidate: _ = try await tier.invalidate(.all, in: "n", keepFor: .seconds(600))
            }
        }
    }

    enum End: CaseIterable {
        case timeout, reset, cancellation
    }

    @Test(arguments: Change.allCases, End.allCases)
    func `a command has no effect after its call has ended, also if the key has gone`(change: Change, end: End)
        async throws
    {
        let (bench, server) = (try await CacheBench.shared(), try await SharedServers.redis.value)
        let detour = try await Detour(to: server.port)
        let tier = try CacheEntry.tier(detour.url + "?timeout=\(end == .timeout ? 1 : 60)s", prefix: bench.tier.prefix)
        // The server knows the script.
        try await change.make(on: bench.tier)
        detour.keepRequest(containing: "EVALSHA")
        if end == .timeout {
            try await eventually { (try? await change.make(on: tier)) == nil && detour.hasRequest }
        } else {
            let call = Task { try await change.make(on: tier) }
            try await eventually { detour.hasRequest }
            if end == .cancellation { call.cancel() }
            detour.cut()
            try await call.value
        }
        let keys = [bench.at("n:k"), bench.at("{n}:m")]
        try bench.lose(keys)
        try await detour.deliver()
        #expect(try bench.ask("", ["EXISTS"] + keys) == "0")
    }

    @Test
    func `a call whose command arrives after its window sends it again`() async throws {
        let server = try await RedisServer()
        let tier = try CacheEntry.tier(server.url + "?timeout=60s")
        _ = try await tier.put(CacheEntry.write("k", "1"))
        try server.execute("CLIENT", "PAUSE", "1200", "WRITE")
        _ = try await tier.put(CacheEntry.write("k", "2"))
        #expect(try await tier.get("k").payload == Array("2".utf8))
    }

    @Test(arguments: [false, true])
    func `a set that is sent again does not undo what has happened since its first copy`(isRemoved: Bool) async throws {
        let (bench, server) = (try await CacheBench.shared(), try await SharedServers.redis.value)
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let tier = try CacheEntry.tier("redis://127.0.0.1:\(proxy.port)?timeout=60s", prefix: bench.tier.prefix)
        _ = try await tier.put(CacheEntry.write("k", "first"))
        proxy.dropReplies()
        let call = Task { try await tier.put(CacheEntry.write("k", "code")) }
        // A copy that has arrived too late is not run, and nothing is lost then.
        let end = ContinuousClock.now + .seconds(5)
        try await eventually { try await bench.tier.get("k").payload == Array("code".utf8) || .now > end }
        if isRemoved { _ = try await bench.tier.remove(["k"], in: "n", keepFor: .seconds(600)) }
        proxy.refuse()
        proxy.cut()
        proxy.pass()
        #expect((try? await call.value) == nil ? isRemoved : !isRemoved)
        #expect(try await bench.tier.get("k").payload == (isRemoved ? nil : Array("code".utf8)))
    }

    @Test(arguments: [false, true])
    func `a repeated write does not take an equal one of another process for its own`(isReplacedAgain: Bool)
        async throws
    {
        let (bench, server) = (try await CacheBench.shared(), try await SharedServers.redis.value)
        let detour = try await Detour(to: server.port)
        let tier = try CacheEntry.tier(detour.url + "?timeout=60s", prefix: bench.tier.prefix)
        let seen = try #require(try await bench.tier.put(CacheEntry.write("k", "free")).version)
        let write = CacheEntry.write("k", "taken", if: .version(seen))
        detour.keepRequest(containing: "EVALSHA")
        let call = Task { try await tier.put(write) }
        try await eventually { detour.hasRequest }
        let won = try #require(try await bench.tier.put(write).version)
        if isReplacedAgain { _ = try await bench.tier.put(CacheEntry.write("k", "next", if: .version(won))) }
        detour.cut()
        // After two changes, nothing tells whose the first one was.
        #expect((try? await call.value) == (isReplacedAgain ? nil : .refused(version: won)))
    }
}
