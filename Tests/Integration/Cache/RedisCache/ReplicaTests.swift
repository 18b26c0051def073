// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// Each test has a master and a replica of its own, because it holds back the replication.
@Suite("A cache on a master with a replica", .timeLimit(.minutes(5)))
struct ReplicaTests {
    private struct Pair {
        let master: RedisServer
        let replica: RedisServer
        /// The way from the replica to the master.
        let link: FaultProxy

        init() async throws {
            self.master = try await RedisServer(arguments: ["--repl-diskless-sync-delay", "0"])
            self.link = try FaultProxy(to: self.master.port, isFramed: false)
            self.replica = try await RedisServer(arguments: ["--replicaof", "127.0.0.1", "\(self.link.port)"])
            try await self.replica.awaitMaster()
        }

        func url(_ settings: String) -> String { "\(self.master.url)?timeout=20s&\(settings)" }
    }

    private static func withCache(
        _ url: String,
        _ body: @escaping @Sendable (SharedCache<String, String>, CacheService, RedisCacheTier) async throws -> Void
    ) async throws {
        let tier = try CacheEntry.tier(url)
        let service = try CacheService(configuration: .quiet, tier: tier)
        let cache = try service.sharedCache("n", of: String.self, keyedBy: String.self)
        try await withCacheService(service) { _ in try await body(cache, service, tier) }
    }

    @Test
    func `a master that refuses writes for want of replicas still serves its values`() async throws {
        let master = try await RedisServer()
        try await Self.withCache("\(master.url)?timeout=20s") { cache, _, _ in
            try await cache.set("stored", for: "k")
            try master.execute("CONFIG", "SET", "min-replicas-to-write", "1")
            for key in 0..<5 { #expect(try await cache.value(for: "\(key)") { "loaded" } == "loaded") }
            cache.memory.remove("k")
            #expect(try await cache.value(for: "k") { "loaded" } == "stored")
        }
    }

    // MARK: - Waiting

    @Test
    func `a change returns when the replica has it, and a thousand removals share a few waits`() async throws {
        let pair = try await Pair()
        try await Self.withCache(pair.url("replicas=1&replica-timeout=10s")) { cache, _, _ in
            try await cache.set("1", for: "k")
            #expect(try pair.replica.execute("GETRANGE", "hfc:n:k", "0", "4") == "HFC2V")
            try await cache.remove("k")
            #expect(try pair.replica.execute("GETRANGE", "hfc:n:k", "0", "4") == "HFC2T")
            try await cache.invalidate(tag: "t")
            #expect(try pair.replica.execute("EXISTS", "hfc:{n}:t:t") == "1")
            let waits = try pair.master.calls(of: "wait")
            #expect(waits >= 3)
            pair.link.slow(by: .milliseconds(20) ... .milliseconds(20))
            try await cache.remove((0..<1000).map { "many/\($0)" })
            #expect(try pair.replica.execute("KEYS", "hfc:n:many/*").split(separator: "\n").count == 1000)
            #expect(try pair.master.calls(of: "wait") - waits < 500)
        }
    }

    @Test
    func `an unconfirmed change throws and is reported until the replica has it, and spares later loads`() async throws
    {
        let pair = try await Pair()
        try await Self.withCache(pair.url("replicas=1")) { cache, service, _ in
            #expect(try await cache.value(for: "k") { "old" } == "old")
            pair.link.hold()
            let changes: [@Sendable () async throws -> Void] = [
                { try await cache.remove("k") }, { try await cache.invalidateAll() },
                { try await cache.set("1", for: "s") },
            ]
            for change in changes {
                let error = await #expect(throws: CacheError.self) { try await change() }
                #expect(error?.code == .tierUnavailable && error?.message.contains("0 of 1 replicas") == true)
            }
            // The changes are repeated once. From then on, the service only asks for the replica.
            var waits = try pair.master.calls(of: "wait")
            try await eventually { try pair.master.calls(of: "wait") >= waits + 8 }
            #expect(try await cache.value(for: "k") { "new" } == "new")
            waits = try pair.master.calls(of: "wait")
            try await eventually { try pair.master.calls(of: "wait") >= waits + 2 }
            #expect(try await cache.reread("k") == "new")
            #expect(service.failures.keys.contains { $0.description == "invalidation" })
            pair.link.pass()
            try await eventually { !service.failures.keys.contains { $0.description == "invalidation" } }
            #expect(try await cache.reread("k") == "new")
            #expect(try await cache.reread("s") == nil)
        }
    }

    @Test
    func `without the replica, processes load a key once, also while a change waits`() async throws {
        let pair = try await Pair()
        try await withSharedCaches(3, url: pair.url("replicas=1&replica-timeout=19s"), fillLease: .seconds(60)) {
            caches in
            pair.link.hold()
            async let removal: Void = caches[0].remove("other")
            try await eventually { try pair.master.execute("INFO", "clients").contains("blocked_clients:1") }
            let values = try await withThrowingTaskGroup(of: String.self) { group in
                for (number, cache) in caches.enumerated() {
                    group.addTask { try await cache.value(for: "k") { "loaded by \(number)" } }
                }
                return try await group.reduce(into: Set<String>()) { $0.insert($1) }
            }
            #expect(values.count == 1)
            // The removal would have thrown if the reads had waited behind it.
            pair.link.pass()
            try await removal
        }
    }

    @Test
    func `a change reaches a master that lacks its script, also if the wait for replicas is as long as the call`()
        async throws
    {
        let master = try await RedisServer()
        let tier = try CacheEntry.tier(master.url + "?replicas=1&timeout=1s&replica-timeout=1s")
        try await eventually {
            await #expect(throws: CacheError.self) { try await tier.remove(["k"], in: "n", keepFor: .seconds(600)) }
            return try master.execute("EXISTS", "hfc:n:k") == "1"
        }
    }

    @Test
    func `without replicas, other processes read a write-behind change before the source has it`() async throws {
        struct Writer: CacheWriter {
            func write(_ changes: [CacheChange<String, String>]) async throws {}
        }
        let master = try await RedisServer()
        var configuration = CacheServiceConfiguration()
        configuration.drainTimeout = .zero
        let tier = try CacheEntry.tier(master.url + "?timeout=20s&replicas=1")
        try await withCacheService(configuration: configuration, tier: tier) { service in
            let cache = try service.sharedCache("n", of: String.self, keyedBy: String.self) {
                $0.writing = .behind(Writer(), journal: SimulatedJournal()) { $0.maximumDelay = .seconds(60) }
            }
            try await cache.writeToSource("new", for: "set")
            try await cache.removeFromSource("removed")
            try await Self.withCache(master.calm) { other, _, _ in
                let confirmed = other.options.with { $0.consistency = .confirmed }
                let value = try await other.value(for: "set", options: confirmed) { "old" }
                #expect(value == "new")
                await #expect(throws: NotFound.self) {
                    try await other.value(for: "removed", options: confirmed) { "old" }
                }
            }
        }
    }

