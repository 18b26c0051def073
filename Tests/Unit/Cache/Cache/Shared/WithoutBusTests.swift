// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Stale values of processes that have no bus", .timeLimit(.minutes(15)))
struct WithoutBusTests {
    @Test(arguments: [false, true], [false, true])
    func `after the TTL a value is served only if the tier has it`(isRemoved: Bool, revalidates: Bool) throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            try await withCacheService(CacheService(tier: tier, clock: clock)) { service in
                let cache: SharedCache<String, String> = try service.sharedCache("c") {
                    $0.options = tenSeconds
                    $0.options.staleIfError = .seconds(600)
                    $0.options.staleWhileRevalidate = .seconds(revalidates ? 600 : 0)
                }
                try await cache.set("old", for: "k")
                if isRemoved { _ = try await tier.remove(["k"], in: "c", keepFor: .seconds(600)) }
                try await clock.sleep(for: .seconds(11))
                let served = try? await cache.value(for: "k") { throw Failure() }
                #expect(served == (isRemoved ? nil : "old"))
                try await clock.settle()
                #expect(cache.statistics().loaderTimes.count == 1)
            }
        }
    }
}
