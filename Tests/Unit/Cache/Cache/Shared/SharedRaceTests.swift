// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@testable import HoldfastCache

/// A tier with late responses: a call takes effect, and returns when a gate opens.
private final class LateTier: CacheTier {
    let inner: MemoryCacheTier
    /// The gate of the next response.
    let readGate = Mutex<Gate?>(nil)
    let writeGate = Mutex<Gate?>(nil)
    /// The gate of the next write, before it takes effect.
    let writeBarrier = Mutex<Gate?>(nil)

    let clock: ManualClock

    init(_ inner: MemoryCacheTier, _ clock: ManualClock) { (self.inner, self.clock) = (inner, clock) }

    var name: String { "late" }
    var timeout: Duration? { self.inner.timeout }

    func run() async throws { try await self.inner.run() }

    func read(_ keys: [String], in namespace: String) async throws -> TierReading {
        let result = try await self.inner.read(keys, in: namespace)
        await self.readGate.withLock { $0.take() }?.pass()
        return result
    }

    func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
        await self.writeBarrier.withLock { $0.take() }?.pass()
        let result = try await self.inner.write(writes, in: namespace)
        await self.writeGate.withLock { $0.take() }?.pass()
        return result
    }

    func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
        try await self.inner.remove(keys, in: namespace, keepFor: keepFor)
    }

    func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
        try await self.inner.invalidate(scope, in: namespace, keepFor: keepFor)
    }

    func marks(of tags: [String], in namespace: String) async throws -> [UInt64] {
        try await self.inner.marks(of: tags, in: namespace)
    }

    func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
        try await self.inner.keys(in: namespace, prefix: prefix, after: cursor)
    }
}

@Suite("Changes during a read or write of the same key", .timeLimit(.minutes(15)))
struct SharedRaceTests {
    /// Runs two processes.
    ///
    /// The test decides when the first one gets responses of the tier.
    private func simulateLate(
        _ body:
            @escaping @Sendable (LateTier, SharedCache<String, String>, SharedCache<String, String>) async throws ->
            Void
    ) throws {
        try simulate { clock in
            let inner = MemoryCacheTier(clock: clock)
            let late = LateTier(inner, clock)
            let bus = MemoryCacheBus(clock: clock)
            let services = [
                try CacheService(tier: late, bus: bus, clock: clock),
                try CacheService(tier: inner, bus: bus, clock: clock),
            ]
            let caches = try services.map { service in
                try service.sharedCache("test", of: String.self, keyedBy: String.self) {
                    $0.options = tenSeconds.with { $0.staleIfError = .seconds(60) }
                }
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for service in services { group.addTask { try await service.run() } }
                try await clock.settle()
                try await body(late, caches[0], caches[1])
                group.cancelAll()
                try await group.waitForAll()
            }
        }
    }

    /// A change by the process while its read has the old value.
    enum Change: CaseIterable {
        case remove, set, updateAway, expire

        func happen(in cache: SharedCache<String, String>) async throws {
            switch self {
            case .remove: try await cache.remove("k")
            case .set: try await cache.set("set", for: "k")
            case .updateAway: try await cache.update("k") { _ in nil }
            case .expire: try await cache.expire("k")
            }
        }
    }

    @Test("a read that has found the old value does not store it in memory", arguments: Change.allCases)
    func lateRead(change: Change) throws {
        try self.simulateLate { tier, a, b in
            try await b.set("old", for: "k")
            let gate = Gate()
            tier.readGate.withLock { $0 = gate }
            async let read = a.get("k")
            await gate.arrived()
            try await change.happen(in: a)
            gate.open()
            _ = try await read
            let after = try await a.value(for: "k") { "new" }
            #expect(after == (change == .set ? "set" : "new"))
        }
    }

    @Test("a set with a late response does not store its value after a removal")
    func lateSet() throws {
        try self.simulateLate { tier, a, b in
            let gate = Gate()
            tier.writeGate.withLock { $0 = gate }
            async let set: Void = a.set("old", for: "k")
            await gate.arrived()
            try await a.remove("k")
            gate.open()
            try await set
            #expect(a.cached("k") == nil)
            let other = try await b.get("k")
            #expect(other == nil)
        }
    }

