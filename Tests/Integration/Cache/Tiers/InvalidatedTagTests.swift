// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import CommandTestSupport
import HoldfastCore
import HoldfastFileCache
import HoldfastOperators
import HoldfastPostgresCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing
import TierTestSupport

@testable import HoldfastCache
@testable import HoldfastTiers

@Suite("Many invalidated tags, and the check of memory, on each tier", .timeLimit(.minutes(15)))
struct InvalidatedTagTests {
    enum Server: CaseIterable { case file, redis, shards, postgres }

    private func with(_ server: Server, work: (any CacheTier) async throws -> Void) async throws {
        switch server {
        case .file:
            let directory = try TestDirectory()
            try await work(FileCacheTier(FileCacheConfiguration(directory: directory.fresh("cache"))))
            withExtendedLifetime(directory) {}
        case .redis, .shards:
            let redis = try await RedisServer()
            let tiers = try ["a:", "b:"].map {
                try RedisCacheTier(RedisCacheConnection(url: redis.url + "?timeout=60s"), prefix: $0)
            }
            let shards = try ShardedTier(tiers.map { ShardedTier.Shard($0.prefix, tier: $0) })
            try await work(server == .redis ? tiers[0] : shards)
            withExtendedLifetime(redis) {}
        case .postgres:
            let url = try await PostgresRoute.direct.url(schema: "s\(UInt64.random(in: 0 ... .max))")
            try await work(PostgresCacheTier(PostgresPool(url: url)))
        }
    }

    @discardableResult
    private func invalidate(_ rows: Range<Int>, in tier: any CacheTier) async throws -> [UInt64] {
        for batch in Array(rows).chunked(by: 100) {
            try await withThrowingDiscardingTaskGroup { group in
                for row in batch {
                    group.addTask {
                        _ = try await tier.invalidate(.tag("row/\(row)"), in: "n", keepFor: CacheLimits.markLife)
                    }
                }
            }
        }
        return try await self.generations(of: rows.prefix(100), in: tier)
    }

    /// The generation below which an entry with each tag is invalid.
    private func generations(of rows: Range<Int>, in tier: any CacheTier) async throws -> [UInt64] {
        try await tier.marks(of: rows.map { "row/\($0)" }, in: "n")
    }

    private func countMarks(in tier: any CacheTier) async throws -> Int64 {
        let counter = try #require(tier.traits.servers[0].counter)
        var count: Int64 = 0
        var cursor: String?
        repeat {
            let page = try await counter.countKeys(of: "n", after: cursor)
            count += page.counts.values.map(\.marks).reduce(0, +)
            cursor = page.next
        } while cursor != nil
        return count
    }

    @Test(arguments: Server.allCases)
    func `tags go after the TTL, and what they invalidated stays invalid`(server: Server) async throws {
        try await self.with(server) { tier in
            let before = try await self.invalidate(0..<300, in: tier)
            #expect(try await self.countMarks(in: tier) >= 300)
            try await withCacheService(configuration: .quiet, tier: tier) { service in
                let cache = try service.sharedCache("n", of: Int.self, keyedBy: Int.self) {
                    $0.options.timeToLive = .milliseconds(100)
                }
                try await cache.invalidate(tag: "last")
                try await eventually { try await self.countMarks(in: tier) <= 20 }
            }
            let after = try await self.generations(of: 0..<100, in: tier)
            #expect(zip(before, after).allSatisfy { 0 < $0 && $0 <= $1 })
        }
    }

    @Test func `on PostgreSQL, changes of other rows keep an entry, which one call reads with its tags`() async throws {
        try await self.with(.postgres) { tier in
            try await withCacheService(configuration: .quiet, tier: tier) { service in
                let cache = try service.sharedCache("n", of: Int.self, keyedBy: Int.self)
                for row in 0...1 { _ = try await cache.value(for: row, tags: ["row/\(row)"]) { row } }
                _ = try await tier.invalidate(.prefix("other/"), in: "n", keepFor: CacheLimits.markLife)
                try await self.invalidate(1..<4500, in: tier)
                let verdicts = try await tier.read(["0", "1"], in: "n").verdicts(on: ["0", "1"], in: KnownCache("n")) {
                    Issue.record("a second call")
                    return try await tier.marks(of: $0, in: "n")
                }
                #expect(verdicts.map { $0.valid != nil } == [true, false])
            }
        }
    }

