// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastContracts
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import RedisTestSupport
import Synchronization
import Testing

/// On a cluster: real nodes, real failovers, slots that move.
@Suite("A cache on a cluster", .fault, .timeLimit(.minutes(5)), .serialized)
struct ClusterCacheTests {
    @Test
    func `foreign data reads as absent, also in a batch, and is overwritten only on request`() async throws {
        try await CacheLayout.leavesOthersAlone(try await .cluster())
    }

    @Test
    func `unreadable invalidation generations make all entries invalid until the next invalidation`() async throws {
        try await CacheLayout.doubtsMarks(try await .cluster())
        try await CacheLayout.doubtsTags(try await .cluster())
    }

    @Test
    func `expiring entries with tags leave nothing behind on any node (laravel 43850)`() async throws {
        try await ChurnTests.leavesNothing(try await .cluster(), entries: 10_000)
    }

    @Test
    func `an impossible version is treated as damage, and the next write repairs it`() async throws {
        try await CacheLayout.doubtsVersions(try await .cluster())
    }

    @Test
    func `an entry is in the slot of its key or hash tag, and all invalidation generations share a slot`() async throws
    {
        let servers = try await SharedRedisServers.cluster.value
        let tier = try CacheEntry.tier(servers.url + "?timeout=5s", prefix: "slots:")
        let keys = [
            "a", "{a}", "{}a", "{}{a}", "}{a}", "{a", "a}", "{{a}}", "\0{\0}", "x{tag}1", "y{tag}2", "ä{ö}", "",
        ]
        for name in ["n", "a{b}c:d", "{}", "}"] {
            let escaped = name.map {
                ":%{}".contains($0) ? "%\(String($0.asciiValue ?? 0, radix: 16).uppercased())" : "\($0)"
            }
            .joined()
            _ = try await tier.write(keys.map { CacheEntry.write($0, $0) }, in: name)
            #expect(try await tier.read(keys, in: name).entries.map(\.payload) == keys.map { Array($0.utf8) })
            for key in keys {
                let redisKey = "slots:\(escaped):\(key)"
                #expect(try #require(try servers.owner(of: redisKey)).execute("EXISTS", redisKey) == "1", "\(redisKey)")
                let slot = try servers.servers[0].execute("CLUSTER", "KEYSLOT", redisKey)
                #expect(RedisSlot(of: redisKey).description == slot)
            }
            for tag in ["t", "{x}", "}"] { _ = try await tier.invalidate(.tag(tag), in: name, keepFor: .seconds(60)) }
            let slots = try ["m", "t:t", "t:{x}", "t:}"].map { end in
                let redisKey = "slots:{\(escaped)}:\(end)"
                #expect(try #require(try servers.owner(of: redisKey)).execute("EXISTS", redisKey) == "1", "\(redisKey)")
                return try servers.servers[0].execute("CLUSTER", "KEYSLOT", redisKey)
            }
            #expect(Set(slots).count == 1)
        }
        // Entries without a tag are spread, those with one are together.
        let many = (0..<60).map { "\($0)" }
        #expect(Set(try many.map { try #require(try servers.owner(of: "slots:n:\($0)")).port }).count == 3)
        let tagged = try ["x{tag}1", "y{tag}2"].map {
            try servers.servers[0].execute("CLUSTER", "KEYSLOT", "slots:n:\($0)")
        }
        #expect(tagged[0] == tagged[1])
    }

    @Test
    func `entries and invalidation generations are read in one round trip, or two after an invalidation`() async throws
    {
        let servers = try await RedisClusterServers()
        let tier = try CacheEntry.tier(servers.url + "?timeout=5s")
        let keys = (0..<30).map { "\($0)" }
        _ = try await tier.write(keys.map { CacheEntry.write($0) }, in: "n")
        _ = try await tier.read(keys, in: "n")
        func calls(_ pattern: String) throws -> Int {
            try servers.servers.prefix(3).reduce(0) { sum, server in
                let lines = try server.execute("INFO", "commandstats").split(whereSeparator: \.isNewline)
                let line = lines.first { $0.hasPrefix("cmdstat_\(pattern):calls=") } ?? ""
                return sum + (Int(line.drop { $0 != "=" }.dropFirst().prefix { $0 != "," }) ?? 0)
            }
        }
        for server in servers.servers.prefix(3) { _ = try server.execute("CONFIG", "RESETSTAT") }
        _ = try await tier.read(keys, in: "n")
        #expect(try calls("getrange") == 30)
        #expect(try calls("get") == 1)
        let generation = try await CacheEntry.tier(servers.url + "?timeout=5s").invalidate(
            .all,
            in: "n",
            keepFor: .seconds(60)
        )
        for server in servers.servers.prefix(3) { _ = try server.execute("CONFIG", "RESETSTAT") }
        #expect(try await tier.read(keys, in: "n").marks.all == generation)
        #expect(try calls("getrange") == 60)
        #expect(try calls("get") == 1)
        for server in servers.servers.prefix(3) { _ = try server.execute("CONFIG", "RESETSTAT") }
        _ = try await tier.read(keys, in: "n")
        #expect(try calls("getrange") == 30)
        for server in servers.servers.prefix(3) {
            #expect(try !server.execute("INFO", "errorstats").contains("MOVED"), "somebody was asked in vain")
        }
    }

