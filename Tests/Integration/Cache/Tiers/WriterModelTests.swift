// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastTestSupport
import Synchronization
import Testing

/// Two processes without a bus take random steps under a lock, and each read is compared with a model.
@Suite("Locks, a loader and each kind of writer on each tier", .timeLimit(.minutes(15)))
struct WriterModelTests {
    enum Mode: CaseIterable { case through, batched, journalled }

    /// A table that ignores changes which are not newer.
    private final class Table: CacheWriter {
        private let rows = Mutex<[Int: (value: Int?, version: UInt64)]>([:])

        var values: [Int: Int] { self.rows.withLock { $0.compactMapValues(\.value) } }

        func write(_ changes: [CacheChange<Int, Int>]) async throws {
            self.rows.withLock { rows in
                for change in changes where rows[change.key]?.version ?? 0 < change.version {
                    rows[change.key] = (change.value, change.version)
                }
            }
        }
    }

    private struct Process: Sendable {
        let locks: LockService
        let service: CacheService
        let cache: LoadingCache<Int, Int>
    }

    /// The value of each key after the calls that have returned.
    private final class Model: Sendable {
        let values = Mutex<[Int: Int]>([:])
    }

    private static let keys = 0..<3
    /// The key that both processes raise without a lock of their own.
    private static let counter = 100
    private static let steps = 20

    private let name = SharedServers.uniqueName()
    private let table = Table()
    private let model = Model()

    private func process(on tier: any CacheTier, store: any LockStore, mode: Mode) throws -> Process {
        let locks = try LockService(store: store)
        let service = try CacheService(tier: tier, locks: locks)
        let cache = try service.sharedCache(self.name, of: Int.self, keyedBy: Int.self) {
            $0.loadLease = .seconds(120)
            $0.options.hardTimeout = .seconds(120)
            switch mode {
            case .through: $0.writing = .through(self.table)
            case .batched: $0.writing = .behind(self.table)
            case .journalled: $0.writing = .behind(self.table, journal: SimulatedJournal())
            }
        }
        .withBatchLoader { [table] keys in table.values.filter { keys.contains($0.key) } }
        return Process(locks: locks, service: service, cache: cache)
    }

    private func work(in process: Process, seed: UInt64) async throws {
        var generator = SplitMix64(seed: seed)
        for _ in 0..<Self.steps {
            let key = Int.random(in: Self.keys, using: &generator)
            let step = Int.random(in: 0..<5, using: &generator)
            try await process.locks.withLock("\(self.name)/\(key)", lease: .seconds(120)) { _ in
                let old = try await process.cache.values(for: [key])[key]
                #expect(old == self.model.values.withLock { $0[key] }, "seed \(seed)")
                var new: Int? = (old ?? 0) + 1
                switch step {
                case 0:
                    try await process.cache.removeFromSource(key)
                    new = nil
                case 1:
                    try await process.cache.remove(key)
                    new = old
                case 2: try await process.cache.update(key) { ($0 ?? 0) + 1 }
                default: try await process.cache.writeToSource((old ?? 0) + 1, for: key)
                }
                self.model.values.withLock { [new] in $0[key] = new }
            }
            _ = try await process.cache.values(for: Self.keys)
            try await process.cache.update(Self.counter) { ($0 ?? 0) + 1 }
        }
    }

    @Test(arguments: ClaimTests.Server.allCases, Mode.allCases)
    func `the table and all caches end equal, and no accepted write is lost`(server: ClaimTests.Server, mode: Mode)
        async throws
    {
        try await ClaimTests().with(server) { tier, ownStore in
            let store = (server == .evictingRedis ? nil : ownStore) ?? MemoryStore()
            let processes = try (0..<2).map { _ in try self.process(on: tier, store: store, mode: mode) }
            try await withThrowingDiscardingTaskGroup { services in
                for process in processes {
                    services.addTask { try await process.locks.run() }
                    services.addTask { try await process.service.run() }
                }
                defer { services.cancelAll() }
                try await withThrowingDiscardingTaskGroup { group in
                    for (seed, process) in processes.enumerated() {
                        group.addTask { try await self.work(in: process, seed: UInt64(seed)) }
                    }
                }
                let expected = self.model.values.withLock { $0 }.merging([Self.counter: 2 * Self.steps]) { $1 }
                try await eventually { processes.allSatisfy { $0.cache.statistics().pendingWrites == 0 } }
                #expect(self.table.values == expected)
                for process in processes {
                    let found = try await process.locks.withLock("\(self.name)/end") { _ in
                        try await process.cache.values(for: Array(Self.keys) + [Self.counter])
                    }
                    #expect(found == expected)
                }
            }
        }
    }
}