    @Test
    func `reads of shards, saved keys and reports need no replicas`() async throws {
        let master = try await RedisServer()
        let url = master.url + "?timeout=20s&replicas=1"
        let shards = try ShardedTier([ShardedTier.Shard("a", tier: CacheEntry.tier(url))])
        await #expect(throws: Never.self) { try await shards.read(["k"], in: "sharded") }
        try await Self.withCache(url) { cache, _, tier in
            await #expect(throws: Never.self) { try await cache.saveKeys() }
            var report = TierWrite(key: "k", payload: [1], timeToLive: .seconds(60))
            report.purpose = .expendable
            await #expect(throws: Never.self) { try await tier.write([report], in: "holdfast:reports") }
        }
    }

    @Test
    func `a server that forbids WAIT gets an invalidation twice, and not at each attempt`() async throws {
        let master = try await RedisServer()
        try master.execute("ACL", "SETUSER", "default", "-wait")
        @Sendable func refusals() throws -> Int {
            let line = try master.execute("INFO", "commandstats").split(separator: "cmdstat_wait:").last ?? ""
            return Int(line.split(separator: "rejected_calls=").dropFirst().first?.prefix(while: \.isNumber) ?? "") ?? 0
        }
        try await Self.withCache(master.url + "?timeout=20s&replicas=1") { cache, _, _ in
            await #expect(throws: CacheError.self) { try await cache.invalidateAll() }
            try await eventually { try refusals() >= 5 }
            _ = try await cache.value(for: "k") { "loaded" }
            let before = try refusals()
            try await eventually { try refusals() >= before + 3 }
            #expect(try await cache.reread("k") == "loaded")
        }
    }

    // MARK: - Reading

    @Test
    func `a replica that refuses reads is not counted as read, and its state says why`() async throws {
        let pair = try await Pair()
        try await Self.withCache(pair.url("reads=replicas&replica-timeout=10s")) { cache, _, tier in
            try await cache.set("1", for: "k")
            try await cache.reread("k", untilOn: pair.replica)
            try pair.replica.execute("ACL", "SETUSER", "default", "-getrange")
            let reads = tier.replicas.map(\.reads)
            try await eventually("no reason") {
                try await cache.reread("k") == "1"
                    && tier.replicas.contains { $0.problem?.contains("+getrange") == true }
            }
            #expect(tier.replicas.map(\.reads) == reads)
        }
    }

