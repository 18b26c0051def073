// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTesting
import Testing

@Suite("Heavy values", .timeLimit(.minutes(15)))
struct HeavyValueTests {
    @Test(
        "a value that fits into the capacity is stored, also one that fills it",
        arguments: [64, 1024],
        [0.3, 1]
    )
    func fits(megabytes: Int, share: Double) async throws {
        let service = try CacheService(clock: ManualClock())
        // The weigher returns the weight of a large value, so the test needs little memory.
        let cache = try service.cache("files", of: Int.self, keyedBy: String.self) {
            $0.capacity = .weight(megabytes << 20)
            $0.weigher = { _, size in size }
        }
        let size = Int(Double(megabytes << 20) * share)
        try await withCacheService(service) { _ in
            for _ in 0..<3 { _ = try await cache.value(for: "report.pdf") { size } }
        }
        #expect(cache.statistics().loads == 1 && cache.statistics().tooHeavy == 0)
        #expect(cache.cached("report.pdf") == size)
    }

    @Test("a value that does not fit is counted each time it is loaded, set or replaced")
    func tooHeavy() async throws {
        let service = try CacheService(clock: ManualClock())
        let cache = try service.cache("files", of: Int.self, keyedBy: String.self) {
            $0.capacity = .weight(4000)
            $0.shards = 4
            $0.weigher = { _, size in size }
        }
        try await withCacheService(service) { _ in
            #expect(try await cache.value(for: "loaded") { 1001 } == 1001)
            try cache.set(1001, for: "set")
            try cache.set(1000, for: "replaced")
            #expect(cache.cached("replaced") == 1000)
            try cache.set(1001, for: "replaced")
        }
        #expect(cache.statistics().tooHeavy == 3 && cache.statistics().evictions == 3)
        #expect(cache.statistics().count == 0)
    }
}
