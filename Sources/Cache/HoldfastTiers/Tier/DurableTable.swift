// SPDX-License-Identifier: Apache-2.0

/// A tier that evicts entries or loses them in a crash, although its server can keep data.
package protocol VolatileTier: CacheTier {
    /// Returns the table for values that cannot be loaded again; `nil` if it cannot be created.
    ///
    /// Unless the caller insists, it tries to create the table only every few seconds.
    func durableTable(insisting: Bool) async throws -> (any DurableTable)?

    /// Returns that table if it exists and may be used, and creates nothing.
    func existingDurableTable() async throws -> (any DurableTable)?
}

/// Values that cannot be loaded again, such as sessions.
///
/// A change is on disk when its call returns. A row ends only with its time: there are no generations and no eviction.
package protocol DurableTable: Sendable {
    /// Where users' transactions can write rows, as `TransactionalStore` names it; `nil` by default.
    var database: String? { get }

    /// Returns the row of each key, in order.
    func read(_ keys: [String], in namespace: String) async throws -> [TierEntry]

    /// Writes a row unless the key has one whose version is neither the expected one nor the new one.
    ///
    /// - Returns: Whether the row was written.
    func write(_ row: DurableRow, in namespace: String) async throws -> Bool

    /// Returns some of the keys with a value; the next call starts after the last one, and returns none at the end.
    func keys(in namespace: String, from start: String) async throws -> [String]

    /// Replaces values by tombstones with the version 1, which stay for at most 30 days.
    func clear(_ keys: [String], in namespace: String) async throws
}

extension DurableTable {
    package var database: String? { nil }
}

extension CacheError {
    /// The error of a call that has lost to other ones too often.
    package static var contention: CacheError {
        CacheError(.conflict, "other calls changed the key during each attempt")
    }

    /// The error of a write that may have taken effect.
    package static var unknownOutcome: CacheError {
        CacheError(.conflict, "other calls changed the key so often that it is unknown whether this one took effect")
    }
}

/// A value or a tombstone for a ``DurableTable``.
package struct DurableRow: Sendable {
    /// The version of the rows that were cleared, which says nothing about their order.
    package static let clearedVersion: UInt64 = 1
    /// The lowest version of a new row.
    ///
    /// It is above the versions of all tiers, because Holdfast 0.5 prefers an entry of the tier with a higher version.
    package static let lowestVersion: UInt64 = 1 << 60

    package let key: String
    package let entry: TierEntry
    package let timeToLive: Duration
    /// The version that the writer has read; `nil` to replace any.
    package let expected: UInt64?

    package init(_ entry: TierEntry, for key: String, timeToLive: Duration, replacing expected: UInt64?) {
        self.key = key
        self.entry = entry
        self.timeToLive = timeToLive
        self.expected = expected
    }

    /// Returns the version of a row that replaces another one.
    ///
    /// The step is random, because a table recognises a repeated write by its version.
    package static func version(after version: UInt64) -> UInt64 {
        let usual = Self.lowestVersion..<4 * Self.lowestVersion
        return (usual.contains(version) ? version : usual.lowerBound) + .random(in: 1...1 << 36)
    }
}
