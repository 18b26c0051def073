// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
import HoldfastCache
import HoldfastCore

/// What the table or the tier has under a name, with the rules that relate the two.
struct ValueEntry: Sendable {
    /// What a write comes to.
    enum Outcome { case won, lost, unknown }

    /// The minimum time for which a removal is remembered.
    static let tombstoneTTL: Duration = .seconds(10 * 60)
    static let absent = ValueEntry(.absent, named: "", in: "")
    /// After this time, a change of Holdfast 0.4 is no longer on its way to the table.
    private static let longestWay: Duration = .seconds(10)

    let stored: TierEntry
    /// `nil` for a tombstone, and for bytes in another format.
    let envelope: Envelope?

    init(_ stored: TierEntry, named name: String, in namespace: String) {
        self.stored = stored
        self.envelope = stored.payload.flatMap {
            try? Envelope($0, for: name, in: namespace, limit: CacheLimits.largestValue)
        }
    }

    var version: UInt64 { self.stored.version }
    var seen: SeenVersions { SeenVersions(entityTag: self.envelope?.entityTag) }

    /// The remaining TTL of the value; `nil` if there is none.
    var remainingTime: Duration? {
        guard let envelope = self.envelope, !envelope.isNotFound else { return nil }
        return max(.zero, min(.nanoseconds(envelope.freshFor), TierReadPurpose.longestStorage) - self.stored.age)
    }

    /// How long the removal of the value is remembered.
    var removalTTL: Duration { min(max(self.remainingTime ?? .zero, Self.tombstoneTTL), CacheLimits.longestLife) }

    /// Returns whether this entry of the tier is a change by an earlier version of Holdfast that a row lacks.
    func isMissing(from row: ValueEntry) -> Bool {
        guard self.version > row.version, self.seen.reliesOnTier else { return false }
        let hasEnded = self.stored.payload == nil || self.remainingTime == .zero
        if hasEnded, row.stored.payload == nil { return false }
        guard let base = self.seen.base else { return true }
        return self.stored.age < Self.longestWay && (base >= row.version || row.version == DurableRow.clearedVersion)
    }

    /// Returns whether this entry of the tier has a value that has lost to a row, or that the row has replaced.
    func isOutdated(by row: ValueEntry) -> Bool {
        row.version > DurableRow.clearedVersion && self.remainingTime != nil
            && self.seen.base ?? self.version < row.version
            && self.envelope?.payload != row.envelope?.payload
    }

    /// Returns whether this row follows from a write that the table has refused, because Holdfast 0.4 had copied it.
    func outcome(ofWriteWith version: UInt64, over base: ValueEntry) -> Outcome {
        let line = [self.version] + self.seen.ancestors
        if line.contains(version) { return .won }
        // The removal of the value counts as the earlier change.
        if self.stored.payload == nil, base.remainingTime != nil { return .lost }
        let reachesBack =
            line.prefix { $0 != DurableRow.clearedVersion }.contains { $0 < version } || line.contains(base.version)
        return reachesBack ? .lost : .unknown
    }
}
#endif
