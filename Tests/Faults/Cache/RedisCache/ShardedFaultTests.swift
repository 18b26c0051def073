// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Testing

/// One cache on three real servers, some of which fail.
@Suite("Faults of a cache on several servers", .fault, .timeLimit(.minutes(5)), .serialized)
struct ShardedFaultTests {
    private let keys = (0..<60).map { "k\($0)" }

    private func tier(_ servers: [RedisServer]) throws -> ShardedTier {
        try ShardedTier(
            try servers.map { try ShardedTier.Shard(try RedisCacheConnection(url: $0.url + "?timeout=500ms")) }
        )
    }

    /// Returns the server of a shard.
    private func server(_ index: Int, of servers: [RedisServer]) throws -> RedisServer {
        let name = try self.tier(servers).shards[index].name
        return try #require(servers.first { "127.0.0.1:\($0.port)" == name })
    }

    /// Starts a process that reads all keys, and returns how many it had to load.
    private func loads(_ servers: [RedisServer]) async throws -> Int {
        let service = try CacheService(tier: try self.tier(servers))
        let cache = try service.sharedCache("faults", of: String.self, keyedBy: String.self)
        return try await withCacheService(service) { _ in
            for key in self.keys { _ = try await cache.value(for: key) { "v" } }
            return Int(cache.statistics().loads)
        }
    }

    @Test(.row("C9"))
    func `a server that is killed costs only its own keys, and is used again when it is back`() async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        #expect(try await self.loads(servers) == self.keys.count)
        #expect(try await self.loads(servers) == 0)
        let tier = try self.tier(servers)
        let lost = self.keys.count { tier.shard(of: $0, in: "faults") == tier.shards[1].name }
        let server = try self.server(1, of: servers)
        server.kill()
        #expect(try await self.loads(servers) == lost)
        try await server.start()
        // It comes back without its data.
        #expect(try await self.loads(servers) == lost)
        #expect(try await self.loads(servers) == 0)
    }

    @Test(.row("C9"))
    func `an invalidation is not undone when the first server loses its data`() async throws {
        let servers = [try await RedisServer(), try await RedisServer(), try await RedisServer()]
        #expect(try await self.loads(servers) == self.keys.count)
        _ = try await self.tier(servers).invalidate(.all, in: "faults", keepFor: .seconds(600))
        _ = try self.server(0, of: servers).execute("FLUSHALL")
        #expect(try await self.loads(servers) == self.keys.count)
        #expect(try await self.loads(servers) == 0)
    }
}
