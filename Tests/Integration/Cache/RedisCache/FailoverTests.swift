// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("A cache whose master is replaced", .timeLimit(.minutes(5)))
struct FailoverTests {
    private typealias Texts = SharedCache<String, String>

    /// A master and its replica behind one address.
    private struct Pair {
        let master: RedisServer
        let replica: RedisServer
        let address: Detour

        init(_ arguments: [String] = []) async throws {
            self.master = try await RedisServer(arguments: ["--repl-diskless-sync-delay", "0"] + arguments)
            self.replica = try await RedisServer(arguments: arguments)
            self.address = try await Detour(to: self.master.port)
        }

        var url: String { self.address.url + "?timeout=20s" }

        /// Gives the replica all that the master has, and no later change.
        func copy() async throws {
            try self.master.execute("SET", "copied", "1")
            try self.replica.execute("REPLICAOF", "127.0.0.1", "\(self.master.port)")
            try await eventually { (try? self.replica.execute("EXISTS", "copied")) == "1" }
            try self.replica.cutOff()
        }

        func failOver() throws {
            try self.replica.execute("REPLICAOF", "NO", "ONE")
            self.address.cut(andLeadTo: self.replica.port)
        }
    }

    /// Runs a process without a bus.
    private static func withCache<Result: Sendable>(
        on tier: any CacheTier,
        _ body: (Texts) async throws -> Result
    ) async throws -> Result {
        try await withCacheService(tier: tier) { try await body($0.sharedCache("faults")) }
    }

    /// Returns what a new process finds.
    private static func find(_ key: String, at url: String) async throws -> String? {
        try await self.withCache(on: CacheEntry.tier(url)) { try await $0.get(key) }
    }

    private static func fill(_ cache: Texts) async throws {
        for key in ["k", "other"] {
            try await cache.set("old", for: key, options: cache.options.with { $0.tags = [key] })
        }
    }

    @Test(arguments: [false, true])
    func `a failover that loses no change keeps the cache`(refusesInfo: Bool) async throws {
        let pair = try await Pair(refusesInfo ? ["--rename-command", "INFO", "SECRETINFO"] : [])
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { cache in
            try await Self.fill(cache)
            try await cache.remove("k")
            try await pair.copy()
            _ = try await cache.value(for: "loaded") { "only on the old master" }
            try pair.failOver()
            #expect(try await cache.reread("other") == "old")
        }
        #expect(try await Self.find("other", at: pair.url) == "old")
    }

    @Test func `a failover that no process has seen brings nothing back, and costs one load`() async throws {
        let pair = try await Pair()
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { cache in
            try await Self.fill(cache)
            try await pair.copy()
            try await cache.remove("k")
        }
        try pair.failOver()
        #expect(try await Self.find("k", at: pair.url) == nil)
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { _ = try await $0.value(for: "k") { "loaded" } }
        #expect(try await Self.find("k", at: pair.url) == "loaded")
    }

    @Test func `a reset of the statistics after a failover keeps the cache`() async throws {
        let pair = try await Pair()
        try await Self.withCache(on: CacheEntry.tier(pair.url), Self.fill)
        // A server that has started after the writes could have them from a snapshot.
        let replica = try await RedisServer(arguments: ["--replicaof", "127.0.0.1", "\(pair.master.port)"])
        try await replica.awaitMaster()
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { witness in
            _ = try await witness.get("other")
            try replica.execute("REPLICAOF", "NO", "ONE")
            pair.address.cut(andLeadTo: replica.port)
            #expect(try await witness.reread("other") == "old")
        }
        for _ in 0..<2 {
            #expect(try await Self.find("other", at: replica.url + "?timeout=20s") == "old")
            try replica.execute("CONFIG", "RESETSTAT")
        }
    }

    @Test(arguments: ["remove", "set", "tag", "all"], [false, true])
    func `a failover does not undo a change of a process that still runs`(change: String, refusesInfo: Bool)
        async throws
    {
        let pair = try await Pair(refusesInfo ? ["--rename-command", "INFO", "SECRETINFO"] : [])
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { cache in
            try await Self.fill(cache)
            try await cache.invalidate(tag: "k")
            try await Self.fill(cache)
            try await pair.copy()
            switch change {
            case "remove": try await cache.remove("k")
            case "set": try await cache.set("new", for: "k")
            case "tag": try await cache.invalidate(tag: "k")
            default: try await cache.invalidateAll()
            }
            try pair.failOver()
            #expect(try await cache.get("k", consistency: .confirmed) == nil)
            #expect(try await Self.find("k", at: pair.url) == nil)
            cache.memory.remove("k")
            #expect(try await cache.value(for: "k") { "loaded" } == "loaded")
            #expect(try await Self.find("k", at: pair.url) == "loaded")
        }
    }

