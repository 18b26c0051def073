// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastPython
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// Shared caches whose entries another program reads and changes, here by plain commands.
@Suite("Caches shared with Python", .withPartners, .timeLimit(.minutes(5)))
struct SharingTests {
    /// A tier and two caches of one name, as if each were in a process of its own.
    private struct Bench {
        let server: RedisServer
        let name = SharedServers.uniqueName("products")
        let tier: PythonCacheTier
        let services: [CacheService]
        let caches: [SharedCache<Int, Int>]
        let locks: LockService

        init(_ partner: PythonPartner = .django(), server own: RedisServer? = nil) async throws {
            let server = if let own { own } else { try await SharedServers.redis.value }
            let redis = try RedisCacheConnection(url: server.url + "?timeout=20s")
            let (tier, name) = (try PythonCacheTier(redis, partner: partner), self.name)
            let locks = try LockService(store: MemoryStore())
            self.services = try (0..<2).map { _ in try CacheService(tier: tier, locks: locks) }
            self.caches = try self.services.map { service in
                try service.sharedCache(name, codec: partner.codec()) { $0.options.timeToLive = .seconds(600) }
            }
            (self.server, self.tier, self.locks) = (server, tier, locks)
        }

        /// Runs the services beside a test that loads values.
        func running(_ body: @escaping @Sendable () async throws -> Void) async throws {
            try await withThrowingTaskGroup(of: Bool.self) { group in
                group.addTask {
                    try await self.locks.run()
                    return false
                }
                for service in self.services {
                    group.addTask {
                        try await service.run()
                        return false
                    }
                }
                group.addTask {
                    try await body()
                    return true
                }
                defer { group.cancelAll() }
                while try await group.next() == false {}
            }
        }

        /// What the partner reads at some keys.
        func values(_ keys: Range<Int>) throws -> [String] { try keys.map { try self.partner("GET", $0) } }

        /// Runs a command about the key of an entry, as the partner would.
        @discardableResult
        func partner(_ command: String, _ key: Int, _ rest: String...) throws -> String {
            try self.server.execute([command, ":1:\(self.name):\(key)"] + rest)
        }
    }

    @Test func `a value of the partner that Swift cannot read is replaced only on request`() async throws {
        let bench = try await Bench()
        try bench.partner("SET", 1, "other", "EX", "600")
        try await bench.running {
            #expect(try await bench.caches[0].value(for: 1) { 7 } == 7)
            #expect(try await bench.caches[0].value(for: 1) { 8 } == 7)
            await #expect(throws: CacheError.self) { try await bench.caches[1].update(1) { _ in 9 } }
            #expect(try bench.partner("GET", 1) == "other")
            try await bench.caches[1].set(10, for: 1)
            #expect(try bench.partner("GET", 1) == "10")
        }
    }

    @Test func `the partner finds plain values, and its changes are found`() async throws {
        let bench = try await Bench()
        try await bench.caches[0].set(41, for: 1)
        #expect(try bench.partner("GET", 1) == "41")
        try bench.partner("INCR", 1)
        #expect(try await bench.caches[1].get(1) == 42)
        try bench.partner("DEL", 1)
        #expect(try await bench.tier.read(["1"], in: bench.name).entries[0].payload == nil)
        // Memory keeps what it has until its end, because the partner sends no messages.
        #expect(try await bench.caches[0].get(1) == 41)
    }

    @Test(arguments: ["SET", "DEL"])
    func `a loaded value does not replace a later change of the partner`(_ command: String) async throws {
        let bench = try await Bench()
        try bench.partner("SET", 1, "1")
        let value = try await bench.caches[0].update(1) { _ in 10 }
        #expect(value == 10)
        let seen = try await bench.tier.read(["1"], in: bench.name).entries[0]
        if command == "SET" { try bench.partner("SET", 1, "2") } else { try bench.partner("DEL", 1) }
        let late = TierWrite(
            key: "1",
            payload: try #require(seen.payload),
            timeToLive: .seconds(60),
            condition: .version(seen.version)
        )
        guard case .refused(let version) = try await bench.tier.write([late], in: bench.name)[0] else {
            Issue.record("the value was replaced")
            return
        }
        #expect(version > seen.version)
        #expect(try bench.partner("GET", 1) == (command == "SET" ? "2" : "(nil)"))
    }

    @Test(arguments: ["remove", "set", "tag", "all"])
    func `a load is not stored after a change whose keys were lost`(_ change: String) async throws {
        let bench = try await Bench()
        let tagged = bench.caches[0].options.with { $0.tags = ["t"] }
        try await bench.running {
            _ = try await bench.caches[0].value(for: 1, options: tagged) {
                switch change {
                case "remove": try await bench.caches[1].remove(1)
                case "set": try await bench.caches[1].set(2, for: 1)
                case "tag": try await bench.caches[1].invalidate(tag: "t")
                default: try await bench.caches[1].invalidateAll()
                }
                let start = ":1:\(bench.name):"
                let isOfKey = ["remove", "set"].contains(change)
                let lost = isOfKey ? ["\(start)1", "hfp:n:\(start)1"] : ["hfp:m:\(start)", "hfp:t:\(start)t"]
                _ = try bench.server.execute(["DEL"] + lost)
                return 1
            }
            #expect(try bench.partner("EXISTS", 1) == "0")
            #expect(try await bench.caches[0].value(for: 1) { 3 } == 3)
            #expect(try bench.partner("EXISTS", 1) == "1")
        }
    }

