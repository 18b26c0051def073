// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

@Suite("What a write-through costs, and that its work ends", .timeLimit(.minutes(15)))
struct WriteBudgetTests {
    @Test(arguments: 0..<24 as Range<UInt64>)
    func `three processes stay within the budget under random faults`(seed: UInt64) throws {
        let counts = try Simulation(seed: seed).run(for: .seconds(600)) { try await BudgetRun($0).run() }
        #expect(counts.loads.values.reduce(0, +) > 0)
        for (key, loads) in counts.loads { #expect(loads <= counts.budget[key] ?? 0, "\(key) is loaded too often") }
        #expect(counts.lateWork == 0, "loads, changes of the tier or messages go on after the last write")
        #expect(counts.failedReads == 0, "reads fail although their key had a value")
        #expect(counts.oldReads == 0, "an old value is served while the source answers")
    }
}

/// Three processes that read four keys all the time, and write them now and then.
private final class BudgetRun: CacheWriter {
    enum Fault: CaseIterable { case none, failingWriter, failingSource, fullTier }

    struct Counts: Sendable {
        /// The loads that have returned a value, and how many the writes allow.
        var loads: [String: Int] = [:]
        var budget: [String: Int] = [:]
        var lateWork = 0
        var failedReads = 0
        var oldReads = 0
    }

    private struct Row {
        var value = 0
        var changedAt = Duration.zero
    }

    private struct State {
        var generator: SeededGenerator
        var counts = Counts()
        var rows: [String: Row] = [:]
        var fault = Fault.none
        var sourceFailedAt = Duration.seconds(-60)
    }

    private static let keys = ["a", "b", "c", "d"]
    private static let processes = 3
    /// The load that a write voids, and the next one.
    private static let loadsOfWrite = 2
    /// One load for each `loadLease` of a hold-off, and the one after it.
    private static let loadsOfFailedWrite = 6
    private static let lastWrite = Duration.seconds(40)
    /// A hold-off has ended by then.
    private static let quiet = Duration.seconds(70)

    private let clock: ManualClock
    /// The fault that comes and goes; a full tier stays.
    private let fault: Fault
    private let shared: Shared
    private let state: Mutex<State>

    init(_ simulation: Simulation) {
        self.clock = simulation.clock
        self.fault = Fault.allCases[Int(simulation.seed % 4)]
        self.shared = Shared(clock: simulation.clock)
        self.state = Mutex(State(generator: simulation.makeGenerator()))
    }

    private var presentFault: Fault { self.state.withLock { $0.fault } }

    func run() async throws -> Counts {
        for key in Self.keys { self.state.withLock { $0.counts.budget[key] = 1 } }
        return try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            var caches: [SharedCache<String, Int>] = []
            for _ in 0..<Self.processes {
                let locks = try LockService(store: self.shared.server.connect(), clock: self.clock)
                let service = try self.service(with: locks)
                let cache: SharedCache<String, Int> = try service.sharedCache("rows") {
                    $0.options.timeToLive = .seconds(3600)
                    $0.options.staleIfError = .seconds(3600)
                    $0.writing = .through(self)
                }
                caches.append(cache)
                group.addTask { try await locks.run() }
                group.addTask { try await service.run() }
                group.addTask { try await self.keepReading(cache) }
            }
            try await self.keepWriting(caches)
            try await self.clock.sleep(for: Self.quiet - self.clock.elapsed)
            let messages = self.shared.bus.published
            try await self.clock.sleep(for: .seconds(10))
            var counts = self.state.withLock { $0.counts }
            counts.lateWork += self.shared.bus.published - messages
            return counts
        }
    }

    private func service(with locks: LockService) throws -> CacheService {
        var tier = ForwardingTier(inner: self.shared.tier)
        tier.beforeWrite = { _ in
            self.noteWork()
            if self.presentFault == .fullTier { throw CacheError(.tierRefused, "the tier is full") }
        }
        var configuration = CacheServiceConfiguration.rarelySweeping
        configuration.revalidationInterval = nil
        return try CacheService(
            configuration: configuration,
            tier: tier,
            bus: self.shared.bus,
            locks: locks,
            clock: self.clock
        )
    }

    private func keepWriting(_ caches: [SharedCache<String, Int>]) async throws {
        var value = 0
        while self.clock.elapsed < Self.lastWrite {
            try await self.sleep(.seconds(2) ... .seconds(6))
            let fault = self.fault == .fullTier || self.random(2) == 0 ? self.fault : .none
            let key = Self.keys[self.random(Self.keys.count)]
            self.state.withLock { state in
                state.fault = fault
                let loads = fault == .none || fault == .fullTier ? Self.loadsOfWrite : Self.loadsOfFailedWrite
                // A full tier shares no value.
                state.counts.budget[key, default: 0] += fault == .fullTier ? 2 * loads * Self.processes : loads
            }
            value += 1
            // Without an entry, a reader loads the key while the writer runs.
            if self.fault == .none, self.random(2) == 0 { self.shared.tier.evict(key, in: "rows") }
            try? await caches[self.random(Self.processes)].writeToSource(value, for: key)
        }
        self.state.withLock { if $0.fault != .fullTier { $0.fault = .none } }
    }

    private func keepReading(_ cache: SharedCache<String, Int>) async throws {
        var loaded: Set<String> = []
        while true {
            try await self.sleep(.milliseconds(100) ... .milliseconds(300))
            for key in Self.keys {
                let start = self.clock.elapsed
                let value = try? await cache.value(for: key) { try await self.load(key) }
                try Task.checkCancellation()
                if value != nil { loaded.insert(key) }
                self.state.withLock { state in
                    let row = state.rows[key] ?? Row()
                    // Between the commit and the failure of a source, nobody may have loaded the value.
                    let hadValue = loaded.contains(key) && start > row.changedAt + .seconds(1)
                    if value == nil, hadValue { state.counts.failedReads += 1 }
                    let isDue = start > row.changedAt + .seconds(6) && start > state.sourceFailedAt + .seconds(1)
                    if let value, value != row.value, isDue { state.counts.oldReads += 1 }
                }
            }
        }
    }

    // MARK: - The source

    private func load(_ key: String) async throws -> Int {
        self.noteWork()
        let value = self.state.withLock { $0.rows[key]?.value ?? 0 }
        try await self.sleep(.milliseconds(1) ... .milliseconds(20))
        return try self.state.withLock { state in
            guard state.fault != .failingSource else {
                state.sourceFailedAt = self.clock.elapsed
                throw Failure()
            }
            state.counts.loads[key, default: 0] += 1
            return value
        }
    }

    /// A failing writer commits its change all the same.
    func write(_ changes: [CacheChange<String, Int>]) async throws {
        try await self.sleep(.milliseconds(1) ... .milliseconds(600))
        guard self.presentFault != .failingSource, case .set(let value) = changes[0].action else { throw Failure() }
        self.state.withLock { $0.rows[changes[0].key] = Row(value: value, changedAt: self.clock.elapsed) }
        if self.presentFault == .failingWriter { throw Failure() }
    }

    private func noteWork() {
        if self.clock.elapsed > Self.quiet { self.state.withLock { $0.counts.lateWork += 1 } }
    }

    private func random(_ count: Int) -> Int { self.state.withLock { Int.random(in: 0..<count, using: &$0.generator) } }

    private func sleep(_ range: ClosedRange<Duration>) async throws {
        try await self.clock.sleep(for: self.state.withLock { $0.generator.duration(in: range) })
    }
}
