// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The second read of a load whose lock is in the tier", .timeLimit(.minutes(15)))
struct RecheckTests {
    /// A tier whose reads of entries return late.
    private struct SlowReplies: CacheTier {
        let tier: MemoryCacheTier
        let pause: @Sendable () async throws -> Void
        let name = "slow"
        let keepsLoadLocks = true

        func run() {}

        func read(_ keys: [String], in namespace: String) async throws -> TierReading {
            let reading = try await self.tier.read(keys, in: namespace)
            if namespace == "c" { try await self.pause() }
            return reading
        }

        func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
            try await self.tier.write(writes, in: namespace)
        }

        func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
            try await self.tier.remove(keys, in: namespace, keepFor: keepFor)
        }

        func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
            try await self.tier.invalidate(scope, in: namespace, keepFor: keepFor)
        }

        func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
            try await self.tier.marks(of: tags, in: namespace)
        }

        func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
            try await self.tier.keys(in: namespace, prefix: prefix, after: cursor)
        }
    }

    @Test("it is left out for a new lock, and not after another load, however long ago", arguments: [100, 1500, 5000])
    func lateRequest(milliseconds: Int) throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            let services = try [0, milliseconds].map { pause in
                try CacheService(
                    tier: SlowReplies(tier: tier) { try await clock.sleep(for: .milliseconds(pause)) },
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