    @Test
    func `a dead master affects only its own keys`() async throws {
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(60))
        let url = servers.url + "?timeout=1s"
        let keys = Array(1...90)
        let withGenerations = try servers.owner(of: "{c}")
        let dead = try #require(servers.servers.prefix(3).first { $0 !== withGenerations })
        let lost = try keys.filter { try servers.owner(of: "hfc:c:\($0)") === dead }
        let healthy = try #require(keys.first { !lost.contains($0) })
        try await withCacheService(tier: CacheEntry.tier(url)) { writer in
            let cache = try writer.sharedCache("c", of: String.self, keyedBy: Int.self)
            for key in keys { try await cache.set("stored", for: key) }
        }
        try await withCacheService(tier: CacheEntry.tier(url)) { reader in
            let cache = try reader.sharedCache("c", of: String.self, keyedBy: Int.self).withBatchLoader { keys in
                Dictionary(uniqueKeysWithValues: keys.map { ($0, "loaded") })
            }
            #expect(try await cache.value(for: healthy) == "stored")
            dead.kill()
            let values = try await cache.values(for: keys)
            #expect(keys.filter { values[$0] == "loaded" } == lost)
            try await cache.set("new", for: healthy)
            let error = await #expect(throws: CacheError.self) { try await cache.set("new", for: lost[0]) }
            #expect(error?.code == .tierUnavailable)
        }
    }

    @Test
    func `the dead master of one cache's invalidations does not stop another cache`() async throws {
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(60))
        let dead = try #require(try servers.owner(of: "{c}"))
        let name = try #require(try (0..<50).map { "c\($0)" }.first { try servers.owner(of: "{\($0)}") !== dead })
        let key = try #require(try (0..<50).first { try servers.owner(of: "hfc:\(name):\($0)") !== dead })
        try await withCacheService(tier: CacheEntry.tier(servers.url + "?timeout=1s")) { service in
            let hurt = try service.sharedCache("c", of: String.self, keyedBy: Int.self)
            let other = try service.sharedCache(name, of: String.self, keyedBy: Int.self)
            for cache in [hurt, other] { try await cache.set("old", for: key) }
            dead.kill()
            for number in 100..<110 {
                #expect(try await hurt.value(for: number) { "loaded" } == "loaded")
                try await other.set("new", for: key)
            }
            #expect(service.failures[.tier] != nil)
        }
    }

    @Test(arguments: [true, false])
    func `a key is read and loaded while the slot of its entry is open`(isStored: Bool) async throws {
        let servers = try await SharedRedisServers.cluster.value
        let prefix = SharedServers.uniqueName("open") + ":"
        try await withCacheService(tier: CacheEntry.tier(servers.url + "?timeout=3s", prefix: prefix)) { service in
            let cache = try service.sharedCache("c", of: String.self, keyedBy: String.self) {
                $0.options.consistency = .confirmed
            }
            _ = try await cache.value(for: "first") { "" }
            if isStored { try await cache.set("stored", for: "k") }
            let source = try servers.owner(of: prefix + "c:k")
            let masters = try (0..<20).compactMap { try servers.owner(of: "\($0)") }
            try await servers.move(slotOf: prefix + "c:k", to: #require(masters.first { $0 !== source })) {
                for loaded in ["loaded", "again"] {
                    let value = try await cache.value(for: "k") { loaded }
                    #expect(value == (isStored ? "stored" : "loaded"))
                }
                #expect(service.failures.isEmpty)
            }
        }
    }

    @Test
    func `while the slot of the tags is open, an invalidation throws, and no process serves the old value`()
        async throws
    {
        let servers = try await RedisClusterServers()
        let url = servers.url + "?timeout=1s"
        try await withCacheService(tier: CacheEntry.tier(url)) { writer in
            try await withCacheService(tier: CacheEntry.tier(url)) { reader in
                let caches = try [writer, reader].map { service in
                    try service.sharedCache("c", of: String.self, keyedBy: String.self) {
                        $0.options.consistency = .confirmed
                        $0.options.tags = ["row"]
                    }
                }
                func values(loading loaded: String) async throws -> [String] {
                    [try await caches[0].value(for: "k") { loaded }, try await caches[1].value(for: "k") { loaded }]
                }
                #expect(try await values(loading: "old") == ["old", "old"])
                let source = try servers.owner(of: "hfc:{c}:m")
                let target = try #require(servers.servers.prefix(3).first { $0 !== source })
                try await servers.move(slotOf: "hfc:{c}:m", to: target) {
                    await #expect(throws: CacheError.self) { try await caches[0].invalidate(tag: "row") }
                    for cache in caches { #expect((try? await cache.value(for: "k") { "new" }) != "old") }
                }
                try await eventually("the invalidation is not repeated after the move") {
                    (try? await values(loading: "new")) == ["new", "new"]
                }
                try await caches[0].invalidate(tag: "row")
                #expect(try await values(loading: "newest") == ["newest", "newest"])
            }
        }
    }

    @Test(.row("R12"))
    func `cache entries and invalidations stay available during a slot migration`() async throws {
        let servers = try await RedisClusterServers()
        let tier = try CacheEntry.tier(servers.url + "?timeout=10s")
        let version = try #require(try await tier.put(CacheEntry.write("k", "1")).version)
        let generation = try await tier.invalidate(.tag("t"), in: "n", keepFor: .seconds(60))
        for redisKey in ["hfc:n:k", "hfc:{n}:m"] {
            let old = try #require(try servers.owner(of: redisKey))
            let target = try #require(servers.servers.prefix(3).first { $0 !== old })
            let during = Mutex(Task<(TierEntry, [UInt64]), any Error>?.none)
            try await servers.move(slotOf: redisKey, to: target) {
                during.withLock {
                    $0 = Task { (try await tier.get("k"), try await tier.marks(of: ["t", "never"], in: "n")) }
                }
                try await Task.sleep(for: .milliseconds(100))
            }
            let (entry, generations) = try await #require(during.withLock { $0 }).value
            #expect(entry.payload == Array("1".utf8))
            #expect(generations == [generation, 0])
        }
        #expect(try await tier.get("k").version == version)
        #expect(try await tier.put(CacheEntry.write("k", "2", if: .version(version))).version != nil)
        #expect(try await tier.invalidate(.tag("t"), in: "n", keepFor: .seconds(60)) > generation)
        #expect(try await tier.keys(in: "n", prefix: "", after: "2:0").next == nil)
    }

    @Test(.row("R11"))
    func `after the failover of any master, the cache tier and the bus work again`() async throws {
        let servers = try await RedisClusterServers()
        let connection = try RedisCacheConnection(url: servers.url + "?timeout=3s")
        let (tier, bus) = (try RedisCacheTier(connection), RedisCacheBus(connection))
        let keys = (0..<30).map { "\($0)" }
        let versions = try await tier.write(keys.map { CacheEntry.write($0) }, in: "n").compactMap(\.version)
        _ = try await tier.invalidate(.all, in: "n", keepFor: .seconds(600))
        let log = BusLog(bus)
        try await running([bus]) {
            try await log.wait("for messages") { $0.last == .listening }
            try await eventually("the replicas do not follow") {
                try servers.servers.reduce(0) { try $0 + (Int($1.execute("DBSIZE")) ?? 0) } == 2 * 32
            }
            // Whoever listens is among them.
            for master in servers.servers.prefix(3) {
                let before = log.events.count
                let isListener = try master.execute("CLIENT", "LIST", "TYPE", "PUBSUB").contains("name=holdfast")
                master.kill()
                if isListener { try await log.wait("the loss") { $0.dropFirst(before).contains(.interrupted) } }
                try await eventually("it does not work again") {
                    (try? await tier.read(keys, in: "n").entries.map(\.version)) == versions
                }
                try await eventually("no messages come") {
                    guard log.events.last(where: { $0 == .listening || $0 == .interrupted }) == .listening else {
                        return false
                    }
                    let count = BusLog.messages(log.events).count
                    guard (try? await bus.publish([7])) != nil else { return false }
                    try await Task.sleep(for: .milliseconds(200))
                    return BusLog.messages(log.events).count > count
                }
                // It comes back as a replica, so that the next can go.
                try await master.start()
                try await eventually("the cluster is not whole again") {
                    try servers.servers.allSatisfy {
                        let info = try $0.execute("INFO", "replication")
                        return info.contains("role:master") || info.contains("master_link_status:up")
                    } && servers.servers.count { (try? $0.execute("ROLE").hasPrefix("master")) == true } == 3
                }
            }
        }
        let more = try await tier.write(
            zip(keys, versions).map { CacheEntry.write($0, "2", if: .version($1)) },
            in: "n"
        )
        for (old, new) in zip(versions, more) { #expect(try #require(new.version) > old) }
    }

    @Test(.row("R11"))
    func `the bus leaves a silent master long before its failover`() async throws {
        let servers = try await RedisClusterServers(nodeTimeout: .seconds(60))
        let bus = RedisCacheBus(try RedisCacheConnection(url: servers.url))
        let log = BusLog(bus)
        try await running([bus]) {
            try await log.wait("for messages") { $0.last == .listening }
            let master = try #require(
                try servers.servers.first {
                    try $0.execute("CLIENT", "LIST", "TYPE", "PUBSUB").contains("name=holdfast")
                }
            )
            master.pause()
            try await eventually("no messages come", within: .seconds(8)) {
                try? await bus.publish([7])
                return !BusLog.messages(log.events).isEmpty
            }
        }
    }

    @Test(.row("R12"))
    func `a new slot map does not interrupt the bus`() async throws {
        let servers = try await RedisClusterServers()
        let bus = RedisCacheBus(try RedisCacheConnection(url: servers.url))
        let log = BusLog(bus)
        try await running([bus]) {
            try await log.wait("for messages") { $0.last == .listening }
            let old = try servers.owner(of: "x")
            try await servers.move(slotOf: "x", to: try #require(servers.servers.prefix(3).first { $0 !== old }))
            // The map is read every 5 s.
            try await Task.sleep(for: .seconds(6))
            #expect(log.events == [.listening])
        }
    }

    @Test
    func `the documented minimum permissions are sufficient on a cluster`() async throws {
        let servers = try await RedisClusterServers()
        for server in servers.servers {
            // A channel for each case: nodes may still pass on what another published.
            let more = TierContract.busCases.indices.map { "&c:bus-\($0)" }
            let rules = RedisCachePermissions.rules(prefix: "c:", channel: "c:bus-0", isCluster: true) + more
            #expect(try server.execute(["ACL", "SETUSER", "cache", "on", ">secret"] + rules) == "OK")
            try server.execute("ACL", "LOG", "RESET")
        }
        let url = servers.url.replacing("://", with: "://cache:secret@") + "?timeout=5s"
        for promise in TierContract.cases {
            try await promise.check(
                TierContract.Subject(shortLife: .seconds(1)) { try CacheEntry.tier(url, prefix: "c:") }
            )
        }
        for (number, promise) in TierContract.busCases.enumerated() {
            try await promise.check { RedisCacheBus(try RedisCacheConnection(url: url, channel: "c:bus-\(number)")) }
        }
        let tier = try CacheEntry.tier(url, prefix: "c:")
        let old = try servers.owner(of: "c:n:k")
        try await servers.move(slotOf: "c:n:k", to: try #require(servers.servers.prefix(3).first { $0 !== old })) {
            // The old master says ASK.
            _ = try await tier.put(CacheEntry.write("k"))
        }
        #expect(try await tier.get("k", in: "n").payload != nil)
        for server in servers.servers { #expect(try server.execute("ACL", "LOG") == "", "something was refused") }
    }

    @Test
    func `a cluster node is rejected as a single server`() async throws {
        let servers = try await SharedRedisServers.cluster.value
        let tier = try CacheEntry.tier("redis://127.0.0.1:\(servers.servers[0].port)")
        var refusal: CacheError?
        for key in 0..<20 where refusal == nil {
            do { _ = try await tier.put(CacheEntry.write("\(key)")) } catch { refusal = error as? CacheError }
        }
        let error = try #require(refusal)
        #expect(error.code == .tierRefused && error.message.contains("redis+cluster://"), "\(error)")
    }
}
