// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastMemcached
import HoldfastTestSupport
import Testing

@Suite("Another list of Memcached servers", .timeLimit(.minutes(15)))
struct ServerListTests {
    private static let keys = 0..<40

    private func withCache<Result: Sendable>(
        on servers: [TestServer],
        work: (SharedCache<Int, String>) async throws -> Result
    ) async throws -> Result {
        let url = "memcached://" + servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",") + "?timeout=60s"
        return try await withCacheService(tier: MemcachedTier(url: url)) { try await work($0.sharedCache("c")) }
    }

    private func read(_ value: String, on servers: [TestServer]) async throws -> Set<String> {
        try await self.withCache(on: servers) { cache in
            Set(try await cache.withLoader { _ in value }.values(for: Self.keys).values)
        }
    }

    @Test(arguments: [false, true])
    func `a server that gets its keys back serves none that were removed`(shrinks: Bool) async throws {
        let all = [try await TestServer.memcached(), try await TestServer.memcached()]
        let usual = shrinks ? all : [all[0]]
        _ = try await self.read("old", on: usual)
        try await self.withCache(on: shrinks ? [all[0]] : all) { cache in
            for key in Self.keys { try await cache.remove(key) }
        }
        #expect(try await self.read("new", on: usual) == ["new"])
    }

    @Test func `the same servers in another order keep their entries`() async throws {
        let servers = [try await TestServer.memcached(), try await TestServer.memcached()]
        _ = try await self.read("old", on: servers)
        #expect(try await self.read("new", on: servers.reversed()) == ["old"])
    }
}
