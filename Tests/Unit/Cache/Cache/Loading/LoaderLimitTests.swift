// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Limits count running loaders", .timeLimit(.minutes(15)))
struct LoaderLimitTests {
    private static func limit(_ loads: Int) -> CacheServiceConfiguration {
        var configuration = CacheServiceConfiguration()
        configuration.maximumLoads = loads
        return configuration
    }

    @Test(arguments: [("k", 100), ("other", 2)])
    func `a cancelled loader counts only after a second`(key: String, maximumLoads: Int) throws {
        try simulate { clock in
            try await withCache(clock: clock, service: Self.limit(maximumLoads)) { cache in
                let gate = Gate()
                defer { gate.open() }
                for number in 1...2 {
                    let caller = Task.simulated {
                        try await cache.value(for: "k") {
                            await gate.pass()
                            return "late"
                        }
                    }
                    await gate.arrived(number)
                    caller.cancel()
                    _ = await caller.result
                }
                #expect(try await cache.value(for: key) { "v" } == "v")
                cache.remove(key)
                try await clock.sleep(for: .seconds(2))
                let error = await #expect(throws: CacheError.self) { try await cache.value(for: key) { "v" } }
                #expect(error?.code == .bulkheadFull)
                gate.open()
                try await clock.settle()
                #expect(try await cache.value(for: key) { "v" } == "v")
            }
        }
    }

    @Test func `releases and hits in the tier do not count, and a refusal is not remembered`() throws {
        try simulateNodes(1) { shared, nodes in
            let service = try CacheService(
                configuration: Self.limit(1),
                tier: shared.tier,
                locks: nodes[0].locks,
                clock: shared.clock
            )
            let cache = try service.sharedCache("test", of: String.self, keyedBy: String.self)
            try await nodes[0].cache.set("v", for: "in the tier")
            try await withCacheService(service) { _ in
                for key in 0..<20 { _ = try await cache.value(for: "\(key)") { "v" } }
                _ = try await cache.value(for: "slow") { () async throws in
                    #expect(try await cache.value(for: "in the tier") { "other" } == "v")
                    let error = await #expect(throws: CacheError.self) { try await cache.value(for: "k") { "v" } }
                    #expect(error?.code == .bulkheadFull)
                    return "v"
                }
                #expect(try await cache.value(for: "k") { "v" } == "v")
            }
        }
    }
}
