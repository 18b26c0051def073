// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastCore

/// The entries of a ``HoldfastPersistDriver``, kept as durably as the server of their tier can.
///
/// A tier that evicts entries or loses them in a crash has a `DurableTable`. A change goes to the tier, where Holdfast 0.3
/// sees it and competes for it, and then with its version to the table. A read takes the table first. If the tier then
/// has another version, that is a later change, which the read completes.
struct ValueStorage: Sendable {
    /// What is stored under a name.
    struct Slot: Sendable {
        let name: String
        var entry: TierEntry
        /// Whether the entry is from before all values were removed.
        var isInvalidated: Bool
        /// The invalidation generation of the tier.
        let generation: UInt64
        fileprivate let versionInTier: UInt64
        fileprivate var versionInTable: UInt64 = 0
    }

    /// The minimum time for which a removal is remembered.
    static let tombstoneTTL: Duration = .seconds(10 * 60)

    let tier: any CacheTier
    let namespace: String
    /// The service that reports the outcomes of calls.
    var service: CacheService?

    /// Makes a call that counts for the verdict on health.
    func counting<Result>(_ call: (ValueStorage) async throws -> Result) async rethrows -> Result {
        guard let service = self.service else { return try await call(self) }
        return try await service.countingStorage { try await call(self) }
    }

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
            if slot.entry.version == 0 || slot.entry.version == row.version || slot.isInvalidated {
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
            replacing: slot.versionInTable
        )
        if let table = try await self.table(), try await !table.write(row, in: self.namespace) {
            try await self.settle(row, over: slot, in: table)
        }
        return true
    }

    /// Ends a write that has taken effect in the tier, although the row has changed; it must not be made again.
    private func settle(_ row: DurableRow, over slot: Slot, in table: any DurableTable) async throws {
        let found = try await table.read([slot.name], in: self.namespace)[0].version
        // A later change has followed it.
        if found >= row.entry.version { return }
        guard found <= 1 || found == slot.versionInTier else {
            throw CacheError(.tierUnavailable, "the tier has lost another change of the key during this one")
        }
        // A removal has reached the table late, and the tier knows which of the two came last.
        _ = try await self.read([slot.name])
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

    func removeAll() async throws {
        _ = try await self.tier.invalidate(.all, in: self.namespace, keepFor: TierReadPurpose.longestStorage)
        guard let table = try await self.table(insisting: true) else { return }
        var start = ""
        while case let names = try await table.keys(in: self.namespace, from: start), let last = names.last {
            // The tombstones refuse the writes of those who have just read these rows.
            _ = try await self.tier.remove(names, in: self.namespace, keepFor: Self.tombstoneTTL)
            try await table.clear(names, in: self.namespace)
            start = last + "\0"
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
