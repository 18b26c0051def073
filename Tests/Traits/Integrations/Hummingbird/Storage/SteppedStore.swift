// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Synchronization

/// A tier and a table in memory, whose processes make one call at a time in an order that a test chooses.
final class SteppedStore: Sendable {
    /// One process's view of the store.
    struct Tier: VolatileTier {
        fileprivate let store: SteppedStore
        /// `nil` if its calls do not wait for their turn.
        fileprivate let process: Int?

        var name: String { "stepped" }
        var traits: TierTraits {
            var traits = TierTraits(server: self)
            traits.durability = self
            return traits
        }

        func run() {}
        func existingDurableTable() -> (any DurableTable)? { Table(tier: self) }
        func durableTable(insisting: Bool) -> (any DurableTable)? { Table(tier: self) }
        func marks(of tags: [String], in namespace: String) -> [UInt64] { tags.map { _ in 0 } }

        func read(_ keys: [String], in namespace: String) async throws -> TierReading {
            try await self.turn().entries.read(keys, in: namespace)
        }

        func write(_ writes: [TierWrite], in namespace: String) async throws -> [TierWriteReply] {
            try await self.turn().entries.write(writes, in: namespace)
        }

        func remove(_ keys: [String], in namespace: String, keepFor: Duration) async throws -> [UInt64] {
            try await self.turn().entries.remove(keys, in: namespace, keepFor: keepFor)
        }

        func invalidate(_ scope: InvalidationScope, in namespace: String, keepFor: Duration) async throws -> UInt64 {
            try await self.turn().entries.invalidate(scope, in: namespace, keepFor: keepFor)
        }

        func keys(in namespace: String, prefix: String, after cursor: String?) async throws -> TierKeyPage {
            try await self.turn().entries.keys(in: namespace, prefix: prefix, after: cursor)
        }

        func forget() async { await self.turn().entries.forget() }

        fileprivate func turn() async -> SteppedStore {
            if let process = self.process {
                await withCheckedContinuation { self.store.stops.continuation.yield(Stop(process: process, turn: $0)) }
            }
            return self.store
        }
    }

    private struct Table: DurableTable {
        let tier: Tier

        func read(_ keys: [String], in namespace: String) async -> [TierEntry] {
            await self.tier.turn().rows.withLock { rows in keys.map { rows[$0] ?? .absent } }
        }

        func write(_ row: DurableRow, in namespace: String) async -> Bool {
            await self.tier.turn().rows.withLock { rows in
                if let version = rows[row.key]?.version,
                    ![row.expected ?? version, row.entry.version].contains(version)
                {
                    return false
                }
                rows[row.key] = row.entry
                return true
            }
        }

        func keys(in namespace: String, from start: String) async -> [String] {
            await self.tier.turn().rows.withLock { $0.keys.filter { $0 >= start }.sorted() }
        }

        func clear(_ keys: [String], in namespace: String) async {
            await self.tier.turn().rows.withLock { for key in keys { $0[key] = TierEntry(payload: nil, version: 1) } }
        }
    }

    /// A process waits for its turn, or has ended.
    private struct Stop {
        let process: Int
        let turn: CheckedContinuation<Void, Never>?
    }

    private let entries = MemoryTier(clock: ManualClock())
    private let rows = Mutex<[String: TierEntry]>([:])
    private let stops = AsyncStream.makeStream(of: Stop.self)

    /// Uses up the lowest versions, which no real tier has.
    init() throws { _ = try self.entries.remove(["1", "2", "3"], in: "other", keepFor: .zero) }

    var direct: Tier { Tier(store: self, process: nil) }

    /// Lets all rows end.
    func expireRows() { self.rows.withLock { $0 = [:] } }

    /// Runs processes; `choose` gets the numbers of those that wait, and returns the next one.
    func run(_ processes: [@Sendable (Tier) async throws -> Void], choose: ([Int]) -> Int) async throws {
        try await withThrowingDiscardingTaskGroup { group in
            var stops = self.stops.stream.makeAsyncIterator()
            var waiting: [Int: CheckedContinuation<Void, Never>] = [:]
            for (process, work) in processes.enumerated() {
                group.addTask {
                    defer { self.stops.continuation.yield(Stop(process: process, turn: nil)) }
                    try await work(Tier(store: self, process: process))
                }
                waiting[process] = await stops.next()?.turn
            }
            while !waiting.isEmpty {
                let process = choose(waiting.keys.sorted())
                waiting[process]?.resume()
                waiting[process] = await stops.next()?.turn
            }
        }
    }
}
#endif
