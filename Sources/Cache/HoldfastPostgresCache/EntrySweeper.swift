// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastKeyValue
import HoldfastPostgresClient
import Synchronization

/// Deletes entries that are expired, invalidated or over the limit of size, in small steps; see `upkeep.sql`.
final class EntrySweeper: Sendable {
    /// The pauses while there is nothing to do, while a search finds little, and while there is much to delete.
    private static let idlePause: Duration = .seconds(5)
    private static let searchPause: Duration = .milliseconds(250)
    private static let busyPause: Duration = .milliseconds(10)
    /// The first bytes of an item, among which its tags usually end.
    private static let usualHead = 512

    private let pool: PostgresPool
    private let table: EntryTable
    private let tier: KeyValueTier
    /// The bytes that this process has written and not reported.
    private let written = Atomic(0)
    private let wakeup = Wakeup()

    init(of tier: KeyValueTier, table: EntryTable, in pool: PostgresPool) {
        (self.tier, self.table, self.pool) = (tier, table, pool)
    }

    /// Counts writes as `cache_weight_v2` does, and ends the pause after many.
    func count(_ writes: [TierWrite], in namespace: String) {
        guard namespace != ClaimRecords.namespace else { return }
        let bytes = writes.reduce(0) { $0 + $1.payload.count + 3 * (namespace.utf8.count + $1.key.utf8.count) + 180 }
        let many = min((self.pool.settings.cacheSize ?? .max) / 32, 1 << 20)
        if self.written.add(bytes, ordering: .relaxed).newValue >= many { self.wakeup.wake(.signal) }
    }

    /// Sweeps until the task is cancelled.
    ///
    /// - Throws: `CacheError` if the server accepts swaps and refuses a step, as for a missing right.
    func run() async throws {
        // A short program only evicts, at its end.
        var (pause, nextPlan) = (Duration.seconds(1), ContinuousClock.now)
        while await !self.wakeup.wait(until: .now + pause, on: ContinuousClock()).contains(.cancelled) {
            pause = Self.idlePause
            // What fails this step, and an outage in the next ones, also fails the calls of caches, which report it.
            guard let hasExpired = try? await self.table.sweep() else { continue }
            do {
                let plans = nextPlan <= .now
                if plans { nextPlan = .now + Self.idlePause }
                pause = min(try await self.step(planning: plans), hasExpired ? Self.busyPause : pause)
            } catch {
                if (error as? CacheError)?.code == .tierRefused { throw error }
            }
        }
    }

    /// Evicts some entries and searches one page, and returns the pause before the next step.
    func step(planning: Bool) async throws -> Duration {
        let isEvicting = try await self.evict()
        if planning { _ = try await self.call("cache_plan_sweeps_v2()") }
        let pause = try await self.search()
        return isEvicting ? Self.busyPause : pause
    }

    /// Reports what this process has written, and evicts until the entries are within the limit.
    func enforceLimit() async throws {
        guard self.written.load(ordering: .relaxed) > 0 else { return }
        // Other programs may go on writing.
        let end = ContinuousClock.now + self.pool.settings.timeout
        while try await self.evict(), .now < end { try await Task.sleep(for: Self.busyPause) }
    }

    /// Returns whether there is more to do.
    private func evict() async throws -> Bool {
        let limit = self.pool.settings.cacheSize
        var written = self.written.exchange(0, ordering: .relaxed)
        defer { self.written.add(written, ordering: .relaxed) }
        let rows = try await self.call(
            "cache_evict_v2(\(written)::bigint, \(limit.map(String.init) ?? "NULL")::bigint)"
        )
        guard let hasMore = rows.first else { return written > 0 }
        written = 0
        try await self.tier.discard(rows.dropFirst().map(EntryTable.item))
        return hasMore == "true"
    }

    private func search() async throws -> Duration {
        guard let claim = try await self.call("cache_claim_sweep_v2()").first else { return Self.idlePause }
        let place = claim.parts(between: "\t")
        guard place.count == 2 else { throw CacheSchema.unreadable }
        var page = try await self.heads(at: place, bytes: Self.usualHead)
        if page.items.contains(where: KeyValueTier.endsWithinHead) {
            page = try await self.heads(at: place, bytes: EntryHead.longest)
        }
        let invalid = try await self.tier.invalid(among: page.items)
        try await self.tier.discard(invalid)
        let pause = 10 * invalid.count >= page.items.count ? Self.busyPause : Self.searchPause
        _ = try await self.call(
            "cache_advance_sweep_v2($1, $2, $3, interval '\(pause.millisecondsRoundedUp) ms')",
            binding: place + [page.lastKey]
        )
        return pause
    }

    private func heads(at place: [String], bytes: Int) async throws -> (lastKey: String, items: [KeyValueItem]) {
        let rows = try await self.call("cache_heads_v2($1, $2, \(bytes))", binding: place)
        guard let lastKey = rows.first else { throw CacheSchema.unreadable }
        return (lastKey, try rows.dropFirst().map(EntryTable.item))
    }

    private func call(_ function: String, binding parameters: [String] = []) async throws -> [String] {
        try await self.pool.reporting { try await self.pool.call(function, binding: parameters) }
    }
}
