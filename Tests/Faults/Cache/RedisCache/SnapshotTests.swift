// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastRedisCache
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("A cache on a Redis that restarts with older data", .fault, .timeLimit(.minutes(5)))
struct SnapshotTests {
    @Test(
        "what was removed after the last snapshot stays removed after a crash",
        .row("C10"),
        arguments: [false, true]
    )
    func crash(hasAppendOnlyFile: Bool) async throws {
        let server = try await RedisServer(arguments: ["--appendonly", hasAppendOnlyFile ? "yes" : "no"])
        func withCache(_ body: (SharedCache<String, String>) async throws -> Void) async throws {
            try await withCacheService(tier: try RedisCacheTier(RedisCacheConnection(url: server.url + "?timeout=20s")))
            {
                try await body($0.sharedCache("rows"))
            }
        }
        try await withCache { cache async throws in
            for key in ["removed", "tagged", "kept"] {
                try await cache.set("old", for: key, options: cache.options.with { $0.tags = [key] })
            }
            try server.execute("SAVE")
            try await cache.remove("removed")
            try await cache.invalidate(tag: "tagged")
        }
        server.kill()
        try await server.start()
        try await eventually { (try? server.execute("EXISTS", "hfc:rows:kept"))?.contains("1") == true }
        try await withCache { cache async throws in
            for key in ["removed", "tagged"] { #expect(try await cache.value(for: key) { "new" } == "new") }
            #expect(try await cache.get("kept") == (hasAppendOnlyFile ? "old" : nil))
        }
    }

    @Test("a load that began before a crash is not stored, because the snapshot may lack its invalidation", .row("C10"))
    func loadAcrossCrash() async throws {
        let server = try await RedisServer()
        try await withCacheService(tier: try RedisCacheTier(RedisCacheConnection(url: server.url + "?timeout=20s"))) {
            let cache = try $0.sharedCache("rows", of: String.self, keyedBy: String.self)
            _ = try await cache.value(for: "key") {
                try server.execute("SAVE")
                server.kill()
                try await server.start()
                try await eventually { (try? server.execute("EXISTS", "hfc:rows:key"))?.contains("1") == true }
                return "old"
            }
            #expect(try await cache.value(for: "key") { "new" } == "new")
            #expect(try server.execute("GET", "hfc:rows:key").contains("new"))
        }
    }
}
