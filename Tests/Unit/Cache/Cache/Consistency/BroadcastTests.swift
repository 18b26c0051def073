// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Caches with a bus and no tier", .timeLimit(.minutes(5)))
struct BroadcastTests {
    private typealias Rows = Cache<String, Int>

    private func simulateCaches(
        seed: UInt64 = 0,
        revalidationInterval: Duration = .seconds(60),
        _ body: @escaping @Sendable (ManualClock, MemoryCacheBus, [Rows]) async throws -> Void
    ) throws {
        try simulate(seed: seed) { clock in
            let bus = MemoryCacheBus(clock: clock)
            var configuration = CacheServiceConfiguration()
            configuration.revalidationInterval = revalidationInterval
            let services = try (0..<3).map { _ in try CacheService(configuration: configuration, bus: bus, clock: clock)
            }
            let caches: [Rows] = try services.map { try $0.broadcastCache("rows") { $0.options.tags = ["t"] } }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for service in services { group.addTask { try await service.run() } }
                try await clock.settle()
                try await body(clock, bus, caches)
                group.cancelAll()
            }
        }
    }

    enum Change: CaseIterable {
        case set, update, remove, expire, tag, prefix, all

        func apply(_ value: Int, for key: String, to cache: Cache<String, Int>) throws {
            switch self {
            case .set: try cache.set(value, for: key)
            case .update: try cache.update(key) { _ in value }
            case .remove: cache.remove(key)
            case .expire: cache.expire(key)
            case .tag: cache.invalidate(tag: "t")
            case .prefix: cache.invalidate(prefix: key)
            case .all: cache.invalidateAll()
            }
        }
    }

    @Test("a change drops the entries and loads of the others", arguments: Change.allCases, [1, 40_000])
    func change(_ change: Change, keyLength: Int) throws {
        try self.simulateCaches { clock, bus, caches in
            let key = String(repeating: "k", count: keyLength)
            _ = try await caches[1].value(for: key) { 1 }
            let slow = Task.simulated {
                try await caches[2].value(for: key) {
                    try await clock.sleep(for: .seconds(1))
                    return 1
                }
            }
            try await clock.settle()
            #expect(caches[1].cached(key) == 1 && bus.published == 0)
            try change.apply(2, for: key, to: caches[0])
            #expect(try await slow.value == 1)
            #expect(caches.map { $0.cached(key) } == [[.set, .update].contains(change) ? 2 : nil, nil, nil])
            #expect(bus.published == 1)
        }
    }

    @Test("a gap or an interruption empties memory, and a load across it is not stored", arguments: [true, false])
    func loss(isGap: Bool) throws {
        try self.simulateCaches { clock, bus, caches in
            _ = try await caches[1].value(for: "k") { 1 }
            let slow = Task.simulated {
                try await caches[2].value(for: "k") {
                    try await clock.sleep(for: .milliseconds(500))
                    return 1
                }
            }
            try await clock.settle()
            if isGap { bus.lose(next: 1) } else { bus.isInterrupted = true }
            for key in ["k", "other"] {
                caches[0].remove(key)
                try await clock.settle()
            }
            #expect(caches[1].cached("k") == nil)
            #expect(try await slow.value == 1)
            #expect(caches[2].cached("k") == nil)
            _ = try await caches[1].value(for: "k") { 2 }
            try await clock.sleep(for: .seconds(1))
            #expect(caches[1].cached("k") == (isGap ? 2 : nil))
        }
    }

    @Test("what needs a bus or a tier is refused")
    func refusals() async throws {
        #expect(throws: CacheError.self) { try CacheService().broadcastCache("a", of: Int.self, keyedBy: Int.self) }
        let service = try CacheService(bus: MemoryCacheBus())
        #expect(throws: CacheError.self) {
            try service.broadcastCache("a", of: Int.self, keyedBy: Int.self) { $0.options.consistency = .confirmed }
        }
        #expect(throws: CacheError.self) {
            try service.broadcastCache("a", of: String.self, keyedBy: String.self) { $0.writing = .through(Source()) }
        }
        let cache = try service.broadcastCache("a", of: Int.self, keyedBy: Int.self)
        try cache.set(1, for: 1)
        let error = await #expect(throws: CacheError.self) {
            try await cache.value(for: 1, options: CacheOptions().with { $0.consistency = .confirmed }) { 2 }
        }
        #expect(error?.code == .invalidArgument)
    }

    @Test("three processes keep the promises on a bus that loses messages", arguments: 0..<20 as Range<UInt64>)
    func simulated(seed: UInt64) throws {
        try self.simulateCaches(seed: seed, revalidationInterval: .seconds(8)) { clock, bus, caches in
            let (history, rows) = (Kept<CacheHistoryEvent>(), Kept<(key: String, version: Int)>())
            @Sendable func record(
                _ kind: CacheHistoryEvent.Kind,
                of process: Int?,
                since start: Duration,
                at level: CacheOptions.Consistency? = nil
            ) {
                var event = CacheHistoryEvent(kind, process: process, time: start...clock.elapsed)
                event.consistency = level
                history.add(event)
            }
            @Sendable func step(of process: Int, using generator: inout SeededGenerator) async throws {
                let (start, cache) = (clock.elapsed, caches[process])
                guard generator.chance(0.9) else {
                    let (key, version) = ("\(process)", rows.all.count + 1)
                    rows.add((key, version))
                    record(.stored(key: key, version: UInt64(version)), of: process, since: start)
                    try Change.allCases.randomElement(using: &generator)?.apply(version, for: key, to: cache)
                    return record(.changed(key: key, version: UInt64(version), .returned), of: process, since: start)
                }
                let (key, level) = (
                    "\(generator.next() % 3)", generator.chance(0.1) ? CacheOptions.Consistency.source : .memory
                )
                let loadTime = generator.duration(in: .zero ... .milliseconds(800))
                let version = try await cache.value(for: key, options: cache.options.with { $0.consistency = level }) {
                    let version = rows.all.last { $0.key == key }?.version ?? 0
                    try await clock.sleep(for: loadTime)
                    return version
                }
                record(.read(key: key, version: UInt64(version)), of: process, since: start, at: level)
            }
            try await withThrowingDiscardingTaskGroup { group in
                for task in 0..<6 {
                    group.addTask {
                        var generator = SeededGenerator(seed: seed * 6 + UInt64(task))
                        while clock.elapsed < .seconds(30) {
                            try await clock.sleep(for: generator.duration(in: .milliseconds(1) ... .milliseconds(600)))
                            try await step(of: task % 3, using: &generator)
                        }
                    }
                }
                for second in [6, 18] {
                    try await clock.sleep(for: .seconds(second) - clock.elapsed)
                    let (start, published) = (clock.elapsed, bus.published)
                    if second == 6 { bus.isInterrupted = true } else { bus.lose(next: 1) }
                    try await clock.sleep(for: .seconds(2))
                    bus.isInterrupted = false
                    while second == 18, bus.published == published, clock.elapsed < .seconds(40) {
                        try await clock.sleep(for: .milliseconds(100))
                    }
                    record(.fault(second == 6 ? .busDown : .messagesLost), of: nil, since: start)
                }
            }
            let violations = CacheHistoryChecker(revalidationInterval: .seconds(8)).check(history.all)
            #expect(history.all.operations > 100)
            #expect(violations.isEmpty, "\(history.all.story(of: violations))")
        }
    }
}
