// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

/// Caches, locks and bus on one real server that fails.
@Suite("Faults of a shared cache", .fault, .timeLimit(.minutes(5)), .serialized)
struct SharedCacheFaultTests {
    private typealias Texts = SharedCache<String, String>

    @Test(.row("C11"))
    func `invalidations that are missed during a disconnection are recovered: no old value is returned later`()
        async throws
    {
        let server = try await RedisServer()
        try await withSharedCaches(3, url: server.url + "?timeout=5s") { caches in
            for round in 1...10 {
                let key = "k\(round % 3)"
                for cache in caches { #expect(try await cache.value(for: key) { "old" } == "old") }
                try server.execute("CLIENT", "KILL", "TYPE", "pubsub")
                // The message goes to whoever is subscribed at that moment: perhaps nobody.
                try await caches[0].set("new", for: key)
                for cache in caches {
                    try await eventually("it gives what was replaced") {
                        try await cache.value(for: key) { "other" } == "new"
                    }
                }
                try await caches[round % 3].remove(key)
                for cache in caches {
                    try await eventually("it gives what was removed") {
                        try await cache.value(for: key) { "old" } == "old"
                    }
                }
            }
        }
    }

    /// How a server fails.
    enum Outage: CaseIterable {
        case hangs, isGone

        func begin(_ server: RedisServer) { if self == .hangs { server.pause() } else { server.kill() } }

        func end(_ server: RedisServer) async throws {
            if self == .hangs { server.resume() } else { try await server.start() }
        }
    }

    /// How long loads take while a server fails, and how long it takes until it is used again.
    private struct Costs {
        var loads: [Duration] = []
        var recovery = Duration.zero

        /// What callers waited beyond what a load takes.
        var lost: Duration { self.loads.filter { $0 > .milliseconds(100) }.reduce(.zero, +) }
    }

    /// Has a server fail for a while, and loads keys one after the other.
    private func costs(of outage: Outage, _ server: RedisServer, _ cache: Texts, for time: Duration) async throws
        -> Costs
    {
        var costs = Costs()
        let name = SharedServers.uniqueName()
        outage.begin(server)
        let end = ContinuousClock.now.advanced(by: time)
        while ContinuousClock.now < end {
            let start = ContinuousClock.now
            #expect(try await cache.value(for: "\(name) \(costs.loads.count)") { "v" } == "v")
            costs.loads.append(start.duration(to: .now))
        }
        // What is only doubted, since no news come, is given and not loaded.
        #expect(try await cache.value(for: "before") { "2" } == "1")
        try await outage.end(server)
        let back = ContinuousClock.now
        try await eventually("it does not come back") {
            let text = SharedServers.uniqueName("after")
            _ = try await cache.value(for: text) { "v" }
            return try server.execute("EXISTS", "hfc:faults:\(text)").contains("1")
        }
        costs.recovery = back.duration(to: .now)
        return costs
    }

    @Test(.row("C9"), arguments: Outage.allCases, [300, 1000])
    func `a server that fails delays one load by its timeout, and the others hardly at all`(
        outage: Outage,
        milliseconds: Int
    ) async throws {
        let server = try await RedisServer()
        let timeout = Duration.milliseconds(milliseconds)
        let limit = timeout + .milliseconds(100)
        try await withSharedCaches(1, url: server.url + "?timeout=\(milliseconds)ms") { caches in
            let cache = caches[0]
            #expect(try await cache.value(for: "before") { "1" } == "1")
            func costs() async throws -> Costs {
                try await self.costs(of: outage, server, cache, for: timeout + .seconds(3))
            }
            // Tier, locks and the write fail together, in the time of one of them.
            try await measure("the longest load", within: limit) { try await costs().loads.max() ?? .zero }
            // From then on nobody waits: only now and then a moment, for whether it works again.
            try await measure("the total delay of all loads", within: limit + .milliseconds(700)) {
                try await costs().lost
            }
            try await measure("the first use of the server after its return", within: .seconds(3)) {
                try await costs().recovery
            }
            #expect(cache.statistics().unlockedFills > 0 && cache.statistics().tierFailures > 0)
        }
    }

    @Test(.row("C9"))
    func `a server that hangs during a load delays the caller by one timeout`() async throws {
        try await measure("a load with a timeout of 500 ms", within: .milliseconds(600)) {
            let server = try await RedisServer()
            let time = Mutex(Duration.zero)
            try await withSharedCaches(1, url: server.url + "?timeout=500ms") { caches in
                #expect(try await caches[0].value(for: "before") { "1" } == "1")
                let start = ContinuousClock.now
                let value = try await caches[0].value(for: "k") { _ in
                    server.pause()
                    return "v"
                }
                #expect(value == "v")
                time.withLock { $0 = start.duration(to: .now) }
                server.resume()
            }
            return time.withLock { $0 }
        }
    }

    @Test(.row("C8", "C9"))
    func `a caller that waits for another process to load is not delayed by a server that hangs meanwhile`()
        async throws
    {
        // Until it asks whether there is still anybody to wait for, and one timeout.
        try await measure("a load with a timeout of 500 ms", within: .milliseconds(1100)) {
            try await self.timeBesideALoad()
        }
    }

    /// How long who waits for another's load is held up by a server that hangs, with a timeout of half a second.
    private func timeBesideALoad() async throws -> Duration {
        let server = try await RedisServer()
        let time = Mutex(Duration.zero)
        try await withSharedCaches(2, url: server.url + "?timeout=500ms") { caches in
            let (isLoading, loading) = AsyncStream<Void>.makeStream()
            let (isOver, over) = AsyncStream<Void>.makeStream()
            try await withThrowingTaskGroup(of: String.self) { group in
                group.addTask {
                    try await caches[0].value(for: "k") {
                        loading.finish()
                        for await _ in isOver {}
                        return "first"
                    }
                }
                for await _ in isLoading {}
                group.addTask { try await caches[1].value(for: "k") { "second" } }
                // Long enough to stand in the queue.
                try await Task.sleep(for: .milliseconds(200))
                let start = ContinuousClock.now
                server.pause()
                let second = try await group.next()
                #expect(second == "second")
                time.withLock { $0 = start.duration(to: .now) }
                server.resume()
                over.finish()
                let first = try await group.next()
                #expect(first == "first")
            }
        }
        return time.withLock { $0 }
    }

    @Test(.row("C10"))
    func `none of 100 late values replaces a newer value or a removal`() async throws {
        let server = try await RedisServer()
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        let way = "redis://127.0.0.1:\(proxy.port)?timeout=1s"
        try await withSharedCaches(2, url: server.url + "?timeout=5s", locks: way, fillLease: .seconds(1)) { caches in
            let keys = (0..<100).map { "k\($0)" }
            let isOver = Flag()
            let (isLoading, loading) = AsyncStream<Void>.makeStream()
            try await withThrowingTaskGroup(of: Void.self) { group in
                for key in keys {
                    group.addTask {
                        let old = try await caches[0].value(for: key) {
                            loading.yield()
                            while !isOver.isUp { try await Task.sleep(for: .milliseconds(10)) }
                            return "old"
                        }
                        #expect(old == "old")
                    }
                }
                for await _ in isLoading.prefix(keys.count) {}
                // Asleep as far as its locks are concerned, so that they end while it loads.
                proxy.refuse()
                proxy.cut()
                for (number, key) in keys.enumerated() {
                    if number % 2 == 0 {
                        try await caches[1].remove(key)
                    } else {
                        let new = try await caches[1].value(for: key) { "new" }
                        #expect(new == "new")
                    }
                }
                isOver.raise()
                try await group.waitForAll()
            }
            for (number, key) in keys.enumerated() {
                let kept = number % 2 == 0 ? nil : "new"
                for cache in caches {
                    let got = try await cache.get(key)
                    #expect(got == kept, "\(key)")
                }
            }
            proxy.pass()
        }
    }

    /// Uses up all file descriptors of this process.
    private static func useUpDescriptors() -> [Int32] {
        var limit = rlimit()
        getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        limit.rlim_cur = min(limit.rlim_cur, 256)
        setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
        var used: [Int32] = []
        while case let file = open("/dev/null", O_RDONLY), file >= 0 { used.append(file) }
        return used
    }

    @Test(.row("C6"))
    func `without free file descriptors, a cache works locally, reports the cause, and reconnects later`() async {
        await #expect(processExitsWith: .success) {
            let server = try await RedisServer()
            try await withSharedCaches(1, url: server.url + "?timeout=500ms") { caches in
                let cache = caches[0]
                let before = try await cache.value(for: "before") { "1" }
                #expect(before == "1")
                // The server closes what is idle; to connect anew takes a descriptor.
                _ = try server.execute("CONFIG", "SET", "timeout", "1")
                var used = Self.useUpDescriptors()
                #expect(!used.isEmpty)
                try await Task.sleep(for: .seconds(3))
                // Those of the connections that were closed.
                used += Self.useUpDescriptors()
                for number in 0..<20 {
                    let value = try await cache.value(for: "during \(number)") { "v" }
                    #expect(value == "v")
                }
                #expect(cache.cached("before") == "1")
                do {
                    _ = try await cache.get("absent")
                    Issue.record("it was asked")
                } catch let error as CacheError {
                    #expect(error.code == .tierUnavailable)
                }
                #expect(cache.statistics().tierFailures > 0 && cache.statistics().unlockedFills > 0)
                for file in used { close(file) }
                try await eventually("it does not come back") {
                    let text = "after \(UInt64.random(in: 0...UInt64.max))"
                    _ = try await cache.value(for: text) { "v" }
                    return try server.execute("EXISTS", "hfc:faults:\(text)").contains("1")
                }
            }
        }
    }
}
