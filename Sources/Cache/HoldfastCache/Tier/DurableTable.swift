// SPDX-License-Identifier: Apache-2.0

/// A tier that evicts entries or loses them in a crash, although its server can keep data.
package protocol VolatileTier: CacheTier {
    /// Returns the table for values that cannot be loaded again; `nil` if it cannot be created.
    func durableTable() async throws -> (any DurableTable)?
}

/// Values that cannot be loaded again, such as sessions.
///
/// A change is on disk when its call returns. A row ends only with its time: there are no generations and no eviction.
package protocol DurableTable: Sendable {
    /// Returns the row of each key, in order.
    func read(_ keys: [String], in namespace: String) async throws -> [TierEntry]

    /// Writes a row unless the key has one whose version is neither the expected one nor the new one.
    ///
    /// - Returns: Whether the row was written.
    func write(_ row: DurableRow, in namespace: String) async throws -> Bool

    /// Replaces the values of the next keys by tombstones with the version 1, which stay for at most 30 days.
    ///
    /// - Returns: The cursor for the next call; `nil` at the end.
    func removeValues(in namespace: String, after cursor: [UInt8]?) async throws -> [UInt8]?
}

/// A value or a tombstone for a ``DurableTable``.
package struct DurableRow: Sendable {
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
}
