// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import Testing

@Suite("Caches with default settings on each tier", .timeLimit(.minutes(15)))
struct SafeDefaultsTests {
    private typealias Texts = SharedCache<String, String>

    private struct Customer: Codable {
        var id = 1
        var name = "Ann"
    }
    private struct Reordered: Codable {
        var name: String
        var id: Int
    }
    private struct Extended: Codable {
        var id: Int
        var name: String
        var isBlocked: Bool?
    }

    private let name = SharedServers.uniqueName()

    /// Runs work with two processes that have no bus.
    private func withProcesses(on server: ClaimTests.Server, work: (CacheService, CacheService) async throws -> Void)
        async throws
    {
        try await ClaimTests().with(server) { tier, _ in
            try await withCacheService(tier: tier) { first in
                var borrowed = ForwardingTier(inner: tier)
                borrowed.runsInner = false
                try await withCacheService(tier: borrowed) { try await work(first, $0) }
            }
        }
    }

    @Test(arguments: ClaimTests.Server.allCases)
    func `a value and an absence end`(server: ClaimTests.Server) async throws {
        try await self.withProcesses(on: server) { first, _ in
            let cache: Texts = try first.sharedCache(self.name)
            _ = try await cache.value(for: "present") { "old" }
            _ = try? await cache.value(for: "absent") { throw NotFound() }
            #expect(try #require(await cache.explain("present").tier?.freshFor) <= .seconds(300))
            #expect(try #require(await cache.explain("absent").tier?.freshFor) <= .seconds(10))
        }
    }

    @Test(arguments: ClaimTests.Server.allCases)
    func `a shorter time to live applies to stored entries, but not to that of a loader`(server: ClaimTests.Server)
        async throws
    {
        try await self.withProcesses(on: server) { first, second in
            let former: Texts = try first.sharedCache(self.name) { $0.options.timeToLive = nil }
            _ = try await former.value(for: "plain") { "old" }
            _ = try await former.value(for: "own") { context in
                context.timeToLive = .seconds(3600)
                return "old"
            }
            let next: Texts = try second.sharedCache(self.name) { $0.options.timeToLive = .milliseconds(1) }
            try await eventually { try await next.get("plain") == nil }
            #expect(try await next.get("own") == "old")
        }
    }

    @Test(arguments: ClaimTests.Server.allCases)
    func `update keeps tags and the time to live`(server: ClaimTests.Server) async throws {
        try await self.withProcesses(on: server) { first, second in
            let caches: [Texts] = try [first, second].map { try $0.sharedCache(self.name) }
            _ = try await caches[0].value(for: "k", tags: ["t"], timeToLive: .seconds(3600)) { "old" }
            try await caches[1].update("k") { $0.map { $0 + "er" } }
            #expect(
                (.seconds(3000) ... .seconds(3600)).contains(try #require(await caches[1].explain("k").tier?.freshFor))
            )
            try await caches[0].invalidate(tag: "t")
            #expect(try await caches[1].get("k", consistency: .confirmed) == nil)
        }
    }

    @Test(arguments: ClaimTests.Server.allCases)
    func `another shape is a miss, and another order is not`(server: ClaimTests.Server) async throws {
        try await self.withProcesses(on: server) { first, second in
            for name in [self.name, self.name + "2"] {
                try await first.sharedCache(name, of: Customer.self, keyedBy: Int.self).set(Customer(), for: 1)
            }
            #expect(try await second.sharedCache(self.name, of: Extended.self, keyedBy: Int.self).get(1) == nil)
            #expect(
                try await second.sharedCache(self.name + "2", of: Reordered.self, keyedBy: Int.self).get(1)?.name
                    == "Ann"
            )
        }
    }

    @Test(arguments: ClaimTests.Server.allCases.filter { $0 != .memory })
    func `a removal arrives without a bus`(server: ClaimTests.Server) async throws {
        try await self.withProcesses(on: server) { first, second in
            let caches: [Texts] = try [first, second].map {
                try $0.sharedCache(self.name) { $0.options.timeToLive = nil }
            }
            for key in ["removed", "kept"] { _ = try await caches[0].value(for: key) { "old" } }
            try await caches[1].remove("removed")
            try await eventually { try await caches[0].value(for: "removed") { "new" } == "new" }
            #expect(try await caches[0].value(for: "kept") { "new" } == "old")
        }
    }

    @Test(arguments: ClaimTests.Server.allCases)
    func `a process without the pages invalidates them`(server: ClaimTests.Server) async throws {
        try await self.withProcesses(on: server) { first, second in
            let parts: Texts = try first.sharedCache(self.name)
            let pages: Texts = try first.sharedCache(self.name + "-pages")
            for key in ["changed", "kept"] {
                _ = try await pages.value(for: key) { try await parts.value(for: key, tags: [key]) { "old" } }
            }
            try await (second.sharedCache(self.name) as Texts).invalidate(tag: "changed")
            #expect(try await pages.get("changed", consistency: .confirmed) == nil)
            #expect(try await pages.get("kept", consistency: .confirmed) == "old")
        }
    }
}