    @Test
    func `the offset shows a loss that later changes have covered`() async throws {
        let pair = try await Pair()
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { cache in
            try await Self.fill(cache)
            try await pair.copy()
            try await cache.remove("k")
            for _ in 0..<ChangeTrail.capacity { try await cache.remove("other") }
            // The second reading of the offset begins after the first one is recorded.
            for _ in 0..<2 {
                let readings = try pair.master.calls(of: "info")
                try await cache.remove("other")
                var own = 0
                try await eventually {
                    own += 1
                    return try pair.master.calls(of: "info") > readings + own
                }
            }
            try pair.replica.execute("REPLICAOF", "NO", "ONE")
            _ = try await CacheEntry.tier(pair.replica.calm).remove(["other"], in: "faults", keepFor: .seconds(600))
            try pair.failOver()
            #expect(try await cache.reread("k") == nil)
        }
    }

    @Test
    func `a process that has only heard of a lost change repairs it without being called, and sessions stay`()
        async throws
    {
        let (pair, channel) = (try await Pair(), CacheEntry.channel())
        try await withSharedCaches(1, url: pair.url, channel: channel) { listeners in
            try await Self.withCache(on: CacheEntry.tier(pair.url)) { try await Self.fill($0) }
            #expect(try await listeners[0].get("k") == "old")
            try await pair.copy()
            try await withSharedCaches(1, url: pair.master.calm, channel: channel) { writers in
                try await writers[0].remove("k")
                try await eventually { !listeners[0].contains("k") }
            }
            try pair.failOver()
            try await eventually { try await Self.find("k", at: pair.url) == nil }
            let storage = try await CacheEntry.tier(pair.url).read(["other"], in: "faults")
            let generation = try #require(storage.entries[0].payload.flatMap(Envelope.generation))
            #expect(storage.marks.admits("other", since: generation))
        }
    }

    @Test
    func `a shard that does not have the generations gives up its own entries`() async throws {
        let (first, pair) = (try await RedisServer(), try await Pair())
        func shards() throws -> ShardedTier {
            try ShardedTier([
                .init("a", tier: CacheEntry.tier(first.calm)), .init("b", tier: CacheEntry.tier(pair.url)),
            ])
        }
        let tier = try shards()
        let keys = try ["a", "b"].map { name in
            try #require((0..<100).map(String.init).first { tier.shard(of: $0, in: "faults") == name })
        }
        try await Self.withCache(on: tier) { cache in
            for key in keys { try await cache.set("old", for: key) }
            try await pair.copy()
            try await cache.remove(keys[1])
            try pair.failOver()
            #expect(try await cache.reread(keys[1]) == nil)
        }
        let found = try await Self.withCache(on: shards()) { [try await $0.get(keys[0]), try await $0.get(keys[1])] }
        #expect(found == ["old", nil])
    }

    @Test
    func `what a master has read from a snapshot stays unused on its successor`() async throws {
        let pair = try await Pair()
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { cache in
            try await Self.fill(cache)
            try pair.master.execute("SAVE")
            try await cache.remove("k")
        }
        pair.master.kill()
        try await pair.master.start()
        #expect(try await Self.find("other", at: pair.url) == nil)
        try await pair.copy()
        try pair.failOver()
        #expect(try await Self.find("k", at: pair.url) == nil)
    }

    @Test func `a process replaces its report that a master has read from a snapshot`() async throws {
        let pair = try await Pair()
        let tier = try CacheEntry.tier(pair.url)
        let exchange = try #require(ReportExchange(tier))
        let slot = ReportSlot()
        var report = try CacheService().reportForOperators(id: "a")
        try await withCacheService(tier: tier) { _ in
            try await exchange.store(report, in: slot, for: .seconds(600))
            try pair.master.execute("SAVE")
            pair.master.kill()
            try await pair.master.start()
            try await eventually { (try? await exchange.reports()) != nil }
            report.ended = true
            try await exchange.store(report, in: slot, for: .seconds(600))
            let reports = try await exchange.reports()
            #expect(reports.filter { $0.id == "a" }.map(\.ended) == [true])
        }
    }

    @Test(arguments: [false, true])
    func `a former master confirms no value, and still answers other reads`(isDemoted: Bool) async throws {
        let pair = try await Pair()
        try await Self.withCache(on: CacheEntry.tier(pair.url)) { try await Self.fill($0) }
        try await pair.copy()
        try pair.replica.execute("REPLICAOF", "NO", "ONE")
        if isDemoted {
            try pair.master.execute("CONFIG", "SET", "masterauth", "wrong")
            try pair.master.execute("REPLICAOF", "127.0.0.1", "\(pair.replica.port)")
        }
        try await Self.withCache(on: CacheEntry.tier(pair.url + (isDemoted ? "" : "&replicas=1"))) {
            cache async throws in
            for _ in 0..<4 {
                let error = await #expect(throws: CacheError.self) { try await cache.get("k", consistency: .confirmed) }
                #expect(error?.code == .tierUnavailable && error?.message.contains("cannot confirm") == true)
            }
            #expect(try await cache.get("k") == "old")
        }
    }
}
