// SPDX-License-Identifier: Apache-2.0

import HoldfastKit
import HoldfastTestSupport
import HoldfastTesting
import RedisTestSupport
import Synchronization
import Testing

@Suite("Consistency levels and broadcast caches on real stores", .timeLimit(.minutes(10)))
struct ConsistencyLevelTests {
    enum Store: CaseIterable { case directory, redis }

    /// The version in the source, and the last one of which the cache was told.
    private final class Versions: Sendable {
        let stored = Atomic(0)
        let announced = Atomic(0)
    }

    private func withTwoServices(
        on store: Store,
        test: (CacheService, CacheService) async throws -> Void
    ) async throws {
        let directory = try TemporaryDirectory.make(prefix: "levels")
        defer { TemporaryDirectory.remove(directory) }
        let url = store == .directory ? "file:\(directory)" : try await RedisSandbox().url()
        try await withHoldfast(url: url) { first in
            try await withHoldfast(url: url) { second in
                try await eventually { first.caches.isListening && second.caches.isListening }
                try await test(first.caches, second.caches)
            }
        }
    }

    @Test("Concurrent reads miss no change that has finished in another service", arguments: Store.allCases)
    func levels(store: Store) async throws {
        try await self.withTwoServices(on: store) { first, second in
            let caches: [SharedCache<String, Int>] = try [first, second].map {
                try $0.sharedCache("prices") { $0.options.tags = ["t"] }
            }
            let (versions, last) = (Versions(), 60)
            @Sendable func read(_ level: CacheOptions.Consistency, from cache: SharedCache<String, Int>) async throws {
                let least =
                    level == .source
                    ? versions.stored.load(ordering: .acquiring) : versions.announced.load(ordering: .acquiring)
                let version = try await cache.value(for: "k", options: cache.options.with { $0.consistency = level }) {
                    let version = versions.stored.load(ordering: .acquiring)
                    try await Task.sleep(for: .milliseconds(3))
                    return version
                }
                #expect(level == .memory || version >= least)
            }
            try await withThrowingDiscardingTaskGroup { group in
                for index in 0..<12 {
                    group.addTask {
                        while versions.announced.load(ordering: .acquiring) < last {
                            try await read(CacheOptions.Consistency.allCases[index % 3], from: caches[index % 2])
                            try await Task.sleep(for: .milliseconds(1))
                        }
                    }
                }
                for version in 1...last {
                    versions.stored.store(version, ordering: .releasing)
                    switch version % 3 {
                    case 0: try await caches[0].set(version, for: "k")
                    case 1: try await caches[0].remove("k")
                    default: try await caches[0].invalidate(tag: "t")
                    }
                    versions.announced.store(version, ordering: .releasing)
                    try await read(.confirmed, from: caches[1])
                }
            }
        }
    }

    @Test("Each service of a broadcast cache loads, and a removal reaches the other one", arguments: Store.allCases)
    func broadcast(store: Store) async throws {
        try await self.withTwoServices(on: store) { first, second in
            let one = try first.broadcastCache("pages", of: Int.self, keyedBy: String.self)
            let other = try second.broadcastCache("pages", of: Int.self, keyedBy: String.self)
            let values = [try await one.value(for: "k") { 1 }, try await other.value(for: "k") { 2 }]
            #expect(values == [1, 2])
            one.remove("k")
            // Sooner than a revalidation would empty the cache.
            try await eventually(within: .seconds(50)) { other.cached("k") == nil }
        }
    }
}
