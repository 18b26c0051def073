// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("What a cache has saved and cost", .timeLimit(.minutes(15)))
struct BalanceTests {
    /// Each miss makes two calls of the tier, of 1 ms each.
    @Test(arguments: [(1, 1, true), (1, 3, true), (50, 0, false)])
    func `only a cache that is slower than a local one gets advice`(load: Int, hits: Int, isAdvised: Bool) throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            tier.fault = .delay(.milliseconds(1))
            try await withCacheService(CacheService(tier: tier, bus: MemoryCacheBus(clock: clock), clock: clock)) {
                service in
                let cache: SharedCache<Int, Int> = try service.sharedCache("c")
                try await clock.settle()
                for key in 0..<1000 {
                    if key == 999 { #expect(cache.statistics().balance.advice == nil) }
                    for _ in 0...hits {
                        _ = try await cache.value(for: key) {
                            try await clock.sleep(for: .milliseconds(load))
                            return key
                        }
                    }
                }
                let report = service.reportForOperators()
                for balance in [cache.statistics().balance, report.caches[0].figures.balance] {
                    #expect(balance.saved == .seconds(load * hits))
                    #expect(balance.cost == .seconds(2))
                    #expect((balance.advice != nil) == isAdvised)
                }
                #expect(report.failing.isEmpty)
            }
        }
    }

    @Test func `misses and failures save nothing`() throws {
        try simulateNodes(1) { shared, nodes throws in
            for key in ["loads", "fails"] {
                _ = try? await nodes[0].cache.value(for: key) {
                    try await shared.clock.sleep(for: .seconds(1))
                    if key == "fails" { throw Failure() }
                    return key
                }
                #expect(try await nodes[0].cache.get("missing") == nil)
            }
            #expect(nodes[0].statistics.balance.saved == .zero)
        }
    }

    @Test func `a process that never loads knows what the loads of others took`() throws {
        try simulateNodes(2) { shared, nodes in
            for node in nodes + nodes {
                _ = try await node.cache.value(for: "k") {
                    try await shared.clock.sleep(for: .seconds(3))
                    return "v"
                }
            }
            #expect(nodes.map(\.statistics.balance.saved) == [.seconds(3), .seconds(6)])
        }
    }
}
