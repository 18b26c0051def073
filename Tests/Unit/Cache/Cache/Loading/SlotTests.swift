// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("A key becomes a load when it gets a slot of its call", .timeLimit(.minutes(15)))
struct SlotTests {
    @Test(arguments: CacheKind.allCases)
    func `a small call loads eight keys at a time beside a large one`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .milliseconds(100))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            async let export = cache.values(for: 1...2000)
            try await shared.clock.sleep(for: .milliseconds(50))
            let start = shared.clock.now
            let page = try await cache.values(for: 1937...2000)
            #expect(page.count == 64 && start.duration(to: shared.clock.now) <= .milliseconds(900))
            let all = try await export
            #expect(all.count == 2000 && source.calls.value == 2000 && source.mostAtOnce == 16)
        }
    }

    @Test
    func `keys whose slot comes after an outage reach the tier`() throws {
        try simulate { clock in
            let (inner, writes) = (MemoryCacheTier(clock: clock), Counter())
            var tier = ForwardingTier(inner: inner)
            tier.beforeWrite = { _ in
                guard writes.next() == 20 else { return }
                try await clock.sleep(for: .seconds(2))
                throw CacheError(.tierUnavailable, "no reply")
            }
            let source = SlowSource(clock: clock, delay: .milliseconds(200))
            for tier: any CacheTier in [tier, inner] {
                try await withCacheService(CacheService(tier: tier, clock: clock)) { caches in
                    let values = try await CacheKind.shared.cache(in: caches, loader: source.load).values(for: 1...800)
                    #expect(values.count == 800)
                }
            }
            #expect(source.calls.value < 900)
        }
    }

    @Test
    func `a lasting outage costs a call about one timeout`() throws {
        try simulate { clock in
            var tier = ForwardingTier(inner: MemoryCacheTier(clock: clock))
            tier.beforeRead = {
                try await clock.sleep(for: .seconds(2))
                throw CacheError(.tierUnavailable, "no reply")
            }
            let source = SlowSource(clock: clock, delay: .milliseconds(10))
            try await withCacheService(CacheService(tier: tier, clock: clock)) { caches in
                let cache = try CacheKind.shared.cache(in: caches, loader: source.load)
                let start = clock.now
                let values = try await cache.values(for: 1...400)
                #expect(values.count == 400 && start.duration(to: clock.now) < .seconds(3))
            }
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `warming cancels no load that is within its timeout`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(4))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            let progress = try await cache.warm(.range(1...100))
            let statistics = cache.statistics()
            #expect(progress.values == 100 && source.calls.value == 100)
            #expect(statistics.abandonedLoads == 0 && statistics.loadFailures == 0)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `rows that hang in all slots do not keep the others cold`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let calls = Counter()
            let cache = try kind.cache(in: nodes[0].caches) { key in
                if (11...20).contains(calls.next()) { try await shared.clock.sleep(for: .seconds(3600)) }
                return key
            }
            #expect(try await cache.warm(.range(1...100)).values >= 90)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `the timeout of a call ends only its wait`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .milliseconds(900))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) {
                $0.options.hardTimeout = .seconds(2)
            }
            await #expect(throws: CacheError.self) { try await cache.values(for: 1...100) }
            try await shared.clock.sleep(for: .seconds(10))
            let statistics = cache.statistics()
            #expect(source.calls.value == 24 && statistics.loads == 24)
            #expect(statistics.abandonedLoads == 0 && statistics.loadFailures == 0)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `outdated loads extend the timeout of a call once`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .milliseconds(300))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) {
                $0.options.hardTimeout = .seconds(1)
                $0.options.tags = ["all"]
            }
            try await withThrowingDiscardingTaskGroup { group in
                for step in 0..<200 {
                    try await shared.clock.sleep(for: .milliseconds(70))
                    try await cache.invalidate(tag: "all")
                    guard step < 5 else { continue }
                    group.addTask {
                        let start = shared.clock.now
                        await #expect(throws: CacheError.self) { try await cache.values(for: 0..<200) }
                        #expect(start.duration(to: shared.clock.now) <= .seconds(2))
                    }
                }
            }
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `loaders that end at their cancellation refuse no other key`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let cache = try kind.cache(in: nodes[0].caches) { key in
                if key < 1000 { try await shared.clock.sleep(for: .seconds(3600)) }
                return key
            }
            try await withThrowingDiscardingTaskGroup { group in
                for key in 0..<200 {
                    group.addTask {
                        await #expect(throws: CacheError.self) { try await cache.value(for: key) }
                        let value = try await cache.value(for: 1000 + key)
                        #expect(value == 1000 + key)
                    }
                }
            }
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a caller that joins a load waits only for its own timeout`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(10))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            async let patient = cache.value(for: 1)
            try await shared.clock.sleep(for: .seconds(1))
            let start = shared.clock.now
            let error = await #expect(throws: CacheError.self) {
                try await cache.value(for: 1, options: cache.options.with { $0.hardTimeout = .seconds(2) })
            }
            #expect(error?.code == .deadline && start.duration(to: shared.clock.now) == .seconds(2))
            let value = try await patient
            #expect(value == 1 && source.calls.value == 1)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `refreshes get their slots after the call has returned`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock)
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) {
                $0.options.timeToLive = .seconds(100)
                $0.options.staleWhileRevalidate = .seconds(600)
            }
            _ = try await cache.values(for: 1...80)
            try await shared.clock.sleep(for: .seconds(101))
            source.delay.withLock { $0 = .seconds(5) }
            let start = shared.clock.now
            let values = try await cache.values(for: 1...80)
            #expect(values.count == 80 && shared.clock.now == start)
            try await shared.clock.sleep(for: .seconds(51))
            #expect(source.calls.value == 160 && source.mostAtOnce == 8)
            #expect(cache.statistics().abandonedLoads == 0)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a key that is set while it waits for its slot is not loaded`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(1))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            async let all = cache.values(for: 1...40)
            try await shared.clock.sleep(for: .milliseconds(500))
            for key in 1...40 { try await cache.set(-key, for: key) }
            let values = try await all
            #expect(values.values.count { $0 < 0 } == 32 && source.calls.value == 8)
            #expect((1...40).allSatisfy { cache.cached($0) == -$0 })
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `loads with different timeouts each end at their own`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(3600))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) { $0.shards = 1 }
            let start = shared.clock.now
            await withDiscardingTaskGroup { group in
                for seconds in [20, 3, 9, 1, 30] {
                    group.addTask {
                        let options = cache.options.with { $0.hardTimeout = .seconds(seconds) }
                        _ = try? await cache.value(for: seconds, options: options)
                        #expect(start.duration(to: shared.clock.now) == .seconds(seconds))
                    }
                }
            }
            #expect(cache.statistics().abandonedLoads == 5)
        }
    }
}
