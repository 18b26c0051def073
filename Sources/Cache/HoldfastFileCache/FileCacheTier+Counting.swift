// SPDX-License-Identifier: Apache-2.0

import HoldfastSQLiteClient
package import HoldfastTiers

extension FileCacheTier: CountingTier {
    /// Counts all entries, tombstones and generations in one page.
    package func countKeys(of namespace: String?, after cursor: String?) async throws -> KeyCountPage {
        let counts = try await self.reader.read { try $0.counts() }
        return KeyCountPage(counts: counts.filter { namespace?.utf8.elementsEqual($0.key) ?? true }, next: nil)
    }

    /// Adds up the sizes that the rows have.
    package func sizes(of namespace: String) async throws -> TierSizes? {
        try await self.reader.read { try $0.sizes(of: namespace) }
    }

    /// Frees the entries among a page of keys that were written before the last invalidation of all.
    package func discard(_ entries: InvalidEntries, after cursor: String?) async throws -> (count: Int, next: String?) {
        let page = try await self.keys(in: entries.namespace, prefix: "", after: cursor)
        let space = Array(entries.namespace.utf8)
        var unprotected: [String] = []
        for key in page.keys where key != entries.spared {
            // The next entry of the key takes the hold-off from this one.
            if try await self.read([key], in: entries.namespace).entries.first?.holdOff == nil {
                unprotected.append(key)
            }
        }
        let keys = unprotected
        let outcome = try await self.writer.withRoom {
            try await self.change(space, isShort: false) { try $0.discardInvalid(among: keys, in: space) }
        }
        return (self.finish(outcome).count, page.next)
    }
}

extension CacheTransaction {
    fileprivate func sizes(of namespace: String) throws -> TierSizes {
        var sizes = TierSizes(cache: namespace)
        let query = "SELECT key, size FROM entries WHERE namespace = ? AND ends > ? AND size > 0"
        try self.database.forEachRow(of: query, binding: [Array(namespace.utf8), self.now]) { row in
            sizes.add(String(decoding: row.optionalBytes(0) ?? [], as: UTF8.self), bytes: Int(row.integer(1)))
            return true
        }
        return sizes
    }

    /// Counts the rows of each namespace that have not ended.
    fileprivate func counts() throws -> [[UInt8]: KeyCounts] {
        var counts: [[UInt8]: KeyCounts] = [:]
        let query = """
            SELECT namespace, sum(live), sum(live * size), sum(NOT live AND blocked > ?1), 0
                FROM (SELECT namespace, size, blocked, ends > ?1 AND size > 0 AS live FROM entries) GROUP BY namespace
            UNION ALL
            SELECT namespace, 0, 0, 0, count(*) FROM marks WHERE ends > ?1 AND kind NOT IN (?2, ?3) GROUP BY namespace
            """
        try self.database.forEachRow(
            of: query,
            binding: [self.now, GenerationKind.current.rawValue, GenerationKind.otherTags.rawValue]
        ) { row in
            var part = KeyCounts()
            (part.entries, part.bytes) = (row.integer(1), row.integer(2))
            (part.tombstones, part.marks) = (row.integer(3), row.integer(4))
            counts[row.optionalBytes(0) ?? [], default: KeyCounts()].add(part)
            return true
        }
        return counts
    }
}
