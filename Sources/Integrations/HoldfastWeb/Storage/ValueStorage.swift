// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// The entries of a ``ValueStore``: in a `DurableTable` where there is one, and otherwise in the tier.
///
/// A table alone decides which write wins. The tier then only has copies for earlier versions of Holdfast; all that
/// concerns them is in `ValueStorage+Copies.swift`.
struct ValueStorage: Sendable {
    /// What is stored under a name.
    struct Slot: Sendable {
        let name: String
        /// What the tier has; `nil` if its server is down.
        var copy: ValueEntry?
        /// Whether that is from before all values were removed.
        var isCopyInvalidated = false
        /// The invalidation generation of the tier.
        var generation: UInt64 = 0
        /// What the table has; `nil` if there is no table.
        var row: ValueEntry?

        /// The entry that counts.
        var entry: ValueEntry { self.decidingRow ?? self.copy ?? .absent }
        var isInvalidated: Bool { self.decidingRow == nil && self.isCopyInvalidated }
        /// Those of the entry that replaces this one.
        var ancestors: [UInt64] { self.row.map { $0.seen.ancestors(ofSuccessorTo: $0.version) } ?? [] }

        /// Without a row, the tier can still know of a removal by a program without the table.
        private var decidingRow: ValueEntry? { self.row?.version != 0 || self.copy?.seen.base != nil ? self.row : nil }
    }

    let tier: any CacheTier
    let namespace: String
    /// The table of a Redlock.
    var quorum: QuorumTable?
    /// The service that reports the outcomes of calls.
    var service: CacheService?
    var eviction = EvictionCheck(log: nil)

    /// Makes a call that counts for the verdict on health.
    func counting<Result>(_ call: (ValueStorage) async throws -> Result) async rethrows -> Result {
        guard let service = self.service else { return try await call(self) }
        return try await service.countingStorage { try await call(self) }
    }

    func table(insisting: Bool = false) async throws -> (any DurableTable)? {
        if let quorum = self.quorum { return quorum }
        return try await self.tier.traits.durability?.durableTable(insisting: insisting)
    }

    /// Reads names under which one value may be.
    ///
    /// - Returns: A slot for each name, or `nil` if they have to be read again.
    func read(_ names: [String]) async throws -> [Slot]? {
        guard let table = try await self.table() else { return try await self.readTier(names) }
        let slots = try await self.readCopies(of: self.readRows(names, in: table), named: names)
        for slot in slots {
            if try await self.reconcile(slot, with: table) { return nil }
        }
        return slots
    }

    /// Replaces what was read, if that is still there.
    func write(_ envelope: Envelope, over slot: Slot, keptFor: Duration) async throws -> ValueEntry.Outcome {
        guard slot.row != nil, let table = try await self.table() else {
            return try await self.writeTier(envelope, over: slot, keptFor: keptFor) == nil ? .lost : .won
        }
        guard let version = try await self.writeCopy(envelope, over: slot, keptFor: keptFor) else { return .lost }
        let entry = TierEntry(payload: envelope.encoded(for: slot.name, in: self.namespace), version: version)
        if try await self.writeRow(entry, over: slot, keptFor: keptFor, in: table) { return .won }
        return try await self.outcome(ofCopyWith: version, over: slot, in: table)
    }

    /// Writes an entry that a user's transaction can replace in the table, and returns whether the slot was current.
    func reserve(_ slot: Slot, with envelope: Envelope, keptFor: Duration) async throws -> Bool {
        guard slot.row != nil, let table = try await self.table(), table.database != nil else {
            return try await self.write(envelope, over: slot, keptFor: keptFor) == .won
        }
        let version = CommittedValue.reservedVersion
        if slot.copy?.version != 0 {
            // Holdfast 0.4 would put the tier's entry, or a tombstone that outlasts it, over the row.
            guard try await self.writeVoidCopy(envelope, over: slot, beside: version, keptFor: CacheLimits.longestLife)
            else {
                return false
            }
        }
        let payload = envelope.encoded(for: slot.name, in: self.namespace)
        let entry = TierEntry(payload: payload, version: version)
        return try await self.writeRow(entry, over: slot, keptFor: keptFor, in: table)
    }

    func removeAll() async throws {
        _ = try await self.tier.invalidate(.all, in: self.namespace, keepFor: TierReadPurpose.longestStorage)
        guard let table = try await self.table(insisting: true) else { return }
        var start = ""
        while case let names = try await table.keys(in: self.namespace, from: start), let last = names.last {
            // The tombstones refuse the writes of Holdfast 0.4 that has just read these rows.
            if self.quorum == nil { try await self.removeFromTier(names, keptFor: ValueEntry.tombstoneTTL) }
            try await table.clear(names, in: self.namespace)
            start = last + "\0"
        }
    }

    // MARK: - The table

    func readRows(_ names: [String], in table: any DurableTable) async throws -> [ValueEntry] {
        try await zip(table.read(names, in: self.namespace), names).map {
            ValueEntry($0, named: $1, in: self.namespace)
        }
    }

    func writeRow(_ entry: TierEntry, over slot: Slot, keptFor: Duration, in table: any DurableTable) async throws
        -> Bool
    {
        let row = DurableRow(entry, for: slot.name, timeToLive: keptFor, replacing: slot.row?.version ?? 0)
        return try await table.write(row, in: self.namespace)
    }

    // MARK: - The tier

    func readTier(_ names: [String]) async throws -> [Slot] {
        let reading = try await self.tier.read(names, in: self.namespace, for: .lastingStorage)
        return names.enumerated().map { index, name in
            let copy = ValueEntry(reading.entries.dropFirst(index).first ?? .absent, named: name, in: self.namespace)
            let isValid = names.allSatisfy { reading.marks.admits($0, since: copy.envelope?.generation ?? .max) }
            return Slot(name: name, copy: copy, isCopyInvalidated: !isValid, generation: reading.marks.current)
        }
    }

    /// - Returns: The new version; `nil` if the entry has changed.
    func writeTier(_ envelope: Envelope, over slot: Slot, keptFor: Duration) async throws -> UInt64? {
        let write = TierWrite(
            key: slot.name,
            payload: envelope.encoded(for: slot.name, in: self.namespace),
            timeToLive: keptFor,
            condition: .version(slot.copy?.version ?? 0)
        )
        guard case .written(let version)? = try await self.tier.write([write], in: self.namespace).first else {
            return nil
        }
        await self.eviction.run(on: self.tier, for: self.namespace)
        return version
    }

    func removeFromTier(_ names: [String], keptFor: Duration) async throws {
        _ = try await self.tier.remove(names, in: self.namespace, keepFor: keptFor)
    }
}
#endif
