// SPDX-License-Identifier: Apache-2.0

/// A tier that can forget the generations of tags before their time.
package protocol TagTrimmingTier: CacheTier {
    /// Whether the lowest generation of all tags applies to entries without tags too.
    var trimmingEndsUntaggedEntries: Bool { get }

    /// Forgets some of the oldest generations of tags, and atomically raises the lowest generation of all tags to them.
    ///
    /// So this never makes an entry valid. It ends the entries with tags that are older than a forgotten generation.
    ///
    /// - Parameters:
    ///   - namespace: The namespace.
    ///   - age: The age from which a generation is forgotten.
    ///   - count: The number of generations beyond which younger ones are forgotten too.
    /// - Returns: The time until there is more to forget, zero or less if there is now; `nil` if none is left.
    /// - Throws: ``CacheError``.
    func trimTags(in namespace: String, olderThan age: Duration, keepingAtMost count: Int) async throws -> Duration?
}

extension TagTrimmingTier {
    package var trimmingEndsUntaggedEntries: Bool { false }
}
