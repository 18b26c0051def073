// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// What this process has read at keys that had no entry.
///
/// A load starts with such a read, and its value may be written only while the server still has the item that was there
/// then. Memcached evicts tombstones like all items, so their absence proves nothing.
///
/// Of many reads, only the last ones are remembered.
struct RecentMisses: Sendable {
    /// A read.
    struct Miss: Sendable, Hashable {
        let process: MemcachedProcess
        let cas: UInt64
        /// The version that was reported; 0 for a placeholder.
        let version: UInt64
        /// When the tombstone of the key ends.
        let tombstoneEnd: ContinuousClock.Instant
    }

    /// The number of reads after which the older half is forgotten.
    private static let half = 32_768

    private var young: [UInt64: Miss] = [:]
    private var old: [UInt64: Miss] = [:]

    private static func hash(_ name: String) -> UInt64 { PlacementHash.mixed(FNV1a.hash(name.utf8)) }

    /// Remembers a read.
    ///
    /// Two loads that have both read a placeholder, but not the same one, cannot be told apart later. Neither is
    /// remembered then.
    mutating func note(_ miss: Miss, at name: String) {
        let hash = Self.hash(name)
        let before = self.young[hash] ?? self.old[hash]
        if let before, before.version == 0, miss.version == 0, before.cas != miss.cas || before.process != miss.process
        {
            return self.forget(hash)
        }
        if self.young.count >= Self.half { (self.old, self.young) = (self.young, [:]) }
        self.young[hash] = miss
    }

    /// Returns the read on which a write is based, and forgets it.
    mutating func take(_ name: String, version: UInt64) -> Miss? {
        let hash = Self.hash(name)
        guard let miss = self.young[hash] ?? self.old[hash], miss.version == version else { return nil }
        self.forget(hash)
        return miss
    }

    /// Forgets a read, because the key has an entry now.
    mutating func forget(_ name: String) {
        if !self.young.isEmpty { self.forget(Self.hash(name)) }
    }

    private mutating func forget(_ hash: UInt64) {
        self.young[hash] = nil
        self.old[hash] = nil
    }
}
