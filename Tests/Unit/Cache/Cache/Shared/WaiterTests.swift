// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("Processes that wait for the load of another one", .timeLimit(.minutes(15)))
struct WaiterTests {
    enum Claims: CaseIterable { case locks, records }
    enum Ending: CaseIterable { case value, error, skipped, tooLarge }

    private typealias Texts = SharedCache<String, String>
    private static let keys = (0..<40).map { "k\($0)" }

    private static func run(
        _ claims: Claims,
        options: CacheOptions = tenSeconds,
        body: @escaping @Sendable (Shared, [Texts]) async throws -> Void
    ) throws {
        try simulateNodes(5) { shared, nodes in
            let tier = TierWithClaims(tier: shared.tier)
            let services = try nodes.map { node in
                let locks = claims == .locks ? node.locks : nil
                return try CacheService(tier: tier, bus: shared.bus, locks: locks, clock: shared.clock)
            }
            let caches: [Texts] = try services.map { service in
                try service.sharedCache("c") {
                    $0.options = options
                    $0.maximumSharedValue = 100
                    $0.guardsLoadsWithLocks = claims == .locks
                }
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for service in services { group.addTask { try await service.run() } }
                defer { group.cancelAll() }
                try await shared.clock.settle()
                try await body(shared, caches)
            }
        }
    }

    /// Lets all processes read one key whose loader takes 3 s.
    ///
    /// - Returns: The number of loads, and how many of them ran one after the other.
    private static func stampede(_ caches: [Texts], on shared: Shared, ending: Ending) async -> [Int] {
        let runs = Counter()
        let start = shared.clock.now
        await withDiscardingTaskGroup { group in
            for cache in caches {
                group.addTask {
                    _ = try? await cache.value(for: "k") { context in
                        runs.next()
                        try await shared.clock.sleep(for: .seconds(3))
                        if ending == .error { throw Failure(number: 1) }
                        if ending == .skipped { context.skipCaching() }
                        return String(repeating: "v", count: ending == .tooLarge ? 200 : 1)
                    }
                }
            }
        }
        return [runs.value, Int(start.duration(to: shared.clock.now) / .seconds(3))]
    }

    @Test(arguments: Claims.allCases, [Ending.error, .skipped, .tooLarge])
    func `they do not load one after the other, and the next stampede loads once`(claims: Claims, ending: Ending) throws
    {
        try Self.run(claims, options: tenSeconds.with { $0.errorBackoff = .zero }) { shared, caches in
            for _ in 0..<2 {
                #expect(await Self.stampede(caches, on: shared, ending: ending) == [5, 2])
                try await caches[0].remove("k")
                try await shared.clock.settle()
            }
            #expect(await Self.stampede(caches, on: shared, ending: .value) == [1, 1])
        }
    }

    @Test func `they take a value that has expired before their next poll`() throws {
        try Self.run(.records, options: tenSeconds.with { $0.timeToLive = .milliseconds(1) }) { shared, caches in
            #expect(await Self.stampede(caches, on: shared, ending: .value) == [1, 1])
            try await shared.clock.sleep(for: .milliseconds(2))
            let next = try await caches[0].value(for: "k") { "next" }
            #expect(next == "next")
        }
    }

    @Test func `the late message of a removal that a load has seen does not cost another load`() throws {
        try Self.run(.records) { shared, caches in
            let version = try await shared.tier.remove(["k"], in: "c", keepFor: .seconds(60))[0]
            async let counts = Self.stampede(caches, on: shared, ending: .value)
            try await shared.clock.sleep(for: .seconds(1))
            let change = BusMessage.Change.changed(key: "k", version: version)
            try await shared.bus.publish(BusMessage(origin: 1, sequence: 1, namespace: "c", changes: [change]).encoded)
            #expect(await counts == [1, 1])
        }
    }

