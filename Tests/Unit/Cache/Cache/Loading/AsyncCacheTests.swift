// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

private struct Down: Error {}

@Suite("A cache with a loader has the calls of its cache", .timeLimit(.minutes(15)))
struct AsyncCacheTests {
    /// Code that knows neither the kind of the cache nor its loader.
    private static func changeEntries(of cache: some AsyncCache<Int, Int>) async throws {
        for key in [1, 2, 3, 4, 5, 60, 61] { try await cache.set(key, for: key) }
        try await cache.update(1) { $0.map { $0 + 100 } }
        try await cache.expire(2)
        try await cache.remove([3, 4])
        try await cache.remove(5)
        try await cache.invalidate(prefix: "6")
        for key in [2, 3, 4, 5, 60, 61] { #expect(try await cache.get(key) == nil) }
        #expect(cache.cached(1) == 101 && cache.contains(1) && cache.memoryProfile().entries == 1)
        #expect(try await cache.get(1, consistency: .confirmed) == 101)
        #expect(await cache.explain(1).verdict == .hit)
        await #expect(throws: CacheError.self) { try await cache.get(1, consistency: .source) }
        #expect(cache.statistics().loads == 0 && cache.deadLetters().isEmpty)
    }

    @Test(arguments: CacheKind.allCases)
    func `one function changes the entries of either kind`(kind: CacheKind) throws {
        try simulateNodes(1) { _, nodes in
            try await Self.changeEntries(of: kind.cache(in: nodes[0].caches) { -$0 })
        }
    }

    @Test
    func `a change through the loading form reaches other processes`() throws {
        try simulateNodes(2) { shared, nodes in
            let caches = try nodes.map { try CacheKind.shared.cache(in: $0.caches) { -$0 } }
            #expect(try await caches[1].value(for: 1) == -1)
            try await caches[0].set(7, for: 1)
            try await shared.clock.settle()
            #expect(try await caches[1].value(for: 1) == 7)
            #expect(try await caches[0].saveKeys() == 1)
            #expect(try await caches[1].warm(.lastRun).values == 1)
        }
    }

    @Test
    func `what needs a tier is refused by a local cache`() throws {
        try simulateNodes(1) { _, nodes in
            let cache = try CacheKind.local.cache(in: nodes[0].caches) { $0 }
            let errors = [
                await #expect(throws: CacheError.self) { try await cache.saveKeys() },
                await #expect(throws: CacheError.self) { try await cache.recordUsage() },
                await #expect(throws: CacheError.self) { try await cache.warmByTimeOfDay() },
                await #expect(throws: CacheError.self) { try await cache.warm(.lastRun) },
            ]
            #expect(errors.allSatisfy { $0?.message.contains("'numbers' has no tier") == true })
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `refresh replaces a fresh value, which others read meanwhile and which outlasts a failure`(kind: CacheKind)
        throws
    {
        try simulateNodes(1) { shared, nodes in
            let loads = Counter()
            let cache = try kind.cache(in: nodes[0].caches) { _ in
                try await shared.clock.sleep(for: .seconds(1))
                loads.next()
                guard loads.value < 3 else { throw Down() }
                return loads.value
            }
            #expect(try await cache.value(for: 1) == 1)
            async let refreshed = cache.refresh(1)
            try await shared.clock.sleep(for: .milliseconds(500))
            #expect(try await cache.value(for: 1) == 1)
            let second = try await refreshed
            #expect(second == 2 && cache.cached(1) == 2)
            await #expect(throws: Down.self) { try await cache.refresh(1) }
            #expect(try await cache.value(for: 1) == 2)
        }
    }

    @Test
    func `other processes get a refreshed value`() throws {
        try simulateNodes(2) { shared, nodes in
            let loads = Counter()
            let caches = try nodes.map { try CacheKind.shared.cache(in: $0.caches) { _ in loads.next() } }
            let first = try await caches[1].value(for: 1)
            let second = try await caches[0].refresh(1)
            try await shared.clock.settle()
            #expect(try await caches[1].value(for: 1) == second)
            #expect(first != second && loads.value == 2)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a loader of batches sets the lifetime and the tags of each key`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let cache = try kind.cache(in: nodes[0].caches) { $0 }
                .withBatchLoader { keys, context in
                    try context.set(timeToLive: .seconds(10), for: 1)
                    try context.set(tags: ["two"], for: 2)
                    try context.set(tags: ["not asked for"], for: 99)
                    context.timeToLive = .seconds(100)
                    context.tags = ["all"]
                    #expect(throws: CacheError.self) { try context.set(tags: ["lost"], for: Int64(3)) }
                    return Dictionary(uniqueKeysWithValues: zip(keys, keys))
                }
            func present() async throws -> [Int] {
                var keys: [Int] = []
                for key in 1...3 where try await cache.get(key) != nil { keys.append(key) }
                return keys
            }
            _ = try await cache.values(for: 1...3)
            try await shared.clock.sleep(for: .seconds(20))
            #expect(try await present() == [2, 3])
            try await cache.invalidate(tag: "two")
            #expect(try await present() == [3])
            try await cache.invalidate(tag: "all")
            #expect(try await present() == [])
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a tag of one key that is invalidated during the batch keeps only that key out`(kind: CacheKind) throws {
        try simulateNodes(1) { _, nodes in
            let base = try kind.cache(in: nodes[0].caches) { $0 }
            let cache = base.withBatchLoader { keys, context in
                try await base.invalidate(tag: "two")
                try context.set(tags: ["two"], for: 2)
                return Dictionary(uniqueKeysWithValues: zip(keys, keys))
            }
            #expect(try await cache.values(for: 1...2) == [1: 1, 2: 2])
            #expect(try await cache.get(1) == 1)
            #expect(try await cache.get(2) == nil)
        }
    }
}
