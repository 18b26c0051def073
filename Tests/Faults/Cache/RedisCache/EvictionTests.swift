// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastOperators
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

@Suite("A cache on a Redis that evicts", .fault, .timeLimit(.minutes(5)), .serialized)
struct EvictionTests {
    private final class Loads: Sendable { let count = Atomic(0) }

    private static let evicting = ["--maxmemory", "64mb", "--maxmemory-policy", "volatile-lru"]

    @Test(
        .row("R15"),
        arguments: [
            "volatile-lru", "volatile-lfu", "volatile-random", "volatile-ttl", "allkeys-lru", "allkeys-lfu",
            "allkeys-random",
        ]
    )
    func `a cache server that evicts keys never makes an invalidated entry valid`(policy: String) async throws {
        let bench = try await CacheBench.own(["--maxmemory", "3mb", "--maxmemory-policy", policy])
        let inspector = try TierInspector(bench.tier, namespace: "n")
        let keys = (0..<400).map { "k\($0)" }
        let generation = try await bench.tier.read([], in: "n").marks.current
        let writes = keys.enumerated().map { CacheBench.entry($1, under: generation, tags: ["t\($0 % 100)"]) }
        _ = try await bench.tier.write(writes, in: "n")
        for number in 0..<100 { try await bench.invalidate(.tag("t\(number)")) }
        let fill = "for n = 1, 100 do redis.call('SET', ARGV[1] .. n, string.rep('x', 1000), 'EX', 3600) end"
        for round in 0..<60 {
            _ = try bench.ask("", ["EVAL", fill, "0", "other:\(round):"])
            #expect(try await inspector.inspect(keys).allSatisfy { $0.valid == nil }, "round \(round)")
        }
        #expect(try !bench.ask("", ["INFO", "stats"]).contains("evicted_keys:0"))
        try await eventually("nothing is cached any more") {
            try await bench.set("new", tags: ["t0"])
            return try await inspector.inspect(["new"])[0].valid != nil
        }
        // This server may have lost the invalidations of programs that know no epoch.
        try bench.lose(try bench.marks())
        try await ReleasedCache(bench).set("old")
        #expect(try await !bench.admits("old"))
    }

    @Test
    func `a tag that a released program has invalidated stays invalid without its key`() async throws {
        let bench = try await CacheBench.own(Self.evicting)
        try await bench.set("k", tags: ["t"])
        try ReleasedCache(bench).invalidate(.tag("t"))
        try bench.lose([bench.at("{n}:t:t")])
        #expect(try await !bench.admits("k"))
    }

    @Test
    func `a tag that a full group has dropped stays invalid without its key`() async throws {
        let bench = try await CacheBench.own(Self.evicting)
        let tags = (0..<100_000).map { "t\($0)" }.filter { FNV1a.hash($0.utf8) & 0xFF == 7 }.prefix(160)
        try await bench.set("k", tags: [tags[0]])
        for tag in tags { try await bench.invalidate(.tag(tag)) }
        #expect((2000..<3100).contains(try #require(Int(try bench.ask("", ["STRLEN", bench.at("{n}:g:07")])))))
        try bench.lose([bench.at("{n}:t:\(tags[0])")])
        #expect(try await !bench.admits("k"))
    }

    @Test
    func `a cluster loses no invalidation and no removal with its keys`() async throws {
        for scope in KeyLoss.scopes { try await KeyLoss.keepsInvalid(scope, on: try await .cluster()) }
        try await KeyLoss.dropsLateLoads(on: try await .cluster())
    }

    @Test
    func `one process loads a key for all on one server, which a lock service refuses`() async throws {
        let server = try await RedisServer(arguments: Self.evicting)
        let url = server.url + "?timeout=20s"
        let refusal = await #expect(throws: LockError.self) { try await RedisLockStore(url: url).run() }
        #expect(refusal?.code == .storeRefused && refusal?.message.contains("without locks:") == true)
        let loads = Loads()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<4 {
                group.addTask {
                    let tier = try RedisCacheTier(RedisCacheConnection(url: url))
                    try await withCacheService(tier: tier) { caches in
                        _ = try await caches.sharedCache("n", of: Int.self, keyedBy: Int.self).value(for: 1) {
                            try await Task.sleep(for: .milliseconds(300))
                            return loads.count.add(1, ordering: .relaxed).newValue
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        #expect(loads.count.load(ordering: .relaxed) == 1)
    }
}