    @Test(arguments: Claims.allCases)
    func `a stale value replaces the error in all processes`(claims: Claims) throws {
        try Self.run(claims, options: tenSeconds.with { $0.staleIfError = .seconds(600) }) { shared, caches in
            for cache in caches.prefix(3) { _ = try await cache.value(for: "k") { "old" } }
            try await shared.clock.sleep(for: .seconds(11))
            #expect(await Self.stampede(caches, on: shared, ending: .error) == [1, 1])
            for cache in caches { #expect(try await cache.value(for: "k") { throw Failure(number: 2) } == "old") }
        }
    }

    @Test(arguments: Claims.allCases)
    func `they take turns where no loader may run without a lock`(claims: Claims) throws {
        try Self.run(claims, options: tenSeconds.with { $0.lockOutage = .fail }) { shared, caches in
            let counts = await Self.stampede(caches, on: shared, ending: .error)
            #expect(counts == [5, 5])
        }
    }

    @Test(arguments: Claims.allCases, ["cancelled", "failed", "invalidated"])
    func `the keys that a batch has waited for are loaded together`(claims: Claims, end: String) throws {
        try Self.run(claims) { shared, caches in
            let holder = Task.simulated {
                try await caches[0].values(for: Self.keys) { _, context in
                    try await shared.clock.sleep(for: .milliseconds(12500))
                    if end == "failed" { throw Failure(number: 1) }
                    context.tags = ["t"]
                    return [:]
                }
            }
            try await shared.clock.settle()
            if end == "invalidated" { try await caches[0].invalidate(tag: "t") }
            let batches = Kept<Int>()
            let waiter = Task.simulated {
                try await caches[end == "invalidated" ? 0 : 1].values(for: Self.keys) { keys in
                    batches.add(keys.count)
                    return Dictionary(uniqueKeysWithValues: keys.map { ($0, "v") })
                }
            }
            // Longer than the lease.
            try await shared.clock.sleep(for: .milliseconds(12200))
            #expect(batches.all.isEmpty)
            if end == "cancelled" { holder.cancel() }
            #expect(try await waiter.value.count == Self.keys.count)
            #expect(batches.all.count <= (end == "invalidated" ? 3 : 1))
        }
    }

    @Test func `a process that takes over a load reads the entry once under its lock`() throws {
        try Self.run(.locks) { shared, caches in
            let holder = Task.simulated {
                try await caches[0].value(for: "k") {
                    try await shared.clock.sleep(for: .seconds(5))
                    return "first"
                }
            }
            try await shared.clock.settle()
            let waiter = Task.simulated { try await caches[1].value(for: "k") { "second" } }
            try await shared.clock.settle()
            shared.tier.fault = .delay(.milliseconds(100))
            let start = shared.clock.now
            holder.cancel()
            #expect(try await waiter.value == "second")
            // The entry, the outcome of the first load, and the write.
            #expect(start.duration(to: shared.clock.now) == .milliseconds(300))
        }
    }

    @Test func `a load whose callers leave during its read claims nothing`() throws {
        try simulate { clock in
            let server = MemoryCacheTier(clock: clock)
            // A read that was sent returns its reply, also after a cancellation.
            let tier = TierWithClaims(tier: server) { try? await clock.sleep(for: .milliseconds(100)) }
            let caches = try CacheService(tier: tier, clock: clock)
            let cache: Texts = try caches.sharedCache("c") { $0.options = tenSeconds }
            try await withCacheService(caches) { _ in
                try await clock.settle()
                let reader = Task.simulated { try await cache.value(for: "k") { "v" } }
                try await clock.sleep(for: .milliseconds(50))
                let before = server.counts
                reader.cancel()
                try await clock.sleep(for: .milliseconds(500))
                #expect(server.counts.reads == before.reads)
                #expect(server.counts.writes == before.writes)
            }
        }
    }

    @Test(arguments: Claims.allCases)
    func `only a load that replaces a value is announced`(claims: Claims) throws {
        try Self.run(claims) { shared, caches in
            let messages = Counter()
            let subscription = shared.bus.subscribe { if case .message = $0 { messages.next() } }
            defer { subscription.cancel() }
            _ = try await caches[0].value(for: "k") { "first" }
            try await shared.clock.settle()
            #expect(messages.value == 0)
            _ = try await caches[1].value(for: "k", options: tenSeconds.with { $0.consistency = .source }) { "second" }
            try await shared.clock.settle()
            #expect(try await caches[0].get("k") == "second")
        }
    }
}
