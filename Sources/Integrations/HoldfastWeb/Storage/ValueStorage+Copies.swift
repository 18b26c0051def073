// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore
import HoldfastSystem

/// What lets Holdfast 0.4 run beside a table, and finds the values that only the tier has.
///
/// That version believes the tier: it puts an entry over a row with another version, unless the entry's base is below
/// that row. On a Redlock it knows no table at all. So each change goes to the tier first, and gets its version there.
extension ValueStorage {
    /// How long a writer on a Redlock leaves a copy alone whose change is on its way to the table, and its pause.
    private static let longestWait: Duration = .milliseconds(500)
    private static let pause: Duration = .milliseconds(10)

    /// Keeps the values on all servers of a Redlock.
    mutating func use(_ quorum: QuorumTable) {
        self.quorum = quorum
        quorum.prepare(self.namespace, adopting: self.adopt)
    }

    private func adopt(_ name: String) async throws {
        while try await self.read([name]) == nil { try Task.checkCancellation() }
    }

    func readCopies(of rows: [ValueEntry], named names: [String]) async throws -> [Slot] {
        var found: [Slot] = []
        if let quorum = self.quorum {
            let reachable = try await quorum.keysWithReachableShard(
                among: names,
                in: self.namespace,
                adopting: self.adopt
            )
            do { found = reachable.isEmpty ? [] : try await self.readTier(reachable) } catch is CacheError {
                // The rows decide without their copies.
            }
            if found.count < names.count { try await quorum.requireAllChanges(in: self.namespace) }
        } else {
            found = try await self.readTier(names)
        }
        return zip(names, rows).map { name, row in
            var slot = found.first { $0.name == name } ?? Slot(name: name)
            slot.row = row
            return slot
        }
    }

    /// Takes a change of an earlier version into the table, or corrects a copy.
    ///
    /// - Returns: Whether the slot is no longer current.
    func reconcile(_ slot: Slot, with table: any DurableTable) async throws -> Bool {
        guard let row = slot.row, let copy = slot.copy, !slot.isCopyInvalidated else { return false }
        if copy.isMissing(from: row) {
            try await self.quorum?.noteEarlierChange(ofAge: copy.stored.age, in: self.namespace)
            let ttl = copy.remainingTime ?? row.removalTTL
            let isWritten = try await self.writeRow(copy.stored, over: slot, keptFor: ttl, in: table)
            // `removeAll` may have passed the table just before this row arrived.
            if isWritten, copy.seen.base == nil, try await self.readTier([slot.name])[0].isCopyInvalidated {
                try await table.clear([slot.name], in: self.namespace)
            }
            return true
        }
        if copy.seen.base ?? 0 > row.version {
            // A write on the base of an older row would hide from Holdfast 0.4 that this change is on its way.
            return try await self.readRows([slot.name], in: table)[0].version != row.version
        }
        guard copy.isOutdated(by: row) else { return false }
        var envelope = row.envelope ?? Envelope(codec: 1)
        envelope.form = envelope.form ?? copy.envelope?.form
        envelope.form?.decodedSize = envelope.payload.count
        envelope.isNotFound = row.remainingTime == nil
        envelope.freshFor = row.remainingTime?.nanoseconds ?? 0
        // The row answers the read, also if the tier takes no write.
        let ttl = row.remainingTime ?? copy.removalTTL
        return (try? await self.writeVoidCopy(envelope, over: slot, beside: row.version, keptFor: ttl)) != nil
    }

    /// - Returns: The version of the change; `nil` if the copy has changed.
    func writeCopy(_ envelope: Envelope, over slot: Slot, keptFor: Duration) async throws -> UInt64? {
        guard self.quorum != nil else { return try await self.writeTier(envelope, over: slot, keptFor: keptFor) }
        if let copy = slot.copy, copy.seen.base == slot.row?.version, copy.stored.age < Self.longestWait {
            // Holdfast 0.4 would see both values, of which only one can win.
            try await Task.sleep(for: Self.pause)
            return nil
        }
        // Versions of Redis are times.
        var version: UInt64? = UInt64(clamping: WallClock.microseconds)
        do {
            if slot.copy != nil { version = try await self.writeTier(envelope, over: slot, keptFor: keptFor) }
        } catch is CacheError {
            // A read corrects the copy when its server is back.
        }
        return version.map { max($0, (slot.row?.version ?? 0) + 1) }
    }

    /// Returns what has become of a change that the table has refused, and whose copy Holdfast 0.4 may have used.
    func outcome(ofCopyWith version: UInt64, over slot: Slot, in table: any DurableTable) async throws
        -> ValueEntry.Outcome
    {
        guard slot.copy != nil, let base = slot.row else { return .lost }
        let outcome = try await self.readRows([slot.name], in: table)[0].outcome(ofWriteWith: version, over: base)
        // On a Redlock nobody else writes this change to the table, and a rival can have chosen the same version.
        return outcome == .won && self.quorum != nil ? .lost : outcome
    }

    /// Writes a copy that nobody puts over the row with a version, and returns whether the slot was current.
    func writeVoidCopy(_ envelope: Envelope, over slot: Slot, beside version: UInt64, keptFor: Duration) async throws
        -> Bool
    {
        var envelope = envelope
        let plain = SeenVersions(entityTag: envelope.entityTag).plain
        // With a lower base, a reader of an older row would take that for the present one.
        let base = version - 1
        envelope.entityTag = SeenVersions(plain: plain, ancestors: [base, base]).entityTag
        envelope.generation = slot.generation
        return try await self.writeTier(envelope, over: slot, keptFor: keptFor) != nil
    }
}
#endif
