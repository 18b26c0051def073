// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

private struct Down: Error {}

/// A feed without changes that takes a while to subscribe.
private struct LateFeed: ChangeFeed {
    let clock: ManualClock
    let delay: Duration
    let isDown: Bool

    func changes() async throws -> AsyncStream<TableChanges> {
        try await self.clock.sleep(for: self.delay)
        if self.isDown { throw Down() }
        return AsyncStream { _ in }
    }
}

@Suite("Warming beside a source or a feed that is not well", .timeLimit(.minutes(15)))
struct WarmingFailureTests {
    @Test(arguments: CacheKind.allCases)
    func `a source that hangs ends the work after one timeout`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(3600))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            let start = shared.clock.now
            let error = await #expect(throws: CacheError.self) { try await cache.warm(.range(1...500)) }
            #expect(error?.code == .deadline && start.duration(to: shared.clock.now) == cache.options.hardTimeout)
        }
    }

    @Test(arguments: CacheKind.allCases, [100, 2])
    func `keys that are cached do not hide a source that hangs`(kind: CacheKind, cachedEvery step: Int) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(3600))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            for key in stride(from: 1, to: 500, by: step) { try await cache.set(key, for: key) }
            let start = shared.clock.now
            await #expect(throws: CacheError.self) { try await cache.warm(.range(1...500)) }
            #expect(start.duration(to: shared.clock.now) <= cache.options.hardTimeout * 2)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `rows that hang are only counted while others load`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let cache = try kind.cache(in: nodes[0].caches) { key in
                if key.isMultiple(of: 40) { try await shared.clock.sleep(for: .seconds(3600)) }
                return key
            }
            #expect(try await cache.warm(.range(1...200)).failures == 5)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `stale entries are loaded again, eight at a time, before warm returns`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .milliseconds(100))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) {
                $0.options.timeToLive = .seconds(60)
                $0.options.staleWhileRevalidate = .seconds(600)
            }
            try await cache.warm(.range(1...300))
            try await shared.clock.sleep(for: .seconds(70))
            try await cache.warm(.range(1...300))
            #expect((1...300).allSatisfy { cache.cached($0) != nil } && source.mostAtOnce == 8)
        }
    }

    @Test func `a stale value does not hide a source that is down`() throws {
        try simulateNodes(1) { shared, nodes in
            let cache = try CacheKind.local.cache(in: nodes[0].caches, loader: { _ in throw Down() }) {
                $0.options.timeToLive = .seconds(60)
                $0.options.staleIfError = .seconds(600)
            }
            for key in 1...100 { try await cache.set(key, for: key) }
            try await shared.clock.sleep(for: .seconds(70))
            await #expect(throws: Down.self) { try await cache.warm(.range(1...100)) }
            #expect(try await cache.value(for: 1) == 1)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a source that is only slow is warmed whole`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(7))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            let progress = try await cache.warm(.range(1...150))
            #expect(progress.values == 150 && progress.failures == 0 && source.mostAtOnce == 8)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a source that goes down ends the work with its error`(kind: CacheKind) throws {
        try simulateNodes(1) { _, nodes in
            let cache = try kind.cache(in: nodes[0].caches) { key in
                guard key <= 150 else { throw Down() }
                return key
            }
            var last = WarmingProgress?.none
            await #expect(throws: Down.self) { try await cache.warm(.range(1...5000)) { last = $0 } }
            #expect(last?.keys == 300 && last?.values == 150 && last?.failures == 150)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `bad rows are counted, also one that hangs or is alone in its batch`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let cache = try kind.cache(in: nodes[0].caches) { key in
                if key == 50 { try await shared.clock.sleep(for: .seconds(3600)) }
                if key <= 10 || key == 201 { throw Down() }
                return key
            }
            let progress = try await cache.warm(.range(1...201))
            #expect(progress.values == 189 && progress.failures == 12)
        }
    }

    @Test
    func `an invalid value fails only its own key of a batch`() throws {
        try simulateNodes(1) { _, nodes in
            let cache = try nodes[0].caches.cache("numbers", of: Int.self, keyedBy: Int.self) {
                $0.validation = { if $0 == 7 { throw Down() } }
            }
            .withBatchLoader { keys in Dictionary(uniqueKeysWithValues: zip(keys, keys)) }
            let progress = try await cache.warm(.range(1...200))
            #expect(progress.values == 199 && progress.failures == 1)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `what is warmed directly after follow stays`(kind: CacheKind) throws {
        try Self.follow(kind, after: .seconds(1), isDown: false) { cache, source, clock in
            try await cache.warm(.range(1...50))
            try await clock.sleep(for: .seconds(3))
            _ = try await cache.values(for: 1...50)
            #expect(source.calls.value == 50)
        }
    }

    @Test(arguments: CacheKind.allCases, [true, false])
    func `a feed that fails or hangs does not keep a cache cold`(kind: CacheKind, hangs: Bool) throws {
        let delay = Duration.seconds(hangs ? 3600 : 1)
        try Self.follow(kind, after: delay, isDown: true) { cache, _, clock in
            let start = clock.now
            let progress = try await cache.warm(.range(1...250))
            let limit = hangs ? CacheServiceConfiguration().startupTimeout : delay
            #expect(progress.values == 250 && start.duration(to: clock.now) <= limit)
        }
    }

    private static func follow(
        _ kind: CacheKind,
        after delay: Duration,
        isDown: Bool,
        body: @escaping @Sendable (LoadingCache<Int, Int>, SlowSource, ManualClock) async throws -> Void
    ) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock)
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) {
                $0.tags = { TableTags().row($0, of: "numbers") }
            }
            let feed = LateFeed(clock: shared.clock, delay: delay, isDown: isDown)
            let invalidator = ChangeFeedInvalidator(feed, invalidating: [cache], clock: shared.clock)
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { await invalidator.follow() }
                defer { group.cancelAll() }
                try await body(cache, source, shared.clock)
            }
        }
    }
}
