// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
package import HoldfastOperators
package import HoldfastSystem

/// Frees the entries of a cache after an invalidation of all, a page of keys at a time.
package struct TierPurge: Sendable {
    /// The number of entries that were freed so far.
    package private(set) var freed = 0
    /// Why the last step has failed, or why the entries stay.
    package private(set) var problem: String?
    private let inspector: TierInspector
    private var entries: InvalidEntries
    private var servers: ArraySlice<any CountingTier>
    private var cursor: String?
    private var isPrepared = false

    /// Creates the purge that follows an invalidation with a generation.
    package init(of cache: TierInspector, below generation: UInt64) {
        self.inspector = cache
        self.entries = InvalidEntries(namespace: cache.namespace, generation: generation)
        self.servers = cache.tier.traits.servers.compactMap(\.counter)[...]
        if self.servers.isEmpty { self.problem = "the \(cache.tier.name) tier frees their memory when they expire" }
    }

    /// Whether no step is left.
    package var isDone: Bool { self.servers.isEmpty }
    var generation: UInt64 { self.entries.generation }

    /// The progress for scripts.
    package var json: JSONValue {
        .object([
            "entries": .integer(Int64(self.freed)), "done": .bool(self.isDone), "problem": .optional(self.problem),
        ])
    }

    /// Frees the next page.
    ///
    /// - Throws: ``CacheError``; the next call tries the same page again.
    package mutating func step() async throws {
        do {
            guard self.isPrepared else { return try await self.prepare() }
            guard let page = try await self.servers.first?.discard(self.entries, after: self.cursor) else { return }
            (self.freed, self.cursor, self.problem) = (self.freed + page.count, page.next, nil)
            if page.next == nil { self.servers.removeFirst() }
        } catch let error as CacheError {
            self.problem = error.message
            throw error
        }
    }

    /// Searches the next page for a few entries, which can only make the purge keep more.
    private mutating func prepare() async throws {
        let (sample, next) = try await self.inspector.samplePage(after: self.cursor)
        (self.cursor, self.problem) = (sample.isEmpty ? next : nil, nil)
        guard self.cursor == nil else { return }
        let envelopes = sample.compactMap(\.envelope)
        self.isPrepared = true
        if !envelopes.isEmpty, envelopes.allSatisfy(\.writer.isEmpty) {
            (self.servers, self.problem) = ([], "they are no loaded values, and keep their memory until they expire")
        }
        // By this entry, `holdfast cache set` still knows not to store values in clear or in another format.
        self.entries.spared =
            sample.filter { found in
                found.envelope.map { $0.needsKeys || $0.schema != 0 || $0.codec != EntryFormat().codec } ?? false
            }.min { $0.size < $1.size }?.key
    }
}
