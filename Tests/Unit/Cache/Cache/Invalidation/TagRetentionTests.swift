// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("How long a tier keeps an invalidated tag", .timeLimit(.minutes(15)))
struct TagRetentionTests {
    private static func withCache(
        on tier: MemoryTier,
        clock: ManualClock,
        seconds: Int?,
        _ body: (SharedCache<Int, Int>) async throws -> Void
    ) async throws {
        try await withCacheService(CacheService(tier: tier, clock: clock)) { service in
            try await body(service.sharedCache("n") { $0.options.timeToLive = seconds.map { .seconds($0) } })
        }
    }

    /// The writer has ended before a replica with a TTL of 10 s invalidates.
    @Test(arguments: [(10, 600), (600, 600), (nil, 600), (nil, nil)] as [(Int?, Int?)])
    func `a replica with a short TTL does not end the entries of another one`(ofCache: Int?, ofCall: Int?) throws {
        try simulate { clock in
            let tier = MemoryTier(clock: clock)
            try await Self.withCache(on: tier, clock: clock, seconds: ofCache) { cache in
                for key in 1...2 {
                    var options = cache.options
                    options.timeToLive = ofCall.map { .seconds($0) }
                    options.tags = ["row/\(key)"]
                    try await cache.set(key, for: key, options: options)
                }
            }
            try await Self.withCache(on: tier, clock: clock, seconds: 10) { cache in
                try await cache.invalidate(tag: "row/2")
                try await clock.sleep(for: .seconds(100))
                let values = [try await cache.get(1), try await cache.get(2)]
                #expect(values == [1, nil])
            }
        }
    }

    @Test func `the checker finds a tier that drops a tag too early`() throws {
        // These seeds have the memory tier, and change the source directly.
        let seeds = stride(from: UInt64(0), to: 900, by: 9)
        #expect(try seeds.contains { try !CacheSimulation.run(seed: $0, losesTrimmedTags: true).violations.isEmpty })
    }

    @Test func `after the TTL a tag falls under the lowest generation`() throws {
        try simulate { clock in
            let tier = MemoryTier(clock: clock)
            try await Self.withCache(on: tier, clock: clock, seconds: 10) { cache in
                try await cache.invalidate(tag: "t")
                try await clock.sleep(for: .seconds(10))
                let before = try tier.marks(of: ["t", "other"], in: "n")
                #expect(before[0] > 0 && before[1] == 0)
                try await clock.sleep(for: .seconds(3))
                #expect(try tier.marks(of: ["t", "other"], in: "n") == [before[0], before[0]])
            }
        }
    }
}
