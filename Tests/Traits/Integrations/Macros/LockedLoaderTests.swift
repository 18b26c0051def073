// SPDX-License-Identifier: Apache-2.0

#if Macros
import CacheTestSupport
import HoldfastMacros
import HoldfastTestSupport
import HoldfastTesting
import Testing

private actor Stock {
    let locks: LockService
    let counts: SharedCache<String, Int>
    let clock: ManualClock
    /// The beginnings and ends of the bodies that hold the lock.
    private(set) var events: [String] = []

    init(locks: LockService, caches: CacheService, clock: ManualClock) throws {
        (self.locks, self.clock) = (locks, clock)
        self.counts = try caches.sharedCache("counts") {
            ($0.options.timeToLive, $0.options.staleWhileRevalidate) = (.seconds(60), .seconds(60))
        }
    }

    @Locked("stock")
    func order(after pause: Duration = .zero, _ read: @escaping @Sendable () async throws -> Int) async throws -> Int {
        self.events.append("order(")
        defer { self.events.append(")") }
        try await self.clock.sleep(for: pause)
        let count = try await read()
        try await self.clock.sleep(for: .seconds(1))
        return count
    }

    @Cached("report", in: \Stock.counts)
    func report() async throws -> Int { try await self.count() }

    @Cached("count", in: \Stock.counts, timeToLive: .seconds(20))
    func count() async throws -> Int { try await self.recount() }

    @Locked("stock")
    func recount() async throws -> Int {
        self.events.append("recount(")
        defer { self.events.append(")") }
        try await self.clock.sleep(for: .seconds(1))
        return 7
    }

    var story: String { self.events.joined() }
}

@Suite("A loader that needs a lock which its caller holds")
struct LockedLoaderTests {
    /// Runs a test with two processes that share a lock store and a tier.
    private func withStocks(_ body: @escaping @Sendable (Stock, Stock) async throws -> Void) throws {
        for seed in UInt64(0)..<5 {
            try simulate(seed: seed) { clock in
                let (store, tier) = (MemoryStore(clock: clock), MemoryCacheTier(clock: clock))
                try await withThrowingTaskGroup(of: Void.self) { group in
                    var stocks: [Stock] = []
                    for _ in 0..<2 {
                        let locks = try LockService(store: store, clock: clock)
                        let caches = try CacheService(tier: tier, locks: locks, clock: clock)
                        group.addTask { try await locks.run() }
                        group.addTask { try await caches.run() }
                        stocks.append(try Stock(locks: locks, caches: caches, clock: clock))
                    }
                    defer { group.cancelAll() }
                    let start = clock.now
                    try await body(stocks[0], stocks[1])
                    #expect(start.duration(to: clock.now) < .seconds(29), "no load has timed out")
                }
            }
        }
    }

    @Test("The loader re-enters the lock, and its value is cached", arguments: [false, true])
    func ownLoad(isNested: Bool) throws {
        try self.withStocks { stock, other async throws in
            for _ in 0..<2 {
                #expect(try await stock.order { try await isNested ? stock.report() : stock.count() } == 7)
            }
            #expect(try await other.count() == 7)
            #expect(await stock.story + other.story == "order(recount())order()")
        }
    }

    @Test("The same holds without macros, and for several keys")
    func withoutMacros() throws {
        try self.withStocks { stock, _ async throws in
            let values = try await stock.locks.withLock("stock") { outer in
                try await stock.counts.values(for: ["a", "b"]) { keys in
                    try await stock.locks.withLock("stock") { inner in
                        #expect(inner.fencingToken == outer.fencingToken)
                        return Dictionary(uniqueKeysWithValues: keys.map { ($0, 1) })
                    }
                }
            }
            #expect(values == ["a": 1, "b": 1])
        }
    }

    @Test("The load of another caller stays outside of the lock", arguments: [false, true])
    func loadOfAnother(isNested: Bool) throws {
        try self.withStocks { stock, _ async throws in
            let order = Task.simulated {
                try await stock.order(after: .seconds(2)) { try await isNested ? stock.report() : stock.count() }
            }
            try await stock.clock.sleep(for: .seconds(1))
            #expect(try await stock.count() == 7)
            #expect(try await order.value == 7)
            #expect(await stock.story.hasPrefix("order(recount())"))
        }
    }

    @Test("A refresh in the background waits for the lock")
    func refresh() throws {
        try self.withStocks { stock, _ async throws in
            _ = try await stock.count()
            try await stock.clock.sleep(for: .seconds(21))
            // A read under the lock would take no stale value.
            let order = Task.simulated { try await stock.order { 0 } }
            try await stock.clock.settle()
            #expect(try await stock.count() == 7)
            #expect(await stock.story == "recount()order(")
            _ = try await order.value
            try await stock.clock.sleep(for: .seconds(2))
            #expect(await stock.story == "recount()order()recount()")
        }
    }

    @Test("A holder that is cancelled ends its loader first, and other callers load again")
    func cancelled() throws {
        try self.withStocks { stock, _ async throws in
            let order = Task.simulated { try await stock.order { try await stock.count() } }
            try await stock.clock.sleep(for: .milliseconds(300))
            let reader = Task.simulated { try await stock.count() }
            try await stock.clock.sleep(for: .milliseconds(300))
            order.cancel()
            await #expect(throws: CancellationError.self) { try await order.value }
            #expect(try await reader.value == 7)
            #expect(await stock.story == "order(recount())recount()")
        }
    }

    @Test("Callers that hold other locks share one load")
    func otherLocks() throws {
        try self.withStocks { stock, _ async throws in
            let order = Task.simulated { try await stock.order(after: .seconds(3)) { 0 } }
            try await stock.clock.sleep(for: .seconds(1))
            let readers = (0..<3).map { number in
                Task.simulated { try await stock.locks.withLock("other/\(number)") { _ in try await stock.count() } }
            }
            for task in readers + [order] { _ = try await task.value }
            #expect(await stock.story == "order()recount()")
        }
    }
}
#endif