    @Test(arguments: ["remove", "set", "prefix", "tag", "any tag", "all"])
    func `a lagging replica returns nothing older than a change that a process made or heard of`(change: String)
        async throws
    {
        let pair = try await Pair()
        let url = pair.url("reads=replicas&replica-lag=20s&replica-timeout=10s")
        try await withSharedCaches(2, url: url) { caches in
            _ = try await caches[0].value(for: "key") { context in
                context.tags = [change == "any tag" ? CacheLimits.anyTag : "key"]
                return "old"
            }
            for cache in caches { try await cache.reread("key", untilOn: pair.replica) }
            try await eventually { try await caches[1].get("key") == "old" && caches[1].contains("key") }
            pair.link.hold()
            switch change {
            case "remove": try await caches[0].remove("key")
            case "set": try await caches[0].set("new", for: "key")
            case "prefix": try await caches[0].invalidate(prefix: "k")
            case "tag", "any tag": try await caches[0].invalidate(tag: "key")
            default: try await caches[0].invalidateAll()
            }
            try await eventually("no message") { !caches[1].contains("key") }
            for cache in caches { #expect(try await cache.reread("key") == (change == "set" ? "new" : nil)) }
            for cache in caches {
                cache.memory.remove("key")
                #expect(try await cache.value(for: "key") { "new" } == "new")
            }
            pair.link.pass()
        }
    }

    @Test
    func `hits leave the master alone, and misses and confirmed reads go there`() async throws {
        let pair = try await Pair()
        try await Self.withCache(pair.url("reads=replicas&replica-lag=20s&replica-timeout=10s")) { cache, _, tier in
            try await cache.set("1", for: "k")
            try await cache.reread("k", untilOn: pair.replica)
            let before = try pair.master.calls(of: "getrange")
            for _ in 0..<10 {
                #expect(try await cache.reread("k") == "1")
                cache.memory.remove("k")
                #expect(try await cache.value(for: "k") { "loaded" } == "1")
            }
            #expect(try pair.master.calls(of: "getrange") == before)
            #expect(tier.replicas.map(\.server) == ["127.0.0.1:\(pair.replica.port)"] && tier.replicas[0].reads > 20)
            // A process that sends no messages makes changes which the replica lacks.
            pair.link.hold()
            try await Self.withCache(pair.master.calm) { other, _, _ in
                for key in ["k", "missing"] { try await other.set("2", for: key) }
            }
            #expect(try await cache.get("missing") == "2")
            #expect(try await cache.get("k", consistency: .confirmed) == "2")
        }
    }

    @Test(arguments: ["lagging", "cut off", "hidden", "promoted", "paused", "killed"])
    func `a replica that is out of order is left, and its state says why`(fault: String) async throws {
        let pair = try await Pair()
        try await Self.withCache(pair.url("reads=replicas&replica-timeout=1s")) { cache, _, tier in
            try await cache.set("1", for: "k")
            try await cache.reread("k", untilOn: pair.replica)
            switch fault {
            case "lagging": pair.link.hold()
            case "cut off": try pair.replica.cutOff()
            case "hidden":
                try pair.replica.execute("CONFIG", "SET", "replica-announced", "no")
                try await eventually("it is still read") {
                    try await cache.reread("k") == "1"
                        && tier.replicas.contains { $0.problem?.contains("hidden") == true }
                }
            case "promoted": try pair.replica.execute("REPLICAOF", "NO", "ONE")
            case "paused": pair.replica.pause()
            default: pair.replica.kill()
            }
            try await Self.withCache(pair.master.calm) { other, _, _ in try await other.set("2", for: "k") }
            // Only a replica that seems in order is read for as long as the allowed lag.
            if fault == "lagging" { try await Task.sleep(for: .seconds(1)) }
            #expect(try await cache.reread("k") == "2")
            try await eventually("no reason") {
                let value = try await cache.reread("k")
                #expect(value == "2")
                return tier.replicas.contains { $0.problem != nil }
            }
            // A replica that returns within the allowed lag may be read before it has caught up.
            try await Task.sleep(for: .seconds(1))
            switch fault {
            case "lagging": pair.link.pass()
            case "cut off": try pair.replica.rejoin()
            case "hidden": try pair.replica.execute("CONFIG", "SET", "replica-announced", "yes")
            case "promoted": try pair.replica.execute("REPLICAOF", "127.0.0.1", "\(pair.master.port)")
            case "paused": pair.replica.resume()
            default: try await pair.replica.start()
            }
            try await pair.replica.awaitMaster()
            try await cache.reread("k", untilOn: pair.replica)
            #expect(try await cache.reread("k") == "2")
        }
    }
}
