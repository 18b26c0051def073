// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastOperators
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

@Suite("A cache on a Redis that loses keys", .timeLimit(.minutes(15)))
struct KeyLossTests {
    @Test(arguments: KeyLoss.scopes)
    func `no set of lost generations makes an invalidated entry valid`(_ scope: InvalidationScope) async throws {
        try await KeyLoss.keepsInvalid(scope, on: try await .shared())
    }

    @Test
    func `a load is not stored after a change whose key was lost`() async throws {
        try await KeyLoss.dropsLateLoads(on: try await .shared())
    }

    @Test
    func `an update is repeated after a removal whose tombstone was lost`() async throws {
        let bench = try await CacheBench.shared()
        try await withCacheService(configuration: .quiet, tier: bench.tier) { caches in
            let cache = try caches.sharedCache("n", of: String.self, keyedBy: String.self)
            try await cache.set("old", for: "k")
            let new = try await cache.update("k") { old in
                try bench.lose([bench.at("n:k")])
                return (old ?? "") + "!"
            }
            #expect(new == "!")
        }
    }

    @Test
    func `generations that are lost between the two reads of a tagged entry make it invalid`() async throws {
        let bench = try await CacheBench.shared()
        let loadedUnder = try await bench.tier.read([], in: "n").marks.current
        try await bench.invalidate(.tag("t"))
        try bench.lose(try bench.marks())
        #expect(try await bench.tier.marks(of: ["t"], in: "n")[0] > loadedUnder)
    }