    @Test func `an invalidated absence does not come back when the marks are lost`() async throws {
        let bench = try await Bench()
        let options = bench.caches[0].options.with { $0.negativeTimeToLive = .seconds(600) }
        try await bench.running {
            _ = try? await bench.caches[0].value(for: 1, options: options) { throw NotFound() }
            try await bench.caches[0].invalidateAll()
            try bench.server.execute("DEL", "hfp:m::1:\(bench.name):")
            #expect(try await bench.caches[1].value(for: 1) { 3 } == 3)
        }
    }

    @Test func `a server that evicts or is full forgets invalidated values, also without their notes`() async throws {
        let bench = try await Bench(server: RedisServer(arguments: ["--maxmemory-policy", "volatile-lru"]))
        let (server, cache) = (bench.server, bench.caches[0])
        try server.execute("SET", "other", "1", "EX", "600")
        for limit in ["1", "0"] { try server.execute("CONFIG", "SET", "maxmemory", limit) }
        for key in 0..<3 { try await cache.set(1, for: key, options: cache.options.with { $0.tags = ["t\(key)"] }) }
        try server.execute("DEL", "hfp:n::1:\(bench.name):0")
        try server.execute("CONFIG", "SET", "maxmemory-policy", "noeviction")
        try server.execute("CONFIG", "SET", "maxmemory", "1")
        try await cache.invalidate(tag: "t0")
        _ = await #expect(throws: CacheError.self) { try await cache.set(2, for: 1) }
        #expect(try (0..<3).map { try bench.partner("EXISTS", $0) } == ["0", "0", "1"])
        try await cache.invalidateAll()
        #expect(try bench.partner("EXISTS", 2) == "0")
    }

    @Test func `an update works on the value that the partner has changed`() async throws {
        let bench = try await Bench()
        let rounds = 50
        try bench.partner("SET", 1, "0")
        try await withThrowingTaskGroup(of: Void.self) { group in
            for cache in bench.caches {
                group.addTask { for _ in 0..<rounds { try await cache.update(1) { ($0 ?? 0) + 1 } } }
            }
            for _ in 0..<rounds { try bench.partner("INCR", 1) }
            try await group.waitForAll()
        }
        #expect(try bench.partner("GET", 1) == "\(3 * rounds)")
    }

