// SPDX-License-Identifier: Apache-2.0

/// A tier that counts what it stores, for `holdfast cache stats`.
package protocol CountingTier: CacheTier {
    /// Counts a part of the keys.
    ///
    /// Keys that change meanwhile may be missing or counted twice.
    ///
    /// - Parameters:
    ///   - namespace: The namespace; `nil` for all.
    ///   - cursor: `nil` for the first page, then ``KeyCountPage/next`` of the page before.
    /// - Returns: A page. It can be empty although more pages follow.
    /// - Throws: ``CacheError``.
    func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage
}

/// The number of keys of a namespace, by kind.
package struct KeyCounts: Sendable, Hashable {
    /// Entries, including stale and invalid ones.
    package var entries: Int64 = 0
    /// The stored size of the entries, in bytes.
    package var bytes: Int64 = 0
    /// Tombstones of removed entries.
    package var tombstones: Int64 = 0
    /// The number of invalidation generations: of everything, of prefixes and of tags.
    package var marks: Int64 = 0
    /// Keys with damaged values or values of other programs.
    package var foreign: Int64 = 0

    /// Creates counts of no keys.
    package init() {}

    /// Adds the numbers of another page.
    package mutating func add(_ other: KeyCounts) {
        self.entries += other.entries
        self.bytes += other.bytes
        self.tombstones += other.tombstones
        self.marks += other.marks
        self.foreign += other.foreign
    }
}

/// The counts of a part of the keys.
package struct KeyCountPage: Sendable {
    /// The numbers by namespace, as UTF-8 bytes, because Swift's `String` can treat different names as equal.
    package var counts: [[UInt8]: KeyCounts]
    /// The cursor of the next page; `nil` on the last one.
    package var next: String?

    /// Creates a page.
    package init(counts: [[UInt8]: KeyCounts], next: String?) {
        self.counts = counts
        self.next = next
    }
}
