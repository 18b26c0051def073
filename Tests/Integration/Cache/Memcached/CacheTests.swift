// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastMemcached
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Caches on Memcached", .timeLimit(.minutes(5)))
struct CacheTests {
    @Test func `two processes share values, removals and invalidations`() async throws {
        let url = try await SharedServers.memcached.url()
        let name = SharedServers.uniqueName("cache")
        // Memcached sends no messages, so another bus tells of changes.
        let bus = MemoryCacheBus()
        let services = try (0..<2).map { _ in try CacheService(tier: try MemcachedTier(url: url), bus: bus) }
        let caches = try services.map { try $0.sharedCache(name, of: String.self, keyedBy: String.self) }
        var options = CacheOptions()
        options.tags = ["t"]
        try await withCacheService(services[0]) { _ in
            try await withCacheService(services[1]) { [options] _ in
                try await eventually("the services did not listen") { services.allSatisfy(\.isListening) }
                #expect(try await caches[0].value(for: "k", options: options) { _ in "first" } == "first")
                try await eventually("the value was not shared") { try await caches[1].get("k") == "first" }
                try await caches[1].invalidate(tag: "t")
                try await eventually("the value was not invalidated") { try await caches[0].get("k") == nil }
                #expect(try await caches[1].value(for: "k", options: options) { _ in "second" } == "second")
                try await eventually("the second value was not shared") { try await caches[0].get("k") == "second" }
                try await caches[0].remove("k")
                try await eventually("the value was not removed") { try await caches[1].get("k") == nil }
                try await caches[0].set("third", for: "k")
                try await eventually("the third value was not shared") { try await caches[1].get("k") == "third" }
            }
        }
    }
}
