// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite(.timeLimit(.minutes(15)))
struct UsageHistoryTests {
    private static let day: Duration = .seconds(24 * 60 * 60)

    /// A clock that tells until when tasks sleep.
    private final class WatchedClock: LeaseClock {
        let manual = ManualClock()
        let deadlines = Mutex<[Duration]>([])

        var now: ContinuousClock.Instant { self.manual.now }
        var minimumResolution: Duration { .zero }

        func sleep(until deadline: ContinuousClock.Instant, tolerance: Duration?) async throws {
            self.deadlines.withLock { $0.append(self.manual.start.duration(to: deadline)) }
            try await self.manual.sleep(until: deadline)
        }

        /// Waits until a task has begun to sleep until a time.
        func sleeper(until time: Duration) async {
            #expect(await eventually { self.deadlines.withLock { $0.contains(time) } })
        }

        func set(_ time: Duration) { self.manual.advance(to: self.manual.start.advanced(by: time)) }
    }

    private let tier = MemoryCacheTier(clock: ManualClock())

    /// Runs work in a new process at a time since 1970.
    private func process(
        at time: Duration,
        work: @escaping @Sendable (SharedCache<String, String>, WatchedClock) async throws -> Void
    ) async throws {
        let clock = WatchedClock()
        let service = try CacheService(tier: self.tier, clock: clock)
        let cache = try service.sharedCache("test", of: String.self, keyedBy: String.self)
        clock.set(time)
        try await withCacheService(service) { _ in try await work(cache, clock) }
    }

    /// Lets a process read and warm keys, and save its counts.
    private func record(_ keys: [String], warming ahead: [String] = [], at time: Duration) async throws {
        try await self.process(at: time) { cache, clock in
            let recording = Task { try await cache.recordUsage() }
            defer { recording.cancel() }
            await clock.sleeper(until: time + .seconds(300))
            await #expect(throws: CacheError.self) { try await cache.recordUsage() }
            for key in keys { _ = cache.cached(key) }
            try await cache.withBatchLoader { _ in [:] }.warm(.keys(ahead))
            clock.set(time + .seconds(300))
            await clock.sleeper(until: time + .seconds(600))
        }
    }

    @Test func `the most used keys are those of all processes in the last day`() async throws {
        try await self.record(Array(repeating: "old", count: 9), at: .zero)
        try await self.record(["a", "a", "a", "b", "b", "c", "c"], at: Self.day)
        try await self.record(["b", "b"], at: Self.day)
        try await self.record(["c", "c", "d"], at: Self.day + .seconds(900))
        try await self.process(at: Self.day + .seconds(3600)) { cache, _ in
            let progress = try await cache.withBatchLoader { keys in
                Dictionary(uniqueKeysWithValues: zip(keys, keys))
            }.warm(.mostUsed(2))
            #expect(progress.keys == 2 && cache.cached("b") == "b" && cache.cached("c") == "c")
        }
    }

    @Test func `keys that people read at one time on two days are loaded before it, within the limit`() async throws {
        let nine = Duration.seconds(9 * 3600)
        let report = ["report", "report", "rare"]
        try await self.record(report + Array(repeating: "once", count: 9), warming: ["ahead"], at: nine)
        try await self.record(report + ["rarer"], warming: ["ahead"], at: nine + Self.day)
        try await self.record(["rarer"], warming: ["ahead"], at: nine + Self.day * 2)
        for day in 0..<3 { try await self.record(["later"], at: nine + .seconds(900) + Self.day * day) }
        let today = nine + Self.day * 3
        try await self.process(at: today - .seconds(600)) { cache, clock in
            let loaded = Mutex<Set<String>>([])
            let warming = Task {
                try await cache.withBatchLoader { keys in
                    loaded.withLock { $0.formUnion(keys) }
                    return [:]
                }.warmByTimeOfDay(limit: 2)
            }
            defer { warming.cancel() }
            await clock.sleeper(until: today - .seconds(60))
            clock.set(today - .seconds(60))
            await clock.sleeper(until: today + .seconds(840))
            #expect(loaded.withLock { $0 } == ["report", "rare"])
        }
    }

    @Test(arguments: [true, false])
    func `a cache's own loader warms by time of day, and gives the entries its tags`(isBatch: Bool) async throws {
        let nine = Duration.seconds(9 * 3600)
        for day in 0..<2 { try await self.record(["a", "b"], at: nine + Self.day * day) }
        let today = nine + Self.day * 2
        try await self.process(at: today - .seconds(600)) { base, clock in
            let single = base.withLoader { key, context in
                context.tags = [key]
                return key
            }
            let batch = base.withBatchLoader { keys, context in
                for key in keys { try context.set(tags: [key], for: key) }
                return Dictionary(uniqueKeysWithValues: zip(keys, keys))
            }
            let cache = isBatch ? batch : single
            let warming = Task { try await cache.warmByTimeOfDay() }
            defer { warming.cancel() }
            await clock.sleeper(until: today - .seconds(60))
            clock.set(today - .seconds(60))
            await clock.sleeper(until: today + .seconds(840))
            try await cache.invalidate(tag: "a")
            #expect(cache.cached("a") == nil && cache.cached("b") == "b")
        }
    }
}