    @Test("an expiry by another process affects a read that has found the value while it was fresh")
    func expiredElsewhere() throws {
        try self.simulateLate { tier, a, b in
            try await b.set("old", for: "k")
            let gate = Gate()
            tier.readGate.withLock { $0 = gate }
            async let read = a.value(for: "k") { "never" }
            await gate.arrived()
            try await b.expire("k")
            try await tier.clock.settle()
            gate.open()
            _ = try await read
            #expect(try await a.value(for: "k") { "new" } == "new")
        }
    }

    @Test("an expiry affects a load of another process, although the key has no entry yet")
    func expiredWhileLoaded() throws {
        try simulateNodes(2) { _, nodes in
            let gate = Gate()
            async let load = nodes[1].cache.value(for: "a") {
                await gate.pass()
                return "old"
            }
            await gate.arrived()
            try await nodes[0].cache.expire("a")
            gate.open()
            _ = try await load
            for node in nodes {
                let value = try await node.value("a", "new")
                #expect(value == "new")
            }
        }
    }

    @Test("an update whose old value was invalidated shows nobody its result, and spares a later set")
    func updateBeforeSet() throws {
        try self.simulateLate { tier, a, b in
            try await b.set("old", for: "a", options: tenSeconds.with { $0.tags = ["t"] })
            let (write, check) = (Gate(), Gate())
            tier.writeBarrier.withLock { $0 = write }
            let made = Task.simulated { try await a.update("a") { ($0 ?? "none") + "+1" } }
            await write.arrived()
            try await b.invalidate(tag: "t")
            tier.writeGate.withLock { $0 = check }
            write.open()
            await check.arrived()
            let between = try await b.get("a", consistency: .confirmed)
            #expect(between == nil)
            try await b.set("new", for: "a")
            check.open()
            _ = try await made.value
            #expect(try await a.get("a", consistency: .confirmed) == "new")
        }
    }

    @Test("no read gets an update of a value that was invalidated or has expired meanwhile")
    func updateOfInvalid() throws {
        try self.simulateLate { tier, a, b in
            try await b.set("old", for: "a", options: tenSeconds.with { $0.tags = ["t"] })
            let gate = Gate()
            tier.writeBarrier.withLock { $0 = gate }
            let made = Task.simulated { try await a.update("a") { ($0 ?? "none") + "+1" } }
            await gate.arrived()
            // Between the read and the write.
            try await b.invalidate(tag: "t")
            gate.open()
            _ = try await made.value
            #expect(try await [a.get("a", consistency: .confirmed), b.get("a")] == [nil, nil])
        }
        let clock = ManualClock()
        let service = try CacheService(clock: clock)
        let cache = try service.cache("test", of: String.self, keyedBy: String.self) { $0.options = tenSeconds }
        for isExpired in [true, false] {
            try cache.set("old", for: "a", options: tenSeconds.with { $0.tags = ["t"] })
            let tries = Counter()
            try cache.update("a") { old in
                if tries.next() == 1 {
                    if isExpired { cache.expire("a") } else { cache.invalidate(tag: "t") }
                }
                return (old ?? "none") + "+1"
            }
            #expect(cache.cached("a") == "none+1", "\(isExpired)")
        }
    }

    @Test("an entry that needs revalidation is checked once if it has not changed")
    func doubtEnds() async throws {
        try await withNodes(1, options: tenSeconds.with { $0.timeToLive = .seconds(3600) }) { shared, nodes in
            try await nodes[0].cache.set("v", for: "a")
            let before = shared.tier.counts.reads
            nodes[0].cache.core.requireRevalidation()
            for _ in 0..<10 {
                let value = try await nodes[0].cache.get("a")
                #expect(value == "v")
            }
            #expect(shared.tier.counts.reads == before + 1)
        }
    }
}