    @Test func `in a directory, entries without tags count towards the retention`() async throws {
        try await self.with(.file) { tier in
            let draft = TierEditor.Draft(key: "k", value: [0x31], timeToLive: .seconds(3600))
            _ = try await TierEditor(TierInspector(tier, namespace: "n"), bus: nil).write([draft])
            #expect(try await TagRetention.agree(on: .seconds(1), for: "n", in: tier) == .seconds(3600))
        }
    }

    @Test(arguments: Server.allCases)
    func `more prefixes than a tier remembers end only keys that begin alike`(server: Server) async throws {
        try await self.with(server) { tier in
            let start = try await tier.read([], in: "n").marks.current
            // The last one differs from all others within a character.
            let prefixes = (0..<CacheLimits.maximumPrefixes).map { "shop/ä\($0)/" } + ["shop/ö/"]
            for prefix in prefixes {
                _ = try await tier.invalidate(.prefix(prefix), in: "n", keepFor: CacheLimits.markLife)
            }
            let marks = try await tier.read([], in: "n").marks
            #expect(prefixes.allSatisfy { !marks.admits($0 + "key", since: start) })
            #expect(marks.admits("user/1", since: start))
        }
    }

    // MARK: - Single steps

    @Test(arguments: Server.allCases)
    func `beyond the limit the oldest tags go, but not one that was invalidated again`(server: Server) async throws {
        try await self.with(server) { tier in
            let oldest = try await self.invalidate(0..<100, in: tier)
            try await self.invalidate(100..<200, in: tier)
            let newest = try await self.invalidate(0..<40, in: tier)
            let trimmer = try #require(tier.traits.servers[0].trimmer)
            try await eventually {
                _ = try await trimmer.trimTags(in: "n", olderThan: .seconds(3600), keepingAtMost: 60)
                return try await (60...80).contains(self.countMarks(in: tier))
            }
            #expect(try await self.generations(of: 0..<40, in: tier) == newest)
            let others = try await self.generations(of: 40..<100, in: tier)
            #expect(others.allSatisfy { $0 > oldest.max() ?? .max && $0 < newest.min() ?? 0 })
        }
    }

    @Test func `another list of shards is noticed after tags have gone`() async throws {
        let first = MemoryTier()
        let shards = [ShardedTier.Shard("a", tier: first), ShardedTier.Shard("b", tier: MemoryTier())]
        let last = try await self.invalidate(0..<1, in: ShardedTier(shards))[0]
        _ = first.trimTags(in: "n", olderThan: .zero, keepingAtMost: 100)
        #expect(try await ShardedTier(shards).read([], in: "n").marks.current == last)
        let more = try ShardedTier(shards + [ShardedTier.Shard("c", tier: MemoryTier())])
        #expect(try await more.read([], in: "n").marks.current > last)
    }

    @Test(arguments: [Server.redis, .shards, .postgres])
    func `the check keeps unchanged entries without their values, and finds each change without a message`(
        server: Server
    ) async throws {
        try await self.with(server) { tier in
            try await withCacheService(configuration: .quiet, tier: tier) { service in
                let cache = try service.sharedCache("n", of: String.self, keyedBy: Int.self)
                for row in 0..<7 {
                    _ = try await cache.value(for: row, tags: ["row/\(row)"]) { String(repeating: "x", count: 5000) }
                }
                func confirmed() async throws -> [Int] {
                    let check = try #require(cache.core.beginMemoryCheck())
                    try await check.run(until: .max)
                    check.conclude()
                    return (0..<7).filter { cache.cached($0) != nil }
                }
                #expect(tier.traits.readsVersions)
                #expect(try await tier.read(["0"], in: "n", for: .versions).entries[0].payload?.count ?? .max < 40)
                #expect(try await confirmed() == Array(0..<7))
                _ = try await tier.remove(["0"], in: "n", keepFor: .seconds(600))
                _ = try await tier.write([TierWrite(key: "1", payload: [1], timeToLive: .seconds(600))], in: "n")
                _ = try await tier.invalidate(.prefix("2"), in: "n", keepFor: .seconds(600))
                try await self.invalidate(3..<4, in: tier)
                try await self.invalidate(10..<50, in: tier)
                cache.memory.invalidate(tag: "row/4")
                for _ in 0..<2 { #expect(try await confirmed() == [5, 6]) }
                _ = try await tier.invalidate(.all, in: "n", keepFor: .seconds(600))
                #expect(try await confirmed() == [])
            }
        }
    }
}
