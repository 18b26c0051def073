// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Testing

/// Servers that go away, replies that do not come.
@Suite("Faults of a cache server", .fault, .timeLimit(.minutes(5)), .serialized)
struct FaultTests {
    /// A server, and a way to it on which replies can be lost.
    private struct LossyWay {
        let server: RedisServer
        let proxy: FaultProxy
        let tier: RedisCacheTier

        init() async throws {
            self.server = try await RedisServer()
            self.proxy = try FaultProxy(to: self.server.port, isFramed: false)
            self.tier = try CacheEntry.tier("redis://127.0.0.1:\(self.proxy.port)?timeout=10s")
        }

        /// Has a call's first copy arrive and its reply get lost.
        ///
        /// - Parameters:
        ///   - text: What the server shows when the copy arrived.
        ///   - meanwhile: What others do before the second copy is sent.
        func losing<Reply: Sendable>(
            until text: String,
            _ call: @escaping @Sendable () async throws -> Reply,
            meanwhile: () async throws -> Void = {}
        ) async throws -> Reply {
            self.proxy.dropReplies()
            let reply = Task { try await call() }
            try await eventually("the first copy did not arrive") {
                try self.server.execute("GET", "hfc:n:k").contains(text)
            }
            try await meanwhile()
            self.proxy.pass()
            self.proxy.cut()
            return try await reply.value
        }
    }

    @Test(.row("N5"))
    func `a conditional write whose reply was lost does not conflict with itself`() async throws {
        let way = try await LossyWay()
        let tier = way.tier
        for token in [0, 7] as [UInt64] {
            let seen = try #require(try await tier.put(CacheEntry.write("k", "first")).version)
            let reply = try await way.losing(until: "second") {
                try await tier.put(CacheEntry.write("k", "second", if: .version(seen), token: token))
            }
            #expect(reply == .written(version: try await tier.get("k").version))
            #expect(try #require(reply.version) > seen)
        }
        // What was only refused stays refused.
        let seen = try await tier.get("k").version
        let refused = Task { try await tier.put(CacheEntry.write("k", "third", if: .version(1))) }
        #expect(try await refused.value == .refused(version: seen))
    }

    @Test(.row("N5"))
    func `a conditional write whose reply was lost is rejected if another client changed the entry`() async throws {
        let way = try await LossyWay()
        let (tier, other) = (way.tier, try CacheEntry.tier(way.server.url))
        let seen = try #require(try await tier.put(CacheEntry.write("k", "first")).version)
        var latest: UInt64 = 0
        let reply = try await way.losing(until: "second") {
            try await tier.put(CacheEntry.write("k", "second", if: .version(seen), token: 7))
        } meanwhile: {
            latest = try #require(try await other.put(CacheEntry.write("k", "newer", token: 8)).version)
        }
        #expect(reply == .refused(version: latest))

        let newer = latest
        let removed = try await way.losing(until: "third") {
            try await tier.put(CacheEntry.write("k", "third", if: .version(newer), token: 9))
        } meanwhile: {
            latest = try await other.remove(["k"], in: "n", keepFor: .seconds(60))[0]
        }
        #expect(removed == .refused(version: latest))
        #expect(try await tier.get("k") == TierEntry(payload: nil, version: latest))
    }

    @Test(.row("N5"))
    func `a removal whose reply was lost is repeated, and returns the current version`() async throws {
        let way = try await LossyWay()
        let tier = way.tier
        // The server knows the script.
        _ = try await tier.remove(["other"], in: "n", keepFor: .seconds(60))
        _ = try await tier.put(CacheEntry.write("k", "first"))
        let versions = try await way.losing(until: "HFC2T") {
            try await tier.remove(["k"], in: "n", keepFor: .seconds(60))
        }
        #expect(try await tier.get("k").version == versions[0])
    }

    @Test(.row("C9"))
    func `a call to a server that is down fails within its timeout, and works when the server is back`() async throws {
        let server = try await RedisServer()
        let tier = try CacheEntry.tier(server.url + "?timeout=500ms")
        let first = try #require(try await tier.put(CacheEntry.write("k")).version)
        server.kill()
        let calls: [@Sendable () async throws -> Void] = [
            { _ = try await tier.get("k") }, { _ = try await tier.put(CacheEntry.write("k")) },
            { _ = try await tier.remove(["k"], in: "n", keepFor: .seconds(1)) },
            { _ = try await tier.invalidate(.all, in: "n", keepFor: .seconds(1)) },
            { _ = try await tier.marks(of: ["t"], in: "n") },
            { _ = try await tier.keys(in: "n", prefix: "", after: nil) },
            { try await RedisCacheBus(tier.connection).publish([1]) },
            { _ = try await tier.write((0..<100).map { CacheEntry.write("\($0)") }, in: "n") },
        ]
        try await measure("a call with a timeout of 500 ms", within: .milliseconds(600)) {
            var times: [Duration] = []
            for (number, call) in calls.enumerated() {
                let start = ContinuousClock.now
                let error = await #expect(throws: CacheError.self) { try await call() }
                times.append(start.duration(to: .now))
                #expect(error?.code == .tierUnavailable, "call \(number): \(error as Any)")
            }
            return times
        }
        // It may be back any moment, so that is no error of run().
        try await tier.run()
        try await server.start()
        try await eventually("it does not work again") { (try? await tier.get("k")) == .absent }
        let second = try #require(try await tier.put(CacheEntry.write("k", if: .version(first))).version)
        #expect(second > first)
    }

