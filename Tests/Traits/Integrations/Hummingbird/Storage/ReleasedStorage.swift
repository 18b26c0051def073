// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastCore

@testable import HoldfastWeb

/// How Holdfast 0.4.0 reads and writes a tier and its table; do not correct it.
struct ReleasedStorage: Sendable {
    /// What is stored under a name.
    struct Slot: Sendable {
        let name: String
        var entry: TierEntry
        /// Whether the entry is from before all values were removed.
        var isInvalidated: Bool
        /// The invalidation generation of the tier.
        let generation: UInt64
        fileprivate let versionInTier: UInt64
        /// The version of the row, which is 0 if there is none; `nil` if there is no table.
        fileprivate var versionInTable: UInt64?

        /// The version that a write replaces, if there is a table.
        var baseVersion: UInt64? { self.versionInTable.map { _ in self.isInvalidated ? 0 : self.entry.version } }
    }

    /// The minimum time for which a removal is remembered.
    static let tombstoneTTL: Duration = .seconds(10 * 60)
    /// The version of the rows that `removeAll` has cleared, which says nothing about their order.
    private static let clearedVersion: UInt64 = 1

    let tier: any CacheTier
    let namespace: String

    /// Reads the names of one key.
    ///
    /// - Returns: A slot for each name, or `nil` if another call has changed one meanwhile.
    func read(_ names: [String]) async throws -> [Slot]? {
        guard let table = try await self.table() else { return try await self.readTier(names) }
        let rows = try await table.read(names, in: self.namespace)
        var slots = try await self.readTier(names)
        for (index, row) in rows.enumerated() {
            let slot = slots[index]
            slots[index].versionInTable = row.version
            let isVoid = self.entry(slot.entry, named: slot.name, misses: row.version)
            if isVoid, try await self.withdraw(slot, for: row, in: table) { return nil }
            if slot.entry.version == 0 || slot.entry.version == row.version || slot.isInvalidated || isVoid {
                guard row.version > 0 else { continue }
                slots[index].entry = row
                slots[index].isInvalidated = false
            } else if slot.entry.payload != nil || row.payload != nil {
                guard try await self.copy(slot, to: table, replacing: row) else { return nil }
                slots[index].versionInTable = slot.entry.version
            }
        }
        return slots
    }

    /// Replaces what was read, and returns whether that was still there.
    func write(_ payload: [UInt8], over slot: Slot, keptFor: Duration) async throws -> Bool {
        let write = TierWrite(
            key: slot.name,
            payload: payload,
            timeToLive: keptFor,
            condition: .version(slot.versionInTier)
        )
        guard case .written(let version)? = try await self.tier.write([write], in: self.namespace).first else {
            return false
        }
        let row = DurableRow(
            TierEntry(payload: payload, version: version),
            for: slot.name,
            timeToLive: keptFor,
            replacing: slot.versionInTable ?? 0
        )
        guard let table = try await self.table(), try await !table.write(row, in: self.namespace) else { return true }
        return try await self.settle(row.entry, over: slot, in: table)
    }

    /// Returns whether a write counts that the tier has accepted, although the row has changed.
    private func settle(_ written: TierEntry, over slot: Slot, in table: any DurableTable) async throws -> Bool {
        let found = try await table.read([slot.name], in: self.namespace)[0]
        let hadValue = !slot.isInvalidated && self.remainingTime(of: slot.entry, named: slot.name) ?? .zero > .zero
        if found.version >= written.version {
            // A writer that found nothing came after the value had ended, and did not compete for it.
            if hadValue, self.baseVersion(of: found, named: slot.name) == 0 { return true }
            return !self.entry(found, named: slot.name, misses: written.version)
        }
        if self.entry(written, named: slot.name, misses: found.version) { return false }
        // Several writers can have replaced the value in the tier while all values were removed.
        if hadValue, found.version == Self.clearedVersion { return false }
        // A removal has reached the table late, and the tier knows which of the two came last.
        _ = try await self.read([slot.name])
        return true
    }

