// SPDX-License-Identifier: Apache-2.0

/// A tier that counts and frees what it stores, for operators.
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

    /// Counts as ``countKeys(of:after:)`` does, as far as that is possible without reading values.
    func surveyKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage

    /// Lets the server add up the sizes of a namespace; `nil` if it cannot.
    func sizes(of namespace: String) async throws -> TierSizes?

    /// Frees a part of the entries that were loaded under a lower generation, which an invalidation of all has set.
    ///
    /// Entries that are written meanwhile stay, and late writes are refused as before.
    ///
    /// - Returns: The number of entries, and the cursor of the next part; `nil` after the last one.
    func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?)

    /// Returns whether the tier has been set up on its server, without doing that.
    func exists() async throws -> Bool
}

extension CountingTier {
    /// Counts exactly, which needs no values.
    package func surveyKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        try await self.countKeys(of: namespace, after: cursor)
    }

    /// The server cannot.
    package func sizes(of namespace: String) async throws -> TierSizes? { nil }

    /// There is nothing to set up.
    package func exists() async throws -> Bool { true }
}

/// The entries that an invalidation of a whole cache has left in a tier.
package struct InvalidEntries: Sendable {
    /// The name of the cache.
    package let namespace: String
    /// The generation of the invalidation.
    package let generation: UInt64
    /// A key whose entry stays.
    package var spared: String?

    /// Describes all entries of a cache below a generation.
    package init(namespace: String, generation: UInt64) {
        self.namespace = namespace
        self.generation = generation
    }

    /// Returns whether an entry is one of them, from the first bytes of its envelope.
    ///
    /// One with a hold-off is not, because the next entry of its key takes that from it.
    package func contains(_ key: String?, envelope: some Sequence<UInt8>) -> Bool {
        let head = Array(envelope.prefix(Envelope.longestHead))
        guard key == nil || key != self.spared, let own = Envelope.generation(of: head),
            !Envelope.hasHoldOff(head)
        else { return false }
        // Generations follow the clock, so one that is decades ahead was doubled by the `FallbackTier` of 0.7.
        return (own > self.generation &+ self.generation / 2 ? own / 2 : own) < self.generation
    }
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
    /// Whether the server has told only names, so that removed and expired keys count as entries, and bytes are unknown.
    package var hasOnlyNames = false
    /// The keys of the entries with their bytes, unless the tier has ``CountingTier/sizes(of:)``.
    package var sizes: [(key: String, bytes: Int?)] = []

    /// Creates a page.
    package init(counts: [[UInt8]: KeyCounts], next: String?) {
        self.counts = counts
        self.next = next
    }
}
