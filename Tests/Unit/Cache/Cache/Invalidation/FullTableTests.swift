// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Tables of invalidations that fill up or expire", .timeLimit(.minutes(15)))
struct FullTableTests {
    @Test(arguments: [false, true])
    func `only its own tag keeps a slow load from being stored`(isInvalidated: Bool) throws {
        try simulateNodes(1) { shared, nodes in
            let cache = try nodes[0].caches.cache("local", of: Int.self, keyedBy: String.self)
            _ = try await cache.value(for: "k") { context in
                if isInvalidated { cache.invalidate(tag: "own") }
                for number in 0..<3000 {
                    cache.invalidate(tag: "other/\(number)")
                    if number < 100 { cache.invalidate(prefix: "other/\(number)/") }
                }
                try await shared.clock.sleep(for: .seconds(10))
                context.tags = ["own"]
                return 1
            }
            #expect(cache.cached("k") == (isInvalidated ? nil : 1))
        }
    }

    @Test func `removals during an outage end no entries that they cannot concern`() throws {
        try simulateNodes(1) { shared, nodes in
            let cache = nodes[0].cache
            try await cache.set("kept", for: "product/1")
            try await cache.set("removed", for: "user/1")
            try await cache.set("invalidated", for: "product/2", options: tenSeconds.with { $0.tags = ["7"] })
            shared.tier.fault = .fail
            for tag in 0..<1200 {
                _ = try cache.beginInvalidation(of: "\(tag)")
            }
            await #expect(throws: CacheError.self) {
                try await cache.remove((0...CacheLimits.maximumPendingKeys).map { "user/\($0)" })
            }
            shared.tier.fault = .none
            try await shared.clock.sleep(for: .seconds(3))
            #expect(try await cache.get("product/1", consistency: .confirmed) == "kept")
            #expect(try await cache.get("product/2", consistency: .confirmed) == nil)
            #expect(try await cache.get("user/1", consistency: .confirmed) == nil)
        }
    }

    @Test(arguments: [false, true])
    func `an expired mark ends a derived entry only if its message may be lost`(isMissed: Bool) throws {
        try simulate { clock in
            let tier = MemoryTier(clock: clock)
            let bus = MemoryCacheBus(clock: clock)
            try await withCacheService(CacheService(tier: tier, bus: bus, clock: clock)) { service in
                let products: SharedCache<Int, Int> = try service.sharedCache("products") { $0.options = tenSeconds }
                let pages: SharedCache<Int, Int> = try service.sharedCache("pages") {
                    $0.options.timeToLive = .seconds(3600)
                }
                try await clock.settle()
                _ = try await pages.value(for: 1) { try await products.value(for: 1, tags: ["1"]) { 1 } }
                try await products.invalidate(tag: "2")
                if isMissed { _ = try tier.invalidate(.tag("1"), in: "products", keepFor: CacheLimits.markLife) }
                try await clock.sleep(for: .seconds(20))
                bus.isInterrupted = true
                bus.isInterrupted = false
                try await clock.sleep(for: .seconds(3))
                #expect(try await pages.get(1, consistency: .confirmed) == (isMissed ? nil : 1))
            }
        }
    }
}
