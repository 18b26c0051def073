// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTesting
import Synchronization
import Testing

/// The simulation behind "Warm by time of day" in `Benchmarks/README.md`.
@Suite(.timeLimit(.minutes(15)))
struct TimeOfDayGainTests {
    private static let users = 200

    /// What happened on the fourth day.
    private struct Day: Sendable {
        var reads = 0
        /// The reads that waited for the loader.
        var waits = 0
        var loads = 0
    }

    /// The reads of four days in order: on four days of five, each user reads one key near the user's own time.
    private static func reads(spread: Int) -> [(time: Duration, key: Int)] {
        var generator = SeededGenerator(seed: 1)
        let usual = (0..<Self.users).map { _ in Int.random(in: 9 * 3600..<11 * 3600, using: &generator) }
        var reads: [(time: Duration, key: Int)] = []
        for day in 0..<4 {
            for user in 0..<Self.users where Int.random(in: 0..<5, using: &generator) > 0 {
                let second = day * 86400 + usual[user] + Int.random(in: -spread...spread, using: &generator)
                reads.append((.seconds(second), user))
            }
        }
        return reads.sorted { $0.time < $1.time }
    }

    private static func fourthDay(spread: Int) throws -> Day {
        try Simulation(seed: 0).run(for: .seconds(5 * 86400)) { simulation in
            let clock = simulation.clock
            var configuration = CacheServiceConfiguration()
            (configuration.sweepInterval, configuration.reportInterval) = (.seconds(3600), .seconds(86400))
            let service = try CacheService(
                configuration: configuration,
                tier: MemoryCacheTier(clock: clock),
                clock: clock
            )
            let cache = try service.sharedCache("test", of: Int.self, keyedBy: Int.self) {
                ($0.options.timeToLive, $0.options.jitter) = (.seconds(30 * 60), 0)
            }
            let day = Mutex(Day())
            let counts: @Sendable () -> Bool = { clock.start.duration(to: clock.now) >= .seconds(3 * 86400) }
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { group.cancelAll() }
                group.addTask { try await service.run() }
                group.addTask { try await cache.recordUsage() }
                group.addTask { @Sendable in
                    let loading = cache.withBatchLoader { keys in
                        if counts() { day.withLock { $0.loads += keys.count } }
                        return Dictionary(uniqueKeysWithValues: zip(keys, keys))
                    }
                    try await loading.warmByTimeOfDay()
                }
                for read in Self.reads(spread: spread) {
                    try await clock.sleep(until: clock.start.advanced(by: read.time))
                    if counts() { day.withLock { $0.reads += 1 } }
                    _ = try await cache.value(for: read.key) {
                        if counts() { day.withLock { ($0.waits, $0.loads) = ($0.waits + 1, $0.loads + 1) } }
                        return 0
                    }
                }
            }
            return day.withLock { $0 }
        }
    }

    @Test func `the gain is the documented one`() throws {
        let days = try [2, 15, 240].map { try Self.fourthDay(spread: $0 * 60) }
        #expect(days.map { [$0.reads, $0.waits, $0.loads] } == [[158, 19, 193], [158, 88, 191], [158, 158, 171]])
    }
}
