// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("A removal that has returned arrives", .timeLimit(.minutes(15)))
struct RemovalArrivalTests {
    enum Change: CaseIterable {
        case remove, set, update, tag, all

        func apply(to cache: SharedCache<String, String>) async throws {
            switch self {
            case .remove: try await cache.remove("k")
            case .set: try await cache.set("new", for: "k")
            case .update: try await cache.update("k") { _ in "new" }
            case .tag: try await cache.invalidate(tag: "t")
            case .all: try await cache.invalidateAll()
            }
        }
    }

    private static let tagged = CacheOptions().with { $0.tags = ["t"] }

    /// Runs two processes without a bus, on a tier that is not in their memory.
    private static func withoutBus(
        _ body: @escaping @Sendable ([SharedCache<String, String>], MemoryCacheTier, ManualClock) async throws -> Void
    ) throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            try await withCacheService(CacheService(tier: ForwardingTier(inner: tier), clock: clock)) { first in
                try await withCacheService(CacheService(tier: ForwardingTier(inner: tier), clock: clock)) { second in
                    let caches: [SharedCache<String, String>] = try [first, second].map { service in
                        try service.sharedCache("c") { configuration in
                            configuration.options = Self.tagged
                            configuration.maximumSharedValue = 100
                        }
                    }
                    try await body(caches, tier, clock)
                }
            }
        }
    }

    @Test(arguments: Change.allCases)
    func `without a bus, within two seconds`(change: Change) throws {
        try Self.withoutBus { caches, _, clock in
            _ = try await caches[0].value(for: "k") { "old" }
            try await change.apply(to: caches[1])
            try await clock.sleep(for: .seconds(2))
            #expect(try await caches[0].value(for: "k") { "new" } == "new")
        }
    }

    @Test(arguments: [1, 1000])
    func `without a bus, an unchanged value is not loaded again, and most hits ask no tier`(size: Int) throws {
        try Self.withoutBus { caches, tier, clock in
            let loads = Counter()
            for _ in 0..<1000 {
                _ = try await caches[0].value(for: "k") { String(repeating: "\(loads.next())", count: size) }
                try await clock.sleep(for: .milliseconds(10))
            }
            #expect(loads.value == 1)
            #expect(tier.counts.reads < 30)
        }
    }

    @Test(arguments: Change.allCases)
    func `the bus has its message`(change: Change) throws {
        try simulateNodes(2, options: Self.tagged) { shared, nodes in
            _ = try await nodes[0].value("k", "old")
            try await shared.clock.sleep(for: .seconds(1))
            shared.bus.fault = .delay(.milliseconds(100))
            let published = shared.bus.published
            try await change.apply(to: nodes[1].cache)
            #expect(shared.bus.published > published)
        }
    }

    @Test(arguments: Change.allCases, [CacheFault.fail, .hang])
    func `a bus that is down or silent fails no change`(change: Change, fault: CacheFault) throws {
        try simulateNodes(1, options: Self.tagged) { shared, nodes in
            _ = try await nodes[0].value("k", "old")
            shared.bus.fault = fault
            defer { shared.bus.fault = .none }
            let start = shared.clock.now
            try await change.apply(to: nodes[0].cache)
            #expect(shared.clock.now - start < .seconds(5))
            #expect(try await nodes[0].value("k", "new") == "new")
        }
    }

    @Test
    func `a delayed one is refused if entries outlive its process`() throws {
        try simulateNodes(1) { _, nodes in
            let broadcast = try nodes[0].caches.broadcastCache("b", of: String.self, keyedBy: String.self).withLoader {
                $0
            }
            for cache in [nodes[0].cache, broadcast] as [any AsyncCache<String, String>] {
                #expect(throws: CacheError.self) { try cache.remove("k", after: .seconds(1)) }
                #expect(throws: CacheError.self) { try cache.invalidate(tag: "t", after: .seconds(1)) }
                #expect(throws: CacheError.self) { try cache.invalidate(prefix: "k", after: .seconds(1)) }
                #expect(throws: CacheError.self) { try cache.memory.invalidateAll(after: .seconds(1)) }
            }
        }
    }

    @Test
    func `a load with a long timeout of its own does not undo a set`() throws {
        try simulateNodes(2, options: tenSeconds.with { $0.coordination = .process }) { shared, nodes in
            async let slow = nodes[0].cache.value(
                for: "k",
                options: nodes[0].cache.options.with { $0.hardTimeout = .seconds(600) }
            ) {
                try await shared.clock.sleep(for: .seconds(300))
                return "old"
            }
            try await shared.clock.sleep(for: .seconds(1))
            try await nodes[1].cache.set("new", for: "k")
            _ = try await slow
            #expect(try await nodes[1].value("k", "new") == "new")
        }
    }
}
