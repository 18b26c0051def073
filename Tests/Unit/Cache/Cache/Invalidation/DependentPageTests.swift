// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import HoldfastTiers
import Testing

@Suite("A shared page follows the tags of its parts in every process", .timeLimit(.minutes(15)))
struct DependentPageTests {
    private typealias Texts = SharedCache<String, String>

    /// Runs one process, which ends with the body.
    private static func withProcess(on shared: Shared, _ body: (CacheService) async throws -> Void) async throws {
        try await withCacheService(CacheService(tier: shared.tier, bus: shared.bus, clock: shared.clock)) { service in
            try await body(service)
            try await shared.clock.sleep(for: .seconds(1))
        }
    }

    /// Reads a site that is made of a page, which is made of a price with the key as its tag.
    private static func site(_ key: String, price: String, in service: CacheService) async throws -> String {
        let caches: [Texts] = try ["sites", "pages", "prices"].map { try service.sharedCache($0) }
        return try await caches[0].value(for: key) {
            try await caches[1].value(for: key) { try await caches[2].value(for: key, tags: [key]) { price } }
        }
    }

    @Test(arguments: [false, true], ["k", "other"])
    func `after the process that made it has ended`(hasPages: Bool, tag: String) throws {
        try simulate { clock in
            let shared = Shared(clock: clock)
            try await Self.withProcess(on: shared) { _ = try await Self.site("k", price: "old", in: $0) }
            try await Self.withProcess(on: shared) { service in
                let names = hasPages ? ["prices", "pages", "sites"] : ["prices"]
                let caches: [Texts] = try names.map { try service.sharedCache($0) }
                try await caches[0].invalidate(tag: tag)
            }
            try await Self.withProcess(on: shared) { service throws in
                #expect(try await Self.site("k", price: "new", in: service) == (tag == "k" ? "new" : "old"))
            }
        }
    }

    @Test
    func `also directly after an invalidation that has found no pages`() throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            let prices: Texts = try CacheService(tier: tier, clock: clock).sharedCache("prices")
            func site(price: String) async throws -> String {
                try await withCacheService(CacheService(tier: tier, clock: clock)) {
                    try await Self.site("k", price: price, in: $0)
                }
            }
            for price in ["old", "new"] {
                try await prices.invalidate(tag: "k")
                #expect(try await site(price: price) == price)
            }
        }
    }

    @Test(arguments: [false, true])
    func `a page of a local part is shared only if that has no tags`(hasTags: Bool) throws {
        try simulateNodes(2) { _, nodes in
            var pages: [String] = []
            for (node, price) in zip(nodes, ["old", "new"]) {
                let prices: Cache<String, String> = try node.caches.cache("prices")
                let page = try await node.cache.value(for: "/") {
                    try await prices.value(for: "k", tags: hasTags ? ["price"] : []) { price }
                }
                pages.append(page)
            }
            #expect(pages == ["old", hasTags ? "new" : "old"])
        }
    }

    @Test
    func `cached gives a loader no part that another process has invalidated`() throws {
        try simulateNodes(2) { shared, nodes in
            let pages: Texts = try nodes[0].caches.sharedCache("pages")
            _ = try await nodes[0].cache.value(for: "k", tags: ["price"]) { "old" }
            try await shared.clock.settle()
            shared.bus.lose(next: 1)
            try await nodes[1].cache.invalidate(tag: "price")
            #expect(try await pages.value(for: "/") { nodes[0].cache.cached("k") ?? "new" } == "new")
        }
    }

    @Test
    func `a page is not shared while its cache is not recorded as a dependent`() throws {
        try simulate { clock in
            let inner = MemoryCacheTier(clock: clock)
            var tier = ForwardingTier(inner: inner)
            tier.beforeWrite = { namespace in
                if namespace == ClaimRecords.namespace { throw CacheError(.tierRefused, "it is full") }
            }
            let old = try await withCacheService(CacheService(tier: tier, clock: clock)) {
                try await Self.site("k", price: "old", in: $0)
            }
            #expect(old == "old")
            let prices: Texts = try CacheService(tier: inner, clock: clock).sharedCache("prices")
            try await prices.invalidate(tag: "k")
            let new = try await withCacheService(CacheService(tier: inner, clock: clock)) {
                try await Self.site("k", price: "new", in: $0)
            }
            #expect(new == "new")
        }
    }
}
