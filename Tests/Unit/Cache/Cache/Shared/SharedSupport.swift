// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// The services that several processes share, with a clock that the test advances.
final class Shared: Sendable {
    let clock: ManualClock
    let tier: MemoryCacheTier
    let bus: MemoryCacheBus
    let server: SimulatedServer

    init(clock: ManualClock = ManualClock()) {
        self.clock = clock
        self.tier = MemoryCacheTier(clock: self.clock)
        self.bus = MemoryCacheBus(clock: self.clock)
        self.server = SimulatedServer(clock: self.clock)
    }
}

/// One of the processes.
final class Node: Sendable {
    /// An observer that stores all events.
    final class Log: CacheObserver {
        private let events = Mutex<[CacheEvent]>([])

        var all: [CacheEvent] { self.events.withLock { $0 } }

        func observe(_ event: CacheEvent) { self.events.withLock { $0.append(event) } }
    }

    let caches: CacheService
    let cache: SharedCache<String, String>
    let locks: LockService
    let store: SimulatedStore
    let log = Log()

    init(
        _ shared: Shared,
        tier: (any CacheTier)? = nil,
        hasBus: Bool,
        hasLocks: Bool,
        _ configure: (inout CacheConfiguration<String, String>) -> Void
    ) throws {
        self.store = shared.server.connect()
        self.locks = try LockService(store: self.store, clock: shared.clock)
        self.caches = try CacheService(
            tier: tier ?? shared.tier,
            bus: hasBus ? shared.bus : nil,
            locks: hasLocks ? self.locks : nil,
            observer: self.log,
            clock: shared.clock
        )
        self.cache = try self.caches.sharedCache("test", of: String.self, keyedBy: String.self, configure: configure)
    }

    var statistics: CacheStatistics { self.cache.statistics() }

    /// Reads a key with a loader that returns at once.
    func value(_ key: String, _ value: String, runs: Counter? = nil) async throws -> String {
        try await self.cache.value(for: key) {
            runs?.next()
            return value
        }
    }
}

/// The values that tasks of a test have recorded, in order.
final class Kept<Element: Sendable>: Sendable {
    private let elements = Mutex<[Element]>([])

    var all: [Element] { self.elements.withLock { $0 } }

    func add(_ element: Element) { self.elements.withLock { $0.append(element) } }
}

/// Options with a time to live of exactly 10 s.
var tenSeconds: CacheOptions {
    CacheOptions().with {
        $0.timeToLive = .seconds(10)
        $0.jitter = 0
    }
}

/// Runs processes that share a tier, a bus and locks, on a clock that stands still until the test advances it.
func withNodes(
    _ count: Int,
    options: CacheOptions = tenSeconds,
    hasBus: Bool = true,
    hasLocks: Bool = true,
    loadLease: Duration = .seconds(5),
    maximumSharedValue: Int = 1 << 20,
    configure: (inout CacheConfiguration<String, String>) -> Void = { _ in },
    _ body: (Shared, [Node]) async throws -> Void
) async throws {
    let shared = Shared()
    let nodes = try (0..<count).map { _ in
        try Node(shared, hasBus: hasBus, hasLocks: hasLocks) {
            $0.options = options
            $0.loadLease = loadLease
            $0.maximumSharedValue = maximumSharedValue
            configure(&$0)
        }
    }
    try await withThrowingTaskGroup(of: Void.self) { group in
        for node in nodes {
            group.addTask { try await node.locks.run() }
            group.addTask { try await node.caches.run() }
        }
        defer { group.cancelAll() }
        if hasBus { #expect(await eventually { nodes.allSatisfy(\.caches.isListening) }) }
        try await body(shared, nodes)
        group.cancelAll()
        // Calls without a response end when the clock advances.
        let ticks = Task {
            while true {
                shared.clock.advance(by: .milliseconds(20))
                try await Task.sleep(for: .milliseconds(1))
            }
        }
        defer { ticks.cancel() }
        try await group.waitForAll()
    }
}

/// Runs processes that share a tier, a bus and locks, on a clock that advances whenever all tasks wait.
///
/// The rules of `simulate(seed:_:)` apply to the body.
func simulateNodes(
    _ count: Int,
    seed: UInt64 = 0,
    options: CacheOptions = tenSeconds,
    loadLease: Duration = .seconds(5),
    configure: @escaping @Sendable (inout CacheConfiguration<String, String>) -> Void = { _ in },
    _ body: @escaping @Sendable (Shared, [Node]) async throws -> Void
) throws {
    try simulate(seed: seed) { clock in
        let shared = Shared(clock: clock)
        let nodes = try (0..<count).map { _ in
            try Node(shared, hasBus: true, hasLocks: true) {
                $0.options = options
                $0.loadLease = loadLease
                configure(&$0)
            }
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for node in nodes {
                group.addTask { try await node.locks.run() }
                group.addTask { try await node.caches.run() }
            }
            try await clock.settle()
            try await body(shared, nodes)
            group.cancelAll()
            try await group.waitForAll()
        }
    }
}
