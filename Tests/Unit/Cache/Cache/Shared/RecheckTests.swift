// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The second read of a load whose lock is in the tier", .timeLimit(.minutes(15)))
struct RecheckTests {
    @Test("it is left out for a new lock, and not after another load, however long ago", arguments: [100, 1500, 5000])
    func lateRequest(milliseconds: Int) throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            let services = try [0, milliseconds].map { pause in
                try CacheService(
                    tier: TierWithClaims(tier: tier) { try await clock.sleep(for: .milliseconds(pause)) },
                    clock: clock
                )
            }
            let caches = try services.map { try $0.sharedCache("c", of: String.self, keyedBy: String.self) }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for service in services { group.addTask { try await service.run() } }
                defer { group.cancelAll() }
                async let late = caches[1].value(for: "k") { "second" }
                try await clock.sleep(for: .milliseconds(10))
                #expect(try await caches[0].value(for: "k") { "first" } == "first")
                #expect(try await late == "first")
                #expect(caches.map { $0.statistics().tierReadTimes.count } == [1, 2])
            }
        }
    }
}
