// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastCache
import HoldfastCore

@testable import HoldfastWeb

/// How Holdfast 0.5.0 reads and writes a table, and its copies in the tier; do not correct it.
struct ReleasedStorage: Sendable {
    /// What is stored under a name.
    struct Slot: Sendable {
        let name: String
        let copy: ValueEntry
        let isCopyInvalidated: Bool
        let generation: UInt64
        let row: ValueEntry

        /// The entry that counts.
        var entry: ValueEntry { self.rowDecides ? self.row : self.copy }
        var isInvalidated: Bool { !self.rowDecides && self.isCopyInvalidated }
        /// Those of the entry that replaces this one.
        var ancestors: [UInt64] {
            [self.row.version] + (self.row.ancestors.isEmpty ? [self.row.version] : self.row.ancestors.prefix(3))
        }

        private var rowDecides: Bool { self.row.version != 0 || self.copy.base != nil }
    }

    let tier: any CacheTier
    let namespace: String

    /// - Returns: `nil` if the name has to be read again.
    func read(_ name: String) async throws -> Slot? {
        let row = try await self.readRow(name)
        let reading = try await self.tier.read([name], in: self.namespace, for: .lastingStorage)
        let copy = ValueEntry(reading.entries[0], named: name, in: self.namespace)
        let isValid = reading.marks.admits(name, since: copy.envelope?.generation ?? .max)
        let slot = Slot(
            name: name,
            copy: copy,
            isCopyInvalidated: !isValid,
            generation: reading.marks.current,
            row: row
        )
        return try await self.reconcile(slot) ? nil : slot
    }

    /// Replaces what was read, and returns whether that was still there.
    func write(_ envelope: Envelope, over slot: Slot, keptFor: Duration) async throws -> Bool {
        guard let version = try await self.writeTier(envelope, over: slot, keptFor: keptFor) else { return false }
        let entry = TierEntry(payload: envelope.encoded(for: slot.name, in: self.namespace), version: version)
        if try await self.writeRow(entry, over: slot, keptFor: keptFor) { return true }
        let row = try await self.readRow(slot.name)
        let line = [row.version] + row.ancestors
        if line.contains(version) { return true }
        if row.stored.payload == nil, slot.row.remainingTime != nil { return false }
        let reachesBack =
            line.prefix { $0 != DurableRow.clearedVersion }.contains { $0 < version } || line.contains(slot.row.version)
        guard reachesBack else { throw CacheError.unknownOutcome }
        return false
    }

    /// - Returns: Whether the slot is no longer current.
    private func reconcile(_ slot: Slot) async throws -> Bool {
        let (row, copy) = (slot.row, slot.copy)
        guard !slot.isCopyInvalidated else { return false }
        if copy.isMissing(from: row) {
            _ = try await self.writeRow(copy.stored, over: slot, keptFor: copy.remainingTime ?? row.removalTTL)
            return true
        }
        if copy.base ?? 0 > row.version { return try await self.readRow(slot.name).version != row.version }
        guard copy.isOutdated(by: row) else { return false }
        var envelope = row.envelope ?? Envelope(codec: 1)
        envelope.form = envelope.form ?? copy.envelope?.form
        envelope.form?.decodedSize = envelope.payload.count
        envelope.isNotFound = row.remainingTime == nil
        envelope.freshFor = row.remainingTime?.nanoseconds ?? 0
        envelope.entityTag = "0 \(row.version - 1) \(row.version - 1)"
        envelope.generation = slot.generation
        _ = try await self.writeTier(envelope, over: slot, keptFor: row.remainingTime ?? copy.removalTTL)
        return true
    }

    private func table() async throws -> any DurableTable {
        guard let table = try await self.tier.traits.durability?.durableTable(insisting: true) else {
            throw CacheError(.invalidArgument, "the tier has no table")
        }
        return table
    }

    private func readRow(_ name: String) async throws -> ValueEntry {
        ValueEntry(try await self.table().read([name], in: self.namespace)[0], named: name, in: self.namespace)
    }

    private func writeRow(_ entry: TierEntry, over slot: Slot, keptFor: Duration) async throws -> Bool {
        let row = DurableRow(entry, for: slot.name, timeToLive: keptFor, replacing: slot.row.version)
        return try await self.table().write(row, in: self.namespace)
    }

    private func writeTier(_ envelope: Envelope, over slot: Slot, keptFor: Duration) async throws -> UInt64? {
        try await ValueStorage(tier: self.tier, namespace: self.namespace)
            .writeTier(envelope, named: slot.name, replacing: slot.copy.version, keptFor: keptFor)
    }
}

extension ValueEntry {
    /// The versions of the rows before this entry, the last first.
    fileprivate var ancestors: [UInt64] {
        (self.envelope?.entityTag ?? "").split(separator: " ").dropFirst().compactMap { UInt64($0) }
    }

    fileprivate var base: UInt64? { self.ancestors.first }

    fileprivate func isMissing(from row: ValueEntry) -> Bool {
        guard self.version > row.version, self.ancestors.count < 2 else { return false }
        let hasEnded = self.stored.payload == nil || self.remainingTime == .zero
        if hasEnded, row.stored.payload == nil { return false }
        guard let base = self.base else { return true }
        return self.stored.age < .seconds(10) && (base >= row.version || row.version == DurableRow.clearedVersion)
    }

    fileprivate func isOutdated(by row: ValueEntry) -> Bool {
        row.version > DurableRow.clearedVersion && self.remainingTime != nil && self.base ?? self.version < row.version
            && self.envelope?.payload != row.envelope?.payload
    }
}
#endif