    @Test func `one process loads for all, and all get what belongs to the value`() async throws {
        let (bench, loads) = (try await Bench(), LoadCount())
        try await bench.running {
            try await withThrowingTaskGroup(of: Int.self) { group in
                for cache in bench.caches {
                    group.addTask {
                        try await cache.value(for: 7, options: cache.options.with { $0.tags = ["odd"] }) {
                            loads.number.withLock { $0 += 1 }
                            return 7
                        }
                    }
                }
                for try await value in group { #expect(value == 7) }
            }
        }
        #expect(loads.number.withLock { $0 } == 1)
        #expect(try bench.partner("GET", 7) == "7")
        let entry = try await bench.tier.read(["7"], in: bench.name).entries[0]
        let envelope = try Envelope(entry.payload ?? [], for: "7", in: bench.name, limit: 100)
        #expect(envelope.tags == ["odd"] && envelope.freshFor > Duration.seconds(500).nanoseconds)
    }

    @Test func `the partner does not read what was invalidated`() async throws {
        let bench = try await Bench()
        let cache = bench.caches[0]
        let tagged = cache.options.with { $0.tags = ["low"] }
        for key in 0..<4 { try await cache.set(key, for: key, options: key < 2 ? tagged : nil) }
        try await cache.invalidate(tag: "low")
        #expect(try bench.values(0..<4) == ["(nil)", "(nil)", "2", "3"])
        try await cache.invalidate(prefix: "3")
        #expect(try bench.values(2..<4) == ["2", "(nil)"])
        // A value that was loaded before the invalidation is not shared.
        let reading = try await bench.tier.read(["9"], in: bench.name)
        try await cache.invalidateAll()
        var envelope = Envelope(codec: 8)
        (envelope.generation, envelope.payload) = (reading.marks.current, Array("9".utf8)[...])
        let late = TierWrite(
            key: "9",
            payload: envelope.encoded(for: "9", in: bench.name),
            timeToLive: .seconds(60),
            condition: .version(0)
        )
        #expect(try await bench.tier.write([late], in: bench.name) == [.refused(version: 0)])
        #expect(try bench.values(0..<10) == Array(repeating: "(nil)", count: 10))
    }

    @Test func `a value of the partner is fresh until it ends`() async throws {
        let bench = try await Bench()
        try bench.partner("SET", 1, "1", "PX", "100000")
        try bench.partner("SET", 2, "2")
        try bench.partner("RPUSH", 3, "a list")
        let entries = try await bench.tier.read(["1", "2", "3"], in: bench.name).entries
        let lives = try zip(entries, ["1", "2"]).map { entry, key in
            let envelope = try Envelope(entry.payload ?? [], for: key, in: bench.name, limit: 100)
            return Duration.nanoseconds(envelope.freshFor) - entry.age
        }
        #expect(lives[0] > .seconds(10) && lives[0] <= .seconds(100))
        #expect(lives[1] == .seconds(300))
        #expect(entries[2].payload == nil)
        // What is no value of a cache is never replaced by a loaded one.
        try await bench.running {
            let loaded = try await bench.caches[0].value(for: 3) { 3 }
            #expect(loaded == 3)
        }
        #expect(try bench.partner("LLEN", 3) == "1")
    }

    @Test(arguments: ["SET", "RPUSH"])
    func `a note that another program has overwritten is replaced`(_ command: String) async throws {
        let bench = try await Bench()
        try await bench.caches[0].set(1, for: 1)
        let before = try await bench.tier.read(["1"], in: bench.name).entries[0]
        let note = "hfp:n::1:\(bench.name):1"
        #expect(try bench.server.execute("DEL", note) == "1")
        try bench.server.execute(command, note, "something else")
        let after = try await bench.tier.read(["1"], in: bench.name).entries[0]
        #expect(after.version > before.version && after.payload != nil)
        #expect(try await bench.caches[1].get(1) == 1)
        #expect(try await bench.tier.read(["1"], in: bench.name).entries[0].version == after.version)
    }

    @Test func `stale and missing values are not on the server`() async throws {
        let bench = try await Bench()
        try await bench.caches[0].set(1, for: 1)
        try await bench.caches[0].expire(1)
        #expect(try bench.partner("GET", 1) == "(nil)")
        try await bench.running {
            await #expect(throws: NotFound.self) { try await bench.caches[0].value(for: 2) { throw NotFound() } }
            // The other process learns it without a load.
            await #expect(throws: NotFound.self) { try await bench.caches[1].value(for: 2) { 2 } }
        }
        #expect(try bench.partner("EXISTS", 2) == "0")
    }

    @Test func `settings for which a plain value has no place are refused by name`() async throws {
        let bench = try await Bench()
        let caches = try CacheService(tier: bench.tier)
        let json = try caches.sharedCache("a", of: Int.self, keyedBy: Int.self)
        let versioned = try caches.sharedCache("b", of: Int.self, keyedBy: Int.self, codec: bench.tier.partner.codec())
        {
            $0.schemaVersion = 2
        }
        for (cache, reason) in [(json, "codec"), (versioned, "versioned")] {
            do {
                try await cache.set(1, for: 1)
                Issue.record("\(cache.name) was accepted")
            } catch let error as CacheError {
                #expect(error.code == .invalidArgument && error.message.contains(reason))
            }
        }
        let cluster = "redis+cluster://127.0.0.1:\(bench.server.port)"
        #expect(throws: CacheError.self) {
            try PythonCacheTier(RedisCacheConnection(url: cluster), partner: .dogpile)
        }
    }

    @Test func `without a prefix, an invalidation deletes only keys that the cache has used`() async throws {
        let bench = try await Bench(.dogpile, server: RedisServer())
        _ = try bench.server.execute("RPUSH", "celery", "task")
        _ = try bench.server.execute("SET", "nightly", "token")
        try await bench.caches[0].set(1, for: 1)
        try await bench.caches[0].invalidateAll()
        #expect(try ["celery", "nightly", "1"].map { try bench.server.execute("EXISTS", $0) } == ["1", "1", "0"])
    }

    @Test(arguments: [10, 2000])
    func `a value keeps its tags when the partner prolongs it`(length: Int) async throws {
        let bench = try await Bench()
        let pages: [SharedCache<Int, String>] = try (0..<2).map { _ in
            try CacheService(tier: bench.tier).sharedCache(bench.name, codec: PythonPartner.django().codec())
        }
        try await pages[0].set(
            String(repeating: "x", count: length),
            for: 1,
            options: CacheOptions().with { $0.tags = ["shop"] }
        )
        let key = PythonPartner.django().keys.start(of: bench.name) + "1"
        _ = try bench.server.execute("EXPIRE", key, "3600")
        #expect(try await pages[1].get(1)?.count == length)
        try await pages[0].invalidate(tag: "shop")
        #expect(try bench.server.execute("EXISTS", key) == "0")
    }
}

/// How often a loader was called.
private final class LoadCount: Sendable {
    let number = Mutex(0)
}