    @Test(.row("C9"))
    func `a server that restarts within the timeout of a call causes no error, and gets its scripts again`()
        async throws
    {
        let server = try await RedisServer()
        let tier = try CacheEntry.tier(server.url + "?timeout=10s")
        _ = try await tier.put(CacheEntry.write("k"))
        server.kill()
        let (read, written) = (
            Task { try await tier.get("k") }, Task { try await tier.put(CacheEntry.write("l", "2")) }
        )
        try await Task.sleep(for: .milliseconds(200))
        try await server.start()
        #expect(try await read.value == .absent)
        #expect(try await written.value.version != nil)
        try server.execute("SCRIPT", "FLUSH")
        let replies = try await tier.write((0..<50).map { CacheEntry.write("\($0)") }, in: "n")
        #expect(replies.allSatisfy { $0.version != nil })
        #expect(try await tier.invalidate(.all, in: "n", keepFor: .seconds(1)) > 0)
    }

    @Test(.row("C9"))
    func `a call to a server that does not respond ends at its timeout, and the next call gets its own reply`()
        async throws
    {
        let server = try await RedisServer()
        let tier = try CacheEntry.tier(server.url + "?timeout=300ms")
        for key in ["a", "b"] { _ = try await tier.put(CacheEntry.write(key, key)) }
        server.pause()
        try await measure("a call with a timeout of 300 ms", within: .milliseconds(400)) {
            let start = ContinuousClock.now
            let error = await #expect(throws: CacheError.self) { try await tier.get("a") }
            #expect(error?.code == .tierUnavailable)
            return start.duration(to: .now)
        }
        server.resume()
        try await eventually("it does not work again") { (try? await tier.get("b")) != nil }
        for key in ["a", "b"] { #expect(try await tier.get(key).payload == Array(key.utf8)) }
    }

    // MARK: - The bus

    @Test(.row("C11"))
    func `a disconnected subscription is reported and restored`() async throws {
        let server = try await RedisServer()
        let buses = try (0..<2).map { _ in RedisCacheBus(try RedisCacheConnection(url: server.url)) }
        try await running(buses) {
            let log = BusLog(buses[0])
            try await log.wait("for messages") { $0 == [.listening] }
            for round in 1...3 {
                try server.execute("CLIENT", "KILL", "TYPE", "pubsub")
                try await log.wait("the cut") { events in
                    events.count { $0 == .interrupted } == round && events.count { $0 == .listening } == round + 1
                }
                try await buses[1].publish([UInt8(round)])
                try await log.wait("the message") { $0.last == .message([UInt8(round)]) }
            }
            // Never twice the same.
            let states = log.events.filter { $0 == .interrupted || $0 == .listening }
            #expect(states == [.listening] + (1...3).flatMap { _ in [.interrupted, .listening] as [CacheBusEvent] })
        }
    }

    @Test(.row("C9"))
    func `a bus waits for a server that has not started yet, and for one that restarts`() async throws {
        let server = try await RedisServer()
        server.kill()
        let bus = RedisCacheBus(try RedisCacheConnection(url: server.url + "?timeout=300ms"))
        let log = BusLog(bus)
        try await running([bus]) {
            try await Task.sleep(for: .milliseconds(600))
            #expect(log.events == [])
            try await server.start()
            try await log.wait("the start") { $0 == [.listening] }
            server.kill()
            try await log.wait("the end") { $0 == [.listening, .interrupted] }
            try await server.start()
            try await log.wait("the return") { $0 == [.listening, .interrupted, .listening] }
            try await bus.publish([1])
            try await log.wait("a message") { $0.last == .message([1]) }
        }
    }

    @Test
    func `a tier and a bus use one connection each, and none when they are released`() async throws {
        let server = try await RedisServer()
        @Sendable func clients() throws -> Int {
            try server.execute("CLIENT", "LIST").split(separator: "\n").count { $0.contains("name=holdfast") }
        }
        weak var gone: RedisCacheConnection?
        do {
            let connection = try RedisCacheConnection(url: server.url)
            gone = connection
            let (tier, bus) = (try RedisCacheTier(connection), RedisCacheBus(connection))
            _ = try await tier.put(CacheEntry.write("k"))
            #expect(try clients() == 1)
            let log = BusLog(bus)
            try await running([bus]) {
                try await log.wait("for messages") { $0 == [.listening] }
                try await bus.publish([1])
                let count = try clients()
                #expect(count == 2)
            }
        }
        // Other tests start programs, which may inherit the sockets: what counts is that nobody keeps them here.
        #expect(gone == nil)
    }

    @Test(.row("R14"))
    func `a cache server without free memory rejects writes with a clear error`() async throws {
        let server = try await RedisServer(arguments: ["--maxmemory-policy", "noeviction"])
        let tier = try CacheEntry.tier(server.url)
        _ = try await tier.put(CacheEntry.write("k"))
        try server.execute("CONFIG", "SET", "maxmemory", "1")
        let error = await #expect(throws: CacheError.self) { try await tier.put(CacheEntry.write("k", "2")) }
        #expect(error?.code == .tierRefused && error?.message.contains("OOM") == true, "\(error as Any)")
        #expect(try await tier.get("k").payload == Array("1".utf8))
    }
}