    @Test
    func `the loss of the generation of one tag leaves other entries valid`() async throws {
        let bench = try await CacheBench.shared()
        try await bench.set("other", tags: ["u"])
        try await bench.invalidate(.tag("t"))
        try await bench.set("later", tags: ["t"])
        try bench.lose([bench.at("{n}:t:t")])
        for key in ["other", "later"] { #expect(try await bench.admits(key)) }
    }

    @Test
    func `a server that begins to evict brings back no tag that its group has dropped`() async throws {
        let server = try await RedisServer()
        let tier = try CacheEntry.tier("redis://127.0.0.1:\(server.port)?timeout=60s")
        let loadedUnder = try await tier.read([], in: "n").marks.current
        let group = Array((0...).lazy.map { "row/\($0)" }.filter { FNV1a.hash($0.utf8) % 256 == 0 }.prefix(140))
        for tag in group.dropLast() {
            _ = try await tier.invalidate(.tag(tag), in: "n", keepFor: CacheLimits.markLife)
        }
        #expect(try await tier.marks(of: [group[139]], in: "n")[0] <= loadedUnder)
        try server.execute("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
        try server.execute("DEL", "hfc:{n}:t:\(group[0])")
        #expect(try await tier.marks(of: [group[0]], in: "n")[0] > loadedUnder)
        withExtendedLifetime(server) {}
    }

    @Test
    func `only a load leaves a placeholder, which nobody else sees and which ends after its timeout`() async throws {
        let bench = try await CacheBench.shared()
        _ = try await TierInspector(bench.tier, namespace: "n").inspect(["k"])
        #expect(try bench.ask("", ["KEYS", bench.at("*")]).isEmpty)
        #expect(try await bench.tier.get("k") == .absent)
        #expect(try bench.ask("", ["EXISTS", bench.at("n:k")]) == "0")
        let versions = [
            try await bench.tier.get("k", for: .load(timeout: .seconds(600))).version,
            try await bench.tier.get("k", for: .load(timeout: .seconds(600))).version,
        ]
        #expect(versions[0] > 0 && versions[0] == versions[1])
        #expect((1...610).contains(try #require(Int(try bench.ask("", ["TTL", bench.at("n:k")])))))
        #expect(try await bench.tier.get("k") == .absent)
        #expect(try await bench.tier.remainder(of: "k", in: "n") == .nothing)
        // The entry does not inherit the time of the placeholder.
        _ = try await bench.tier.put(CacheEntry.write("k", if: .version(versions[0])))
        #expect(try bench.ask("", ["GET", bench.at("n:k")]).hasPrefix("HFC2V"))
    }

    @Test
    func `an entry that may expire during its refresh keeps its version`() async throws {
        let bench = try await CacheBench.shared()
        for (loadTime, isKept) in [(Duration.seconds(100), true), (.zero, false)] {
            var envelope = Envelope(codec: 1)
            let ttl = Duration.seconds(300).nanoseconds
            (envelope.freshFor, envelope.revalidateFor, envelope.keptFor) = (ttl, ttl, ttl)
            envelope.loadTime = loadTime.nanoseconds
            let payload = envelope.encoded(for: "k", in: "n")
            let reply = try await bench.tier.put(TierWrite(key: "k", payload: payload, timeToLive: .seconds(300)))
            let entry = try await bench.tier.get("k", for: .load(timeout: .seconds(900)))
            #expect(entry.version == reply.version && entry.payload == payload)
            #expect((try #require(Int(try bench.ask("", ["TTL", bench.at("n:k")]))) > 300) == isKept)
        }
    }

    @Test
    func `a stale entry keeps its version for the timeout, however fast its own load was`() async throws {
        let bench = try await CacheBench.shared()
        var envelope = Envelope(codec: 1)
        envelope.freshFor = 0
        envelope.revalidateFor = 0
        envelope.keptFor = Duration.seconds(300).nanoseconds
        let payload = envelope.encoded(for: "k", in: "n")
        _ = try await bench.tier.put(TierWrite(key: "k", payload: payload, timeToLive: .seconds(300)))
        for (timeout, isExtended) in [(30, false), (900, true)] {
            #expect(try await bench.tier.get("k", for: .load(timeout: .seconds(timeout))).payload == payload)
            #expect((try #require(Int(try bench.ask("", ["TTL", bench.at("n:k")]))) > 300) == isExtended)
        }
    }

    @Test
    func `shards lose no invalidation with the generations of the first one`() async throws {
        let (first, second) = (try await CacheBench.shared(), try await CacheBench.shared())
        let tier = try ShardedTier([.init("a", tier: first.tier), .init("b", tier: second.tier)])
        let keys = (0..<16).map { "k\($0)" }
        let inspector = try TierInspector(tier, namespace: "n")
        for scope in KeyLoss.scopes {
            for lost in [["m"], ["g", "t:t"], ["m", "g", "t:t"]] {
                let generation = try await tier.read([], in: "n").marks.current
                _ = try await tier.write(keys.map { CacheBench.entry($0, under: generation, tags: ["t"]) }, in: "n")
                #expect(try await inspector.inspect(keys).allSatisfy { $0.valid != nil })
                _ = try await tier.invalidate(scope, in: "n", keepFor: .seconds(600))
                try first.lose(lost.map { first.at("{n}:\($0)") })
                #expect(try await inspector.inspect(keys).allSatisfy { $0.valid == nil }, "\(scope), \(lost)")
            }
        }
    }

    // MARK: - Upgrades

    @Test(arguments: [nil, .tag("x"), .prefix("x"), .all] as [InvalidationScope?])
    func `released programs share entries and invalidations in both directions`(
        _ earlier: InvalidationScope?
    ) async throws {
        let bench = try await CacheBench.shared()
        let released = ReleasedCache(bench)
        if let earlier { try released.invalidate(earlier) }
        try await released.set("other", tags: ["u"])
        for (scope, isByReleased) in KeyLoss.scopes.flatMap({ [($0, true), ($0, false)] }) {
            try await released.set("k1", tags: ["t"])
            try await bench.set("k2", tags: ["t"])
            for key in ["k1", "k2"] + (scope == .all ? [] : ["other"]) {
                #expect(try await bench.admits(key), "\(key) before \(scope)")
                #expect(try await released.admits(key), "\(key) before \(scope)")
            }
            if isByReleased { try released.invalidate(scope) } else { try await bench.invalidate(scope) }
            for key in ["k1", "k2"] {
                #expect(try await !bench.admits(key), "\(key) after \(scope)")
                #expect(try await !released.admits(key), "\(key) after \(scope)")
            }
        }
    }
}
