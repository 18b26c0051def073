// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore
import HoldfastQuorumTable

/// Values that a program without the table has stored in the tier: Holdfast 0.3, on Redlock also 0.4, or a role that may
/// not create the table. They can live for ten years.
///
/// A read copies such a value into the table. The first change discards the original, which would otherwise come back when
/// the row ends.
extension ValueStorage {
    /// Reads rows, and the tier if they may not be the last word.
    ///
    /// - Returns: A slot for each name, or `nil` if they have to be read again.
    func readWithEarlierValues(_ names: [String], in table: any DurableTable) async throws -> [Slot]? {
        // Before the rows, to which a value can move at any time.
        let shards = try await self.quorum?.shardContent(of: self.namespace)
        let rows = try await self.readRows(names, in: table)
        let needsTier =
            switch shards {
            case nil: !rows.contains { $0.entry.isForTable }
            // Holdfast 0.4 has gone on changing the shards beside the rows of 0.5.
            case .changes: !rows.contains { $0.entry.version >= DurableRow.lowestVersion }
            case .originals, .nothing: false
            }
        return needsTier ? try await self.merge(rows, withTierInto: table) : rows
    }

    /// Returns the function that copies values into the table of a Redlock, and discards their originals.
    static func move(from shards: ShardedTier) -> QuorumTable.Move {
        { names, namespace, table in
            let storage = ValueStorage(tier: shards, namespace: namespace)
            try await withThrowingDiscardingTaskGroup { group in
                for name in names { group.addTask { try await storage.moveEarlierValue(of: name, to: table) } }
            }
        }
    }

    private func moveEarlierValue(of name: String, to table: any DurableTable) async throws {
        for _ in 0..<ValueStore.maximumAttempts {
            let rows = try await self.readRows([name], in: table)
            guard let slot = try await self.merge(rows, withTierInto: table)?.first else { continue }
            if try await self.discardEarlierValue(of: slot) { return }
        }
        throw CacheError.contention
    }

    /// Takes a value out of the tier, and returns whether the slot was current.
    ///
    /// An entry stays for some minutes, so that a reader who has missed the row looks for it again.
    func discardEarlierValue(of slot: Slot) async throws -> Bool {
        guard let version = slot.earlierVersion else { return true }
        var envelope = Envelope(codec: 1)
        envelope.generation = slot.generation
        envelope.isNotFound = true
        envelope.entityTag = ValueEntry.entityTag(versionOfPlainName: 0, isForTable: true)
        let ttl = ValueEntry.tombstoneTTL
        return try await self.writeTier(envelope, named: slot.name, replacing: version, keptFor: ttl) != nil
    }

    /// - Returns: The slots with what the tier adds to them, or `nil` if a row has changed.
    private func merge(_ rows: [Slot], withTierInto table: any DurableTable) async throws -> [Slot]? {
        var slots: [Slot] = []
        for (row, found) in zip(rows, try await self.readTier(rows.map(\.name))) {
            guard let slot = try await self.merge(row, with: found, into: table) else { return nil }
            slots.append(slot)
        }
        return slots
    }

    private func merge(_ row: Slot, with found: Slot, into table: any DurableTable) async throws -> Slot? {
        guard !found.entry.isForTable else {
            // A copy of a row never counts, but it may have replaced an original since the row was read.
            return try await self.readRows([row.name], in: table)[0].rowVersion == row.rowVersion ? row : nil
        }
        var slot = row
        slot.generation = found.generation
        slot.earlierVersion = found.entry.stored.payload == nil ? nil : found.entry.version
        guard found.entry.version > row.entry.version else { return slot }
        let hasEnded = found.entry.stored.payload == nil || found.entry.remainingTime == .zero
        let changesNothing = found.isInvalidated || hasEnded && row.entry.stored.payload == nil
        guard changesNothing else {
            try await self.copy(found, over: row, into: table)
            return nil
        }
        // Without a row, only the tier knows that the value was removed.
        if row.rowVersion == 0 {
            slot.entry = found.entry
            slot.isInvalidated = found.isInvalidated
        }
        return slot
    }

    private func copy(_ found: Slot, over row: Slot, into table: any DurableTable) async throws {
        let ttl = found.entry.remainingTime ?? row.entry.removalTTL
        let copy = DurableRow(found.entry.stored, for: row.name, timeToLive: ttl, replacing: row.entry.version)
        // `removeAll` may have passed the table just before this row arrived.
        if try await table.write(copy, in: self.namespace), try await self.readTier([row.name])[0].isInvalidated {
            try await table.clear([row.name], in: self.namespace)
        }
    }
}
#endif
