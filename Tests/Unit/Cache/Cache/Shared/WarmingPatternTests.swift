// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(15)))
struct WarmingPatternTests {
    /// The keys for which a local cache calls the loader, sorted.
    private func loaded<Key: CacheKey & Comparable>(by source: WarmingSource<Key>) async throws -> [Key] {
        let keys = Mutex<[Key]>([])
        try await withCacheService(CacheService()) { service in
            let cache = try service.cache("test", of: Int.self, keyedBy: Key.self)
            try await cache.withBatchLoader { batch in
                keys.withLock { $0 += batch }
                return [:]
            }.warm(source)
        }
        return keys.withLock { $0.sorted() }
    }

    @Test(arguments: [
        ("p/{1..2}/{en,de}", ["p/1/de", "p/1/en", "p/2/de", "p/2/en"]),
        ("{08..10}", ["08", "09", "10"]),
        ("{0..1}{,.gz}", ["0", "0.gz", "1", "1.gz"]),
        (#"\{ä,b\}\*{x\,y,z}"#, ["{ä,b}*x,y", "{ä,b}*z"]),
        ("plain?", ["plain?"]),
    ])
    func `a pattern makes all combinations`(pattern: String, keys: [String]) async throws {
        #expect(try await self.loaded(by: .pattern(pattern)) == keys)
    }

    @Test(arguments: [
        ("a{1..3", "brace"), ("a}", "brace"), ("{a,{b,c}}", "brace"), ("{3..1}", "rising"), ("{a}", "choices"),
        ("{}", "choices"), ("eu/*", "prefix"), ("{1..1000}/{1..1000}", "1000000 keys"),
        ("{0..9223372036854775807}{0..9}", "too many"),
    ])
    func `a bad pattern is refused with its cause`(pattern: String, cause: String) async throws {
        let error = await #expect(throws: CacheError.self) {
            try await self.loaded(by: WarmingSource<String>.pattern(pattern))
        }
        #expect(error?.code == .invalidArgument && error?.message.contains(cause) == true)
    }

    @Test func `a range is warmed whole or not at all`() async throws {
        #expect(try await self.loaded(by: .range(-1...249)) == Array(-1...249))
        #expect(try await self.loaded(by: .range(Int.max - 1...Int.max)) == [Int.max - 1, Int.max])
        let refused: [WarmingSource<Int>] = [
            .range(1...11, limit: 10), .range(Int.min...Int.max, limit: .max), .pattern("{1,2,x}"), .lastRun,
            .prefix(""), .mostUsed(1),
        ]
        for source in refused {
            await #expect(throws: CacheError.self) { try await self.loaded(by: source) }
        }
    }

    @Test func `the check of a long pattern ends with its task`() async throws {
        struct CancellingKey: CacheKey {
            let cacheKey: String

            init?(cacheKey: String) {
                withUnsafeCurrentTask { $0?.cancel() }
                guard cacheKey != "1000" else { return nil }
                self.cacheKey = cacheKey
            }
        }
        let cache = try CacheService().cache("test", of: Int.self, keyedBy: CancellingKey.self)
        let task = Task { try await cache.withBatchLoader { _ in [:] }.warm(.pattern("{1..1000}")) }
        await #expect(throws: CancellationError.self) { try await task.value }
    }

    @Test(arguments: [true, false])
    func `a broadcast cache is warmed when its bus has connected, or has had its time`(connects: Bool) throws {
        try simulate { clock in
            let bus = MemoryCacheBus(clock: clock)
            bus.isInterrupted = true
            try await withCacheService(CacheService(bus: bus, clock: clock)) { service in
                let cache = try service.broadcastCache("test", of: Int.self, keyedBy: Int.self)
                let warming = Task.simulated { try await cache.withLoader { key, _ in key }.warm(.range(1...10)) }
                try await clock.sleep(for: .milliseconds(50))
                bus.isInterrupted = !connects
                #expect(try await warming.value.values == 10)
                try await clock.settle()
                if connects { #expect(cache.cached(10) == 10) }
            }
        }
    }

    @Test func `the usual loader gives each entry its own tags, in all processes`() async throws {
        try await withNodes(2) { (_, nodes) async throws in
            let end = try await nodes[0].cache.withLoader { key, context in
                if key.hasPrefix("none") { throw NotFound() }
                if key.hasPrefix("bad") { throw CacheError(.tierUnavailable, "the source is down") }
                context.tags = [String(key.prefix(1))]
                return key
            }.warm(.pattern("{a,b,none,bad}/{1..30}"))
            #expect(end.keys == 120 && end.values == 60 && end.failures == 30 && end.total == 120)
            try await nodes[1].cache.invalidate(tag: "a")
            #expect(try await nodes[1].cache.get("a/7") == nil)
            #expect(try await nodes[1].cache.get("b/7") == "b/7")
            #expect(await eventually { nodes[0].cache.cached("a/7") == nil })
            #expect(nodes[0].cache.cached("b/7") == "b/7")
        }
    }

    @Test func `eight loaders run at a time, with the options of the reads`() throws {
        try simulate { clock in
            try await withCacheService(CacheService(clock: clock)) { service in
                let cache = try service.cache("test", of: Int.self, keyedBy: Int.self) { $0.options.tags = ["all"] }
                let start = clock.now
                try await cache.withLoader { key, _ in
                    try await clock.sleep(for: .seconds(1))
                    return key
                }.warm(.range(1...80))
                #expect(start.duration(to: clock.now) == .seconds(10))
                cache.invalidate(tag: "other")
                #expect(cache.cached(80) == 80)
                cache.invalidate(tag: "all")
                #expect(cache.cached(80) == nil)
            }
        }
    }
}