    /// Takes the value out of an entry that has lost to a row, so that it does not appear when the row ends.
    ///
    /// - Returns: Whether the entry had a value, so that the slot is no longer current.
    private func withdraw(_ slot: Slot, for row: TierEntry, in table: any DurableTable) async throws -> Bool {
        guard var envelope = self.envelope(of: slot.entry, named: slot.name), !envelope.isNotFound else { return false }
        // The row may have ended between the two reads, and the entry be its successor.
        guard try await table.read([slot.name], in: self.namespace)[0].version == row.version else { return true }
        envelope.isNotFound = true
        envelope.payload = []
        envelope.form?.decodedSize = 0
        let write = TierWrite(
            key: slot.name,
            payload: envelope.encoded(for: slot.name, in: self.namespace),
            timeToLive: max(self.remainingTime(of: row, named: slot.name) ?? .zero, .milliseconds(1)),
            condition: .version(slot.entry.version)
        )
        _ = try await self.tier.write([write], in: self.namespace)
        return true
    }

    /// Returns whether an entry was written after a change of its name that its writer had not seen.
    private func entry(_ entry: TierEntry, named name: String, misses version: UInt64) -> Bool {
        guard version != Self.clearedVersion, version < entry.version else { return false }
        return self.baseVersion(of: entry, named: name).map { $0 < version } ?? false
    }

    private func baseVersion(of entry: TierEntry, named name: String) -> UInt64? {
        SeenVersions(entityTag: self.envelope(of: entry, named: name)?.entityTag).base
    }

    /// Replaces whatever some names have by tombstones.
    func remove(_ names: [String], keptFor: Duration) async throws {
        let versions = try await self.tier.remove(names, in: self.namespace, keepFor: keptFor)
        guard let table = try await self.table() else { return }
        for (name, version) in zip(names, versions) {
            let row = DurableRow(
                TierEntry(payload: nil, version: version),
                for: name,
                timeToLive: keptFor,
                replacing: nil
            )
            _ = try await table.write(row, in: self.namespace)
        }
    }

    private func table(insisting: Bool = false) async throws -> (any DurableTable)? {
        try await (self.tier as? any VolatileTier)?.durableTable(insisting: insisting)
    }

    private func readTier(_ names: [String]) async throws -> [Slot] {
        let reading = try await self.tier.read(names, in: self.namespace, for: .lastingStorage)
        return names.enumerated().map { index, name in
            let entry = reading.entries.dropFirst(index).first ?? .absent
            let generation = self.envelope(of: entry, named: name)?.generation ?? .max
            return Slot(
                name: name,
                entry: entry,
                isInvalidated: !names.allSatisfy { reading.marks.admits($0, since: generation) },
                generation: reading.marks.current,
                versionInTier: entry.version
            )
        }
    }

    /// Completes a change that only the tier has, and returns whether the slot is still current.
    private func copy(_ slot: Slot, to table: any DurableTable, replacing old: TierEntry) async throws -> Bool {
        let removalTTL = min(
            max(self.remainingTime(of: old, named: slot.name) ?? .zero, Self.tombstoneTTL),
            CacheLimits.longestLife
        )
        let ttl = self.remainingTime(of: slot.entry, named: slot.name) ?? removalTTL
        let row = DurableRow(slot.entry, for: slot.name, timeToLive: ttl, replacing: old.version)
        guard try await table.write(row, in: self.namespace) else { return false }
        // Its writer was going to write the same row, and may have told its caller so.
        if self.baseVersion(of: slot.entry, named: slot.name) != nil { return true }
        // `removeAll` may have passed the table just before this row arrived.
        guard try await self.readTier([slot.name])[0].isInvalidated else { return true }
        try await self.remove([slot.name], keptFor: Self.tombstoneTTL)
        return false
    }

    /// Returns the remaining TTL of an entry's value; `nil` if it has none.
    private func remainingTime(of entry: TierEntry, named name: String) -> Duration? {
        guard let envelope = self.envelope(of: entry, named: name), !envelope.isNotFound else { return nil }
        return max(.zero, min(.nanoseconds(envelope.freshFor), TierReadPurpose.longestStorage) - entry.age)
    }

    /// Decodes an entry; bytes in another format count as no value.
    func envelope(of entry: TierEntry, named name: String) -> Envelope? {
        entry.payload.flatMap { try? Envelope($0, for: name, in: self.namespace, limit: CacheLimits.largestValue) }
    }
}
#endif
