// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTesting
import Testing

@Suite(.timeLimit(.minutes(15)))
struct WarmingTests {
    /// Loads the keys that are no `bad…`; those with `no…` have no value.
    private static func load(_ keys: [String], _ loads: Counter) throws -> [String: String] {
        loads.next()
        if keys.contains(where: { $0.hasPrefix("bad") }) { throw CacheError(.tierUnavailable, "the source is down") }
        return Dictionary(uniqueKeysWithValues: keys.filter { !$0.hasPrefix("no") }.map { ($0, "value of \($0)") })
    }

    @Test
    func `the given keys are in memory afterwards, in batches, with progress`() async throws {
        try await withNodes(1) { (_, nodes) async throws in
            let (cache, loads) = (nodes[0].cache, Counter())
            var seen: [Int] = []
            let keys = ["no value"] + (0..<250).map { "\($0)" }
            let end = try await cache.withBatchLoader { keys in
                try Self.load(keys, loads)
            }.warm(.keys(keys), onProgress: { seen.append($0.keys) })
            #expect(end.keys == 251 && end.values == 250 && end.failures == 0 && end.total == 251)
            #expect(seen == [100, 200, 251] && loads.value == 3)
            #expect(cache.cached("249") == "value of 249")
        }
    }

    @Test
    func `a failed batch is counted, and ends the work`() async throws {
        try await withNodes(1) { (_, nodes) async throws in
            let (cache, loads) = (nodes[0].cache, Counter())
            let keys = (0..<100).map { "\($0)" } + ["bad"] + (100..<250).map { "\($0)" }
            var last: WarmingProgress?
            await #expect(throws: (any Error).self) {
                try await cache.withBatchLoader { try Self.load($0, loads) }.warm(.keys(keys)) { last = $0 }
            }
            #expect(last?.failures == 100 && last?.values == 100)
            #expect(cache.cached("99") != nil && cache.cached("249") == nil)
        }
    }

    @Test
    func `the next process reads what the last one had in memory, without loading it`() async throws {
        try await withNodes(2) { (_, nodes) async throws in
            let loads = Counter()
            let keys = (0..<120).map { "\($0)" }
            try await nodes[0].cache.withBatchLoader { keys in try Self.load(keys, loads) }.warm(.keys(keys))
            #expect(loads.value == 2)
            #expect(
                try await nodes[1].cache.withBatchLoader { keys in try Self.load(keys, loads) }.warm(.lastRun).keys == 0
            )
            #expect(try await nodes[0].cache.saveKeys() == 120)
            let end = try await nodes[1].cache.withBatchLoader { keys in try Self.load(keys, loads) }.warm(.lastRun)
            #expect(end.values == 120 && end.total == 120 && loads.value == 2)
            #expect(nodes[1].cache.cached("7") == "value of 7")
            #expect(try await nodes[0].cache.saveKeys(limit: 5) == 5)
        }
    }

    @Test
    func `a prefix warms the entries of the tier that have it`() async throws {
        try await withNodes(2) { (_, nodes) async throws in
            let loads = Counter()
            let keys = (0..<130).map { "eu/\($0)" } + ["us/1"]
            try await nodes[0].cache.withBatchLoader { keys in try Self.load(keys, loads) }.warm(.keys(keys))
            let before = loads.value
            let end = try await nodes[1].cache.withBatchLoader { keys in try Self.load(keys, loads) }.warm(
                .prefix("eu/")
            )
            #expect(end.keys == 130 && end.values == 130 && end.total == 130 && loads.value == before)
            #expect(nodes[1].cache.cached("eu/9") != nil && nodes[1].cache.cached("us/1") == nil)
        }
    }

    @Test
    func `the rate is kept`() async throws {
        try await withNodes(1) { (shared, nodes) async throws in
            let (cache, loads) = (nodes[0].cache, Counter())
            let keys = (0..<300).map { "\($0)" }
            let warming = Task {
                try await cache.withBatchLoader { keys in try Self.load(keys, loads) }.warm(
                    .keys(keys),
                    keysPerSecond: 50
                )
            }
            for batch in 1...3 {
                #expect(await eventually { loads.value == batch })
                #expect(loads.value == batch)
                shared.clock.advance(by: .seconds(2))
            }
            #expect(try await warming.value.values == 300)
            await #expect(throws: CacheError.self) {
                try await cache.withBatchLoader { _ in [:] }.warm(.keys(keys), keysPerSecond: 0)
            }
        }
    }
}
