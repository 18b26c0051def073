// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("Parts that stop working, and the end of a service")
struct HealthTests {
    private final class Observer: CacheObserver {
        let changes = Kept<String>()
        let lost = Counter()

        func observe(_ event: CacheEvent) { if case .invalidationFailed = event { self.lost.next() } }

        func observe(_ change: CacheHealthChange) {
            self.changes.add("\(change.part) \(change.error == nil ? "up" : "down")")
        }
    }

    /// A bus whose first runs fail.
    private final class RefusingBus: CacheBus {
        let runs = Counter()
        private let subscriber = Mutex<(@Sendable (CacheBusEvent) -> Void)?>(nil)

        func run() throws {
            guard self.runs.next() > 20 else { throw CacheError(.tierRefused, "wrong password") }
            self.subscriber.withLock { $0 }?(.listening)
        }

        func publish(_ message: [UInt8]) {}

        func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
            self.subscriber.withLock { $0 = onEvent }
            return SignalSubscription {}
        }
    }

    /// A bus that listens when a test says so.
    private final class SlowBus: CacheBus {
        private let subscriber = Mutex<(@Sendable (CacheBusEvent) -> Void)?>(nil)

        func connect() { self.subscriber.withLock { $0 }?(.listening) }

        func run() {}

        func publish(_ message: [UInt8]) {}

        func subscribe(_ onEvent: @escaping @Sendable (CacheBusEvent) -> Void) -> SignalSubscription {
            self.subscriber.withLock { $0 = onEvent }
            return SignalSubscription {}
        }
    }

    private struct JobFailed: Error {}

    /// Runs a further process during a closure.
    private static func job(
        _ shared: Shared,
        observer: Observer = Observer(),
        _ body: (CacheService, SharedCache<String, String>) async throws -> Void
    ) async throws {
        let service = try CacheService(tier: shared.tier, bus: shared.bus, observer: observer, clock: shared.clock)
        let cache = try service.sharedCache("test", of: String.self, keyedBy: String.self)
        try await withCacheService(service) { try await body($0, cache) }
    }

    @Test("a bus that throws is run again, and is reported meanwhile")
    func busIsRunAgain() throws {
        try simulate { clock in
            let observer = Observer()
            let service = try CacheService(bus: RefusingBus(), observer: observer, clock: clock)
            try await withCacheService(service) { _ in
                try await clock.sleep(for: .seconds(2))
                #expect((service.failures[.bus] as? CacheError)?.message == "wrong password")
                try await clock.sleep(for: .seconds(120))
                #expect(service.isListening && observer.changes.all == ["bus down", "bus up"])
            }
        }
    }

    @Test(
        "a bus that is slow to connect is reported only after the startup timeout",
        arguments: [(8, []), (12, ["bus down", "bus up"])]
    )
    func slowStart(seconds: Int, changes: [String]) throws {
        try simulate { clock in
            let bus = SlowBus()
            let observer = Observer()
            let service = try CacheService(bus: bus, observer: observer, clock: clock)
            try await withCacheService(service) { _ in
                try await clock.sleep(for: .seconds(seconds))
                #expect(service.failures[.bus] != nil)
                #expect(service.reportForOperators().failing == (changes.isEmpty ? [] : ["bus"]))
                bus.connect()
                try await clock.sleep(for: .seconds(10))
                #expect(observer.changes.all == changes)
            }
        }
    }

    @Test("a bus that listens and does not accept messages is reported")
    func cannotSend() throws {
        try simulateNodes(1) { shared, nodes in
            shared.bus.fault = .fail
            try await nodes[0].cache.remove("key")
            try await shared.clock.settle()
            #expect(nodes[0].caches.isListening && nodes[0].caches.report().failing == [.bus])
            shared.bus.fault = .none
            try await shared.clock.sleep(for: .seconds(2))
            #expect(nodes[0].caches.report().failing.isEmpty)
        }
    }

    @Test("the return of the tier is noticed without a caller")
    func tierReturns() throws {
        try simulateNodes(1) { shared, nodes in
            shared.tier.fault = .fail
            for key in 0..<3 { _ = try await nodes[0].value("\(key)", "value") }
            try await shared.clock.sleep(for: .seconds(30))
            #expect(nodes[0].caches.report().failing == [.tier])
            shared.tier.fault = .none
            try await shared.clock.sleep(for: .seconds(2))
            #expect(nodes[0].caches.report().failing.isEmpty)
        }
    }

    @Test(
        "a job ends only when the bus has its message, also if it throws",
        arguments: [CacheFault.delay(.milliseconds(20)), .fail],
        [false, true]
    )
    func lastMessage(_ fault: CacheFault, throwing: Bool) throws {
        try simulateNodes(1) { shared, nodes in
            #expect(try await nodes[0].value("key", "old") == "old")
            try await shared.clock.settle()
            shared.bus.fault = fault
            shared.clock.schedule(after: .seconds(2)) { shared.bus.fault = .none }
            try? await Self.job(shared) { _, cache in
                try await cache.remove("key")
                try await shared.clock.settle()
                if throwing { throw JobFailed() }
            }
            try await shared.clock.settle()
            #expect(nodes[0].cache.cached("key") == nil)
        }
    }

    @Test("an invalidation that nobody waits for is done before the job ends")
    func lastInvalidation() throws {
        try simulateNodes(1, options: tenSeconds.with { $0.tags = ["table"] }) { shared, nodes in
            #expect(try await nodes[0].value("key", "old") == "old")
            shared.tier.fault = .delay(.milliseconds(20))
            try await Self.job(shared) { _, cache in _ = try cache.beginInvalidation(of: "table") }
            try await shared.clock.settle()
            #expect(try await nodes[0].value("key", "new") == "new")
        }
    }

    @Test("a graceful shutdown waits for a removal that failed")
    func shutdown() throws {
        try simulateNodes(1) { shared, nodes in
            #expect(try await nodes[0].value("key", "old") == "old")
            shared.tier.fault = .fail
            shared.clock.schedule(after: .seconds(2)) { shared.tier.fault = .none }
            try await Self.job(shared) { service, cache in
                try? await cache.remove("key")
                service.shutDown()
            }
            #expect(try await nodes[0].value("key", "new") == "new")
        }
    }

    @Test("a job that writes behind without a journal waits for the tier")
    func writeBehindInOutage() throws {
        try simulateNodes(1) { shared, nodes in
            #expect(try await nodes[0].value("key", "old") == "old")
            shared.tier.fault = .fail
            shared.clock.schedule(after: .seconds(4)) { shared.tier.fault = .none }
            try await withCacheService(try CacheService(tier: shared.tier, bus: shared.bus, clock: shared.clock)) {
                let cache = try $0.sharedCache("test", of: String.self, keyedBy: String.self) {
                    $0.writing = .behind(Source(), journal: PaperJournal())
                }
                try await cache.writeToSource("new", for: "key")
            }
            #expect(shared.tier.fault == .none)
            #expect(try await nodes[0].value("key", "new") == "new")
        }
    }

    @Test("what is repeated for a server that is down leaves the keys of the others alone", arguments: [false, true])
    func oneShardDown(writesBehind: Bool) throws {
        try simulate { clock in
            let (up, down) = (MemoryCacheTier(clock: clock), MemoryCacheTier(clock: clock))
            let shards = [ShardedTier.Shard("a", tier: up), ShardedTier.Shard("b", tier: down)]
            let tier = try ShardedTier(shards, clock: clock)
            let keys = (0..<20).map { "\($0)" }
            let healthy = keys.filter { tier.shard(of: $0, in: "test") == "a" }
            try await withCacheService(try CacheService(tier: tier, clock: clock)) { service in
                let cache = try service.sharedCache("test", of: String.self, keyedBy: String.self) {
                    $0.writing = .behind(Source(), journal: PaperJournal())
                }
                down.fault = .fail
                if writesBehind {
                    for key in keys { try await cache.writeToSource("value", for: key) }
                } else {
                    try? await cache.remove(keys)
                }
                try await clock.sleep(for: .seconds(3))
                let before = try await up.read(healthy, in: "test").entries.map(\.version)
                try await clock.sleep(for: .seconds(3))
                #expect(try await up.read(healthy, in: "test").entries.map(\.version) == before && !healthy.isEmpty)
                down.fault = .none
            }
        }
    }

    @Test("removals and messages that are lost at the end are reported")
    func lostAtTheEnd() throws {
        try simulate { clock in
            let (shared, observer) = (Shared(clock: clock), Observer())
            shared.bus.fault = .fail
            try await Self.job(shared, observer: observer) { _, cache in
                try await cache.remove("unheard")
                shared.tier.fault = .fail
                try? await cache.remove("failed")
            }
            #expect(observer.lost.value == 1)
            #expect(observer.changes.all.count { $0 == "bus down" } == 2)
        }
    }
}
