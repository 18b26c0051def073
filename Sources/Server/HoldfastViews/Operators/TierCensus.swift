// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastQuorumTable

/// A count of the keys in all servers of a tier, page by page.
package struct TierCensus: Sendable {
    /// The numbers so far by namespace, as UTF-8 bytes; without the namespaces of locks and reports.
    package private(set) var counts: [[UInt8]: KeyCounts] = [:]

    /// Whether a server has told only names; see ``KeyCountPage/hasOnlyNames``.
    private(set) var hasOnlyNames = false
    private let namespace: String?
    /// The servers that are not counted completely.
    private var servers: ArraySlice<any CountingTier>
    private var cursor: String?

    /// Creates a count of one namespace, which has numbers even if it is empty, or of all.
    package init(of namespace: String?, in tier: any CacheTier) {
        self.namespace = namespace
        self.servers = tier.traits.servers.compactMap(\.counter)[...]
        if let namespace { self.counts[Array(namespace.utf8)] = KeyCounts() }
    }

    /// Whether all keys are counted; from the start if the tier cannot count.
    package var isComplete: Bool { self.servers.isEmpty }

    /// Counts the next page, exactly if it may read values.
    ///
    /// - Throws: ``CacheError``; the next call tries the same page again.
    package mutating func countPage(readingValues: Bool = false) async throws {
        guard let server = self.servers.first else { return }
        let page =
            if readingValues {
                try await server.countKeys(of: self.namespace, after: self.cursor)
            } else {
                try await server.surveyKeys(of: self.namespace, after: self.cursor)
            }
        self.hasOnlyNames = self.hasOnlyNames || page.hasOnlyNames
        for (name, counts) in page.counts where !name.starts(with: QuorumTable.namespacePrefix.utf8) {
            self.counts[name, default: KeyCounts()].add(counts)
        }
        for name in [ClaimRecords.namespace, ReportExchange.namespace] { self.counts[Array(name.utf8)] = nil }
        self.cursor = page.next
        if page.next == nil { self.servers.removeFirst() }
    }
}
