// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Reads of many keys with a loader of one key", .timeLimit(.minutes(15)))
struct LoaderOfOneKeyTests {
    private static let keys = Array(1...200)

    @Test(arguments: CacheKind.allCases)
    func `one soft timeout covers the call`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock)
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) {
                $0.options.timeToLive = .seconds(10)
                $0.options.staleIfError = .seconds(600)
                $0.options.softTimeout = .milliseconds(200)
            }
            _ = try await cache.values(for: Self.keys)
            try await shared.clock.sleep(for: .seconds(11))
            source.delay.withLock { $0 = .seconds(1) }
            let start = shared.clock.now
            let values = try await cache.values(for: Self.keys)
            #expect(values.count == 200 && start.duration(to: shared.clock.now) == .milliseconds(200))
            // The loads go on, and spare the source as before.
            try await shared.clock.sleep(for: .seconds(26))
            #expect(cache.statistics().loads == 400 && source.mostAtOnce == 8)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `one hard timeout covers the call, and the next call goes on from there`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .milliseconds(900))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load) {
                $0.options.hardTimeout = .seconds(2)
            }
            let start = shared.clock.now
            let error = await #expect(throws: CacheError.self) { try await cache.values(for: 1...24) }
            #expect(error?.code == .deadline && start.duration(to: shared.clock.now) == .seconds(2))
            let values = try await cache.values(for: 1...24)
            #expect(values.count == 24 && cache.statistics().loads == 24)
        }
    }

    @Test
    func `a shared cache reads the tier once`() throws {
        try simulateNodes(2) { shared, nodes in
            let source = SlowSource(clock: shared.clock)
            let caches = try nodes.map { try CacheKind.shared.cache(in: $0.caches, loader: source.load) }
            for cache in caches {
                let values = try await cache.values(for: Self.keys)
                #expect(values.count == 200)
            }
            #expect(caches[1].statistics().tierReadTimes.count == 1 && source.calls.value == 200)
        }
    }

    @Test
    func `processes that read the same keys load each once`() throws {
        try simulateNodes(3) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .milliseconds(100))
            try await withThrowingDiscardingTaskGroup { group in
                for node in nodes {
                    let cache = try CacheKind.shared.cache(in: node.caches, loader: source.load)
                    group.addTask {
                        let values = try await cache.values(for: Self.keys)
                        #expect(values.count == 200)
                    }
                }
            }
            #expect(source.calls.value == 200)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a reader of one key does not wait behind the other keys of a call`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(1))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            async let all = cache.values(for: Self.keys)
            try await shared.clock.sleep(for: .milliseconds(500))
            let start = shared.clock.now
            try await withThrowingDiscardingTaskGroup { group in
                for key in 1...20 { group.addTask { _ = try await cache.value(for: key) } }
            }
            #expect(start.duration(to: shared.clock.now) <= .seconds(1))
            let values = try await all
            #expect(values.count == 200 && source.calls.value == 200)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a loader may read other keys of the same call, but not its own`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let tree = Mutex<LoadingCache<Int, Int>?>(nil)
            defer { tree.withLock { $0 = nil } }
            let depths = try kind.cache(in: nodes[0].caches) { key in
                try await shared.clock.sleep(for: .milliseconds(10))
                guard key != 1, let tree = tree.withLock({ $0 }) else { return 0 }
                return try await tree.value(for: key / 2) + 1
            }
            tree.withLock { $0 = depths }
            let values = try await depths.values(for: Self.keys)
            #expect(values.count == 200 && values[200] == 7 && depths.statistics().loads == 200)
            let error = await #expect(throws: CacheError.self) { try await depths.values(for: [0, 300]) }
            #expect(error?.code == .recursive)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a cancelled caller leaves no load behind`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(1))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            try await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask { _ = try await cache.values(for: Self.keys) }
                try await shared.clock.sleep(for: .milliseconds(1500))
                group.cancelAll()
            }
            try await shared.clock.sleep(for: .seconds(10))
            #expect(source.calls.value == 16 && cache.statistics().loads == 8)
            let values = try await cache.values(for: Self.keys)
            #expect(values.count == 200)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `a holder of a lock loads the keys whose loader takes that lock`(kind: CacheKind) throws {
        try simulateNodes(1) { _, nodes in
            let locks = nodes[0].locks
            let cache = try kind.cache(in: nodes[0].caches) { key in try await locks.withLock("source") { _ in key } }
            let values = try await locks.withLock("source") { _ in try await cache.values(for: 1...20) }
            #expect(values.count == 20 && values[7] == 7)
        }
    }

    @Test(arguments: CacheKind.allCases)
    func `the wait for a turn is no part of the time of a load`(kind: CacheKind) throws {
        try simulateNodes(1) { shared, nodes in
            let source = SlowSource(clock: shared.clock, delay: .seconds(1))
            let cache = try kind.cache(in: nodes[0].caches, loader: source.load)
            _ = try await cache.values(for: 1...80)
            #expect(cache.statistics().loadTimes.total == .seconds(80) && source.mostAtOnce == 8)
        }
    }
}
