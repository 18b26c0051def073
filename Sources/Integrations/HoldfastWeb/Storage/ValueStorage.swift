// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore
import HoldfastQuorumTable

/// The entries of a ``ValueStore``: in a `DurableTable` where there is one, and otherwise in the tier.
///
/// Each change is one conditional write. `ValueStorage+EarlierValues.swift` finds what was stored before there was a table.
struct ValueStorage: Sendable {
    /// What is stored under a name.
    struct Slot: Sendable {
        let name: String
        var entry: ValueEntry
        /// Whether the entry is from before all values were removed.
        var isInvalidated = false
        /// The invalidation generation of the tier, if that was read.
        var generation: UInt64 = 0
        /// The version of the row, which is 0 if there is none; `nil` if there is no table.
        var rowVersion: UInt64?
        /// The version of an earlier value that the tier still has beside the table.
        var earlierVersion: UInt64?
    }

    /// How many rows `removeAll` reads at a time, to tell records from other values.
    private static let rowsPerRemoval = 64

    let tier: any CacheTier
    let namespace: String
    /// The table of a Redlock.
    var quorum: QuorumTable?
    /// The service that reports the outcomes of calls.
    var service: CacheService?
    /// Whether the values are records of idempotency keys, which no removal of all values and no restart ends.
    var holdsRecords = false

    /// Keeps the values on all servers of a Redlock.
    mutating func useQuorum(of shards: ShardedTier, in service: CacheService) {
        self.quorum = service.quorumTable(on: shards, for: self.namespace, moving: Self.move(from: shards))
    }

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
        return try await self.readWithEarlierValues(names, in: table)
    }

    /// Replaces what was read, if that is still there.
    ///
    /// - Returns: The new version; `nil` if the name has changed.
    func write(_ envelope: Envelope, over slot: Slot, keptFor: Duration) async throws -> UInt64? {
        guard let rowVersion = slot.rowVersion, let table = try await self.table() else {
            // An earlier value can still be removed.
            if !envelope.isNotFound { try self.refuseIfTableIsMissing() }
            return try await self.writeTier(envelope, named: slot.name, replacing: slot.entry.version, keptFor: keptFor)
        }
        guard try await self.discardEarlierValue(of: slot) else { return nil }
        let payload = envelope.encoded(for: slot.name, in: self.namespace)
        let entry = TierEntry(payload: payload, version: DurableRow.version(after: rowVersion))
        let row = DurableRow(entry, for: slot.name, timeToLive: keptFor, replacing: rowVersion)
        return try await table.write(row, in: self.namespace) ? entry.version : nil
    }

    /// Removes all values but the records of idempotency keys.
    func removeAll() async throws {
        if try await self.quorum?.shardContent(of: self.namespace) != .nothing {
            // The read tells the tier that the namespace has sessions, whose removal no restart may undo.
            _ = try await self.readTier([])
            _ = try await self.tier.invalidate(.all, in: self.namespace, keepFor: TierReadPurpose.longestStorage)
        }
        guard let table = try await self.table(insisting: true) else { return }
        var start = ""
        while case let names = try await table.keys(in: self.namespace, from: start), let last = names.last {
            for batch in names.chunked(by: Self.rowsPerRemoval) {
                let rows = try await self.readRows(Array(batch), in: table)
                let removed = rows.filter { $0.entry.value.map { !IdempotencyRecord.isRecord($0) } ?? false }
                if !removed.isEmpty { try await table.clear(removed.map(\.name), in: self.namespace) }
            }
            start = last + "\0"
        }
    }

    // MARK: - What can keep values

    /// Throws `tierRefused` unless what is written over some slots stays until it expires.
    func requireRetention(of slots: [Slot]) async throws {
        if let quorum = self.quorum { return try await quorum.requireRetention() }
        guard slots.contains(where: { $0.rowVersion == nil }) else { return }
        try self.refuseIfTableIsMissing()
        try await self.tier.requireRetention(of: slots.map(\.name), in: self.namespace)
    }

    /// Throws for a tier that is used without its table, because its entries are evicted and lost in a crash.
    private func refuseIfTableIsMissing() throws(CacheError) {
        let traits = self.tier.traits
        guard traits.servers.contains(where: { $0.tier.traits.durability != nil }) else { return }
        let cause =
            traits.durability == nil
            ? "the \(self.tier.name) tier hides the table for them; create the driver with the tier that it wraps"
            : "their table is missing; let the database's owner run the output of `holdfast sql`"
        let message = "sessions and idempotency keys are refused, because \(cause)"
        throw CacheError(.tierRefused, message, underlying: UnsafeStore())
    }

    // MARK: - The table

    func readRows(_ names: [String], in table: any DurableTable) async throws -> [Slot] {
        try await zip(table.read(names, in: self.namespace), names).map { row, name in
            Slot(name: name, entry: ValueEntry(row, named: name, in: self.namespace), rowVersion: row.version)
        }
    }

    // MARK: - The tier

    func readTier(_ names: [String]) async throws -> [Slot] {
        let purpose: TierReadPurpose = self.holdsRecords ? .records : .lastingStorage
        let reading = try await self.tier.read(names, in: self.namespace, for: purpose)
        return names.enumerated().map { index, name in
            let entry = ValueEntry(reading.entries.dropFirst(index).first ?? .absent, named: name, in: self.namespace)
            let isValid = names.allSatisfy { reading.marks.admits($0, since: entry.envelope?.generation ?? .max) }
            let isInvalidated = !isValid && !self.holdsRecords
            return Slot(name: name, entry: entry, isInvalidated: isInvalidated, generation: reading.marks.current)
        }
    }

    /// - Returns: The new version; `nil` if the entry has changed.
    func writeTier(_ envelope: Envelope, named name: String, replacing version: UInt64, keptFor: Duration) async throws
        -> UInt64?
    {
        let write = TierWrite(
            key: name,
            payload: envelope.encoded(for: name, in: self.namespace),
            timeToLive: keptFor,
            condition: .version(version)
        )
        let reply = try await self.tier.write([write], in: self.namespace).first
        return if case .written(let version)? = reply { version } else { nil }
    }

    func removeFromTier(_ names: [String], keptFor: Duration) async throws {
        _ = try await self.tier.remove(names, in: self.namespace, keepFor: keptFor)
    }
}
#endif
