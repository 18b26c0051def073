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
                guard try await self.copy(slot, to: table, replacing: row.version) else { return nil }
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
        return try await self.table()?.write(row, in: self.namespace) ?? true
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
        guard let table = try await self.table() else { return }
        var cursor: [UInt8]?
        repeat { cursor = try await table.removeValues(in: self.namespace, after: cursor) } while cursor != nil
    }

    private func table() async throws -> (any DurableTable)? {
        try await (self.tier as? any VolatileTier)?.durableTable()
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
    private func copy(_ slot: Slot, to table: any DurableTable, replacing version: UInt64) async throws -> Bool {
        var ttl = Self.tombstoneTTL
        if let envelope = self.envelope(of: slot.entry, named: slot.name), !envelope.isNotFound {
            ttl = max(.zero, min(.nanoseconds(envelope.freshFor), TierReadPurpose.longestStorage) - slot.entry.age)
        }
        let row = DurableRow(slot.entry, for: slot.name, timeToLive: ttl, replacing: version)
        guard try await table.write(row, in: self.namespace) else { return false }
        // `removeAll` may have passed the table just before this row arrived.
        guard try await self.readTier([slot.name])[0].isInvalidated else { return true }
        try await self.remove([slot.name], keptFor: Self.tombstoneTTL)
        return false
    }

    /// Decodes an entry; bytes in another format count as no value.
    func envelope(of entry: TierEntry, named name: String) -> Envelope? {
        entry.payload.flatMap { try? Envelope($0, for: name, in: self.namespace, limit: CacheLimits.largestValue) }
    }
}
#endif
