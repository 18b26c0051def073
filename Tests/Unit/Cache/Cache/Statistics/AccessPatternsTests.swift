// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Testing

@Suite("Observed reads of a cache", .timeLimit(.minutes(15)))
struct AccessPatternsTests {
    /// Observes a cache while a closure reads it.
    private func observe(
        capacity: Int = 100,
        eviction: Eviction = .lru,
        _ read: @Sendable (Cache<Int, Int>) async throws -> Void
    ) async throws -> AccessPatterns<Int> {
        let clock = ManualClock()
        let service = try CacheService(clock: clock)
        let cache = try service.cache("test", of: Int.self, keyedBy: Int.self) {
            $0.capacity = .entries(capacity)
            $0.eviction = eviction
        }
        return try await withCacheService(service) { _ in
            async let patterns = cache.observeAccess(for: .seconds(60))
            #expect(await eventually { cache.isObserved })
            try await read(cache)
            clock.advance(by: .seconds(61))
            return try await patterns
        }
    }

    @Test("a loop over more keys than the cache has room for shows that twice the memory would hold them")
    func loop() async throws {
        let patterns = try await self.observe { cache in
            for _ in 0..<20 { for key in 0..<150 { _ = try await cache.value(for: key) { key } } }
        }
        #expect(patterns.reads == 3000 && patterns.keys == 150 && patterns.singleReads == 0)
        let ratios = Dictionary(uniqueKeysWithValues: patterns.hitRatios.map { ($0.factor, $0.hitRatio) })
        #expect(ratios[1] == 0 && ratios[2] == 0.95 && ratios[8] == 0.95)
        #expect(patterns.hotKeys.isEmpty)
    }

    @Test("hot keys and keys that are read once are found")
    func hotKeys() async throws {
        let patterns = try await self.observe { cache in
            for number in 0..<8000 {
                // Every second read is of key 0.
                _ = cache.cached(number % 16 < 8 ? 0 : number)
            }
        }
        #expect(patterns.hotKeys.map(\.key) == [0])
        #expect((0.4...0.6).contains(patterns.hotKeys.first?.share ?? 0))
        #expect(patterns.keys == 4001 && patterns.singleReads > 0.99)
    }

    @Test("a large cache is estimated from a sample of its keys")
    func sample() async throws {
        let patterns = try await self.observe(capacity: 100_000, eviction: .adaptive) { cache in
            for _ in 0..<3 { for key in 0..<300_000 { _ = cache.cached(key) } }
        }
        #expect((270_000...330_000).contains(patterns.keys))
        let ratios = patterns.hitRatios.map(\.hitRatio)
        // With four times the memory, all but the first reads would hit.
        #expect((0.6...0.67).contains(ratios[4]) && ratios[1] < 0.3, "\(ratios)")
    }

    @Test("only one observation at a time")
    func once() async throws {
        _ = try await self.observe { cache in
            await #expect(throws: CacheError.self) { try await cache.observeAccess(for: .seconds(1)) }
        }
        // It ends with its task.
        try await withCache { cache in
            for _ in 0..<2 {
                let task = Task { try await cache.observeAccess(for: .seconds(60)) }
                #expect(await eventually { cache.isObserved })
                task.cancel()
                await #expect(throws: CancellationError.self) { try await task.value }
            }
        }
    }
}
