// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastRuntime
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Caches without their tier or lock service", .timeLimit(.minutes(15)))
struct SharedOutageTests {
    @Test("without its tier a process works on its own, and calls the tier only from time to time")
    func tierDown() async throws {
        try await withNodes(2) { (shared, nodes) async throws in
            shared.tier.fault = .fail
            for number in 0..<20 { #expect(try await nodes[0].value("k\(number)", "v") == "v") }
            #expect(nodes[0].cache.cached("k0") == "v")
            #expect(nodes[0].statistics.tierFailures >= 20)
            // Three failures open the circuit breaker, and each read is tried twice.
            #expect(shared.tier.counts.reads + shared.tier.counts.writes <= 6)
            let hasTold = nodes[0].log.all.contains { if case .tierOutage = $0 { true } else { false } }
            #expect(hasTold)
            shared.tier.fault = .none
            shared.clock.advance(by: .seconds(2))
            #expect(try await nodes[0].value("again", "v") == "v")
            #expect(try await nodes[1].value("again", "other") == "v")
        }
    }

    @Test("while the tier is down, entries that need revalidation are served, which protects the source")
    func doubtWithoutTier() async throws {
        try await withNodes(1) { (shared, nodes) async throws in
            #expect(try await nodes[0].value("k", "1") == "1")
            shared.bus.isInterrupted = true
            #expect(await eventually { !nodes[0].caches.isListening })
            shared.tier.fault = .fail
            let hasDoubted = await eventuallyAsync {
                shared.clock.advance(by: .milliseconds(2))
                let value = try await nodes[0].value("k", "2")
                #expect(value == "1")
                return nodes[0].statistics.staleServes > 0
            }
            #expect(hasDoubted)
            #expect(nodes[0].statistics.loads == 1)
        }
    }

    @Test("a lost response of the tier makes no value stale, and does not extend its lifetime")
    func lostReplies() async throws {
        try await withNodes(2) { (shared, nodes) async throws in
            shared.tier.fault = .loseReplies
            #expect(try await nodes[0].value("k", "1") == "1")
            shared.tier.fault = .none
            shared.clock.advance(by: .seconds(2))
            let value = try await nodes[1].value("k", "2")
            #expect(value == "1" || value == "2")
        }
    }

    @Test("foreign bytes in the tier are a miss, and are counted")
    func unreadable() async throws {
        try await withNodes(2) { (shared, nodes) async throws in
            #expect(try await nodes[0].value("k", "1") == "1")
            let reading = try await shared.tier.read(["k"], in: "test")
            let bytes = try #require(reading.entries.first?.payload)
            for index in bytes.indices {
                for bit in 0..<8 {
                    var damaged = bytes
                    damaged[index] ^= 1 << UInt8(bit)
                    try await self.expectMiss(damaged, shared, nodes[1])
                }
            }
            for count in [0, 1, 4, bytes.count / 2, bytes.count - 1] {
                try await self.expectMiss(Array(bytes.prefix(count)), shared, nodes[1])
            }
            try await self.expectMiss(Array("{\"an\":\"older program\"}".utf8), shared, nodes[1])
            // Each changed bit of a byte, each truncation, and foreign bytes.
            #expect(nodes[1].statistics.unreadable == UInt64(bytes.count * 8 + 6))
            // After another load the entry is in the tier again.
            #expect(try await nodes[1].value("k", "2") == "2")
            #expect(try await nodes[0].cache.get("k") != nil)
        }
    }

    private func expectMiss(_ bytes: [UInt8], _ shared: Shared, _ node: Node) async throws {
        let write = TierWrite(key: "k", payload: bytes, timeToLive: .seconds(100), condition: .always, token: 0)
        _ = try await shared.tier.write([write], in: "test")
        let value = try await node.cache.get("k")
        #expect(value == nil)
    }

    /// Cuts off the lock store.
    ///
    /// Its calls fail when the clock advances.
    private func cutOff(_ node: Node) { node.store.setCutOff(true) }

    @Test("without a lock service each process loads and reports it, and does not wait for locks each time")
    func locksDown() throws {
        try simulateNodes(1) { shared, nodes in
            self.cutOff(nodes[0])
            for _ in 0..<3 {
                #expect(try await nodes[0].value("k", "v") == "v")
                try await nodes[0].cache.remove("k")
            }
            let start = shared.clock.now
            for _ in 0..<7 {
                #expect(try await nodes[0].value("k", "v") == "v")
                try await nodes[0].cache.remove("k")
            }
            #expect(shared.clock.now == start, "a load waited for the lock service")
            #expect(nodes[0].statistics.unlockedFills == 10)
        }
    }

    @Test func `late answers of an overloaded lock store do not send it further loads`() throws {
        try simulate { clock in
            let store = ScriptedStore(clock: clock)
            store.script.withLock { $0.beforeAcquire = { _ in try await clock.sleep(for: .milliseconds(1200)) } }
            let locks = try LockService(store: store, clock: clock)
            let caches = try CacheService(tier: MemoryCacheTier(clock: clock), locks: locks, clock: clock)
            let cache = try caches.sharedCache("test", of: Int.self, keyedBy: Int.self)
            try await withHoldfast(HoldfastService(locks: locks, caches: caches)) { _ in
                #expect(try await cache.value(for: 1) { 1 } == 1)
                try await clock.sleep(for: .milliseconds(500))
                let start = clock.now
                #expect(try await cache.value(for: 2) { 2 } == 2)
                #expect(clock.now == start, "a load waited for the lock service")
                #expect(cache.statistics().unlockedFills == 2)
            }
        }
    }

    @Test("without a lock service, `lockOutage` decides")
    func lockOutage() throws {
        try simulateNodes(1) { shared, nodes in
            self.cutOff(nodes[0])
            let fail = tenSeconds.with { $0.lockOutage = .fail }
            do {
                _ = try await nodes[0].cache.value(for: "k", options: fail) { "v" }
                Issue.record("it must not load")
            } catch let error as CacheError {
                #expect(error.code == .lockUnavailable)
            }
            // The failure is remembered for a moment.
            shared.clock.advance(by: .seconds(1))
            let stale = tenSeconds.with { $0.lockOutage = .serveStale }
            #expect(try await nodes[0].cache.value(for: "k", options: stale) { "v" } == "v")
        }
    }

    @Test(
        "a stale value that is served because of a lock outage is counted as such, and not as a failed load",
        arguments: [CacheOptions.LockOutage.serveStale, .fail]
    )
    func staleForWantOfALock(outage: CacheOptions.LockOutage) throws {
        let options = tenSeconds.with {
            $0.staleIfError = .seconds(60)
            $0.lockOutage = outage
        }
        try simulateNodes(1, options: options) { (shared, nodes) async throws in
            #expect(try await nodes[0].value("k", "old") == "old")
            shared.clock.advance(by: .seconds(11))
            self.cutOff(nodes[0])
            #expect(try await nodes[0].cache.value(for: "k", options: options) { "new" } == "old")
            let reasons = nodes[0].log.all.compactMap { event in
                if case .staleServed(_, let reason) = event { reason } else { nil }
            }
            #expect(reasons == [.lockOutage])
            #expect(nodes[0].statistics.staleServes == 1 && nodes[0].statistics.loadFailures == 0)
            let hasFailed = nodes[0].log.all.contains { if case .loadFailed = $0 { true } else { false } }
            #expect(!hasFailed)
        }
    }

    @Test(arguments: [CacheOptions.Consistency.memory, .confirmed, .source])
    func `a loaded value reaches its callers at the hard timeout if the tier is slow to store it`(
        level: CacheOptions.Consistency
    ) throws {
        try simulate { clock in
            let tier = MemoryCacheTier(clock: clock)
            let caches = try CacheService(tier: tier, clock: clock)
            let cache = try caches.sharedCache("test", of: Int.self, keyedBy: Int.self) {
                $0.options.hardTimeout = .seconds(4)
                $0.options.consistency = level
            }
            try await withCacheService(caches) { _ in
                let start = clock.now
                let value = try await cache.value(for: 1) {
                    try await clock.sleep(for: .milliseconds(3900))
                    tier.fault = .delay(.milliseconds(400))
                    return 7
                }
                #expect(value == 7)
                #expect(start.duration(to: clock.now) == .seconds(4))
                #expect(cache.statistics().abandonedLoads == 0)
            }
        }
    }
}
