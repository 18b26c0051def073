// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCache
import HoldfastCore
package import HoldfastOperators
package import HoldfastSystem
import Synchronization

/// Reading and changing the entries of one cache.
///
/// All functions throw ``CacheError``, and change nothing if its code is `unknownCache` or `invalidArgument`.
extension TierOperator {
    /// The most entries in a page.
    private static let largestPage = 1000
    /// The bytes of entries after which a page ends.
    private static let mostBytesRead = 64 << 20

    /// Lists entries in no particular order; those that change meanwhile can be missing or appear twice.
    package func entries(of cache: String, prefix: String, after cursor: String?, limit: Int) async throws -> EntryPage
    {
        guard (1...Self.largestPage).contains(limit) else {
            throw CacheError(.invalidArgument, "the limit must be from 1 to \(Self.largestPage)")
        }
        try CacheLimits.check([prefix], in: cache)
        var entries: [JSONValue] = []
        let next = try await self.walk(try await self.open(cache), prefix: prefix, limit: limit, after: cursor) {
            entries.append(CacheEntryView($0, formats: self.formats).json())
        }
        return EntryPage(entries: entries, next: next, isWhole: cursor == nil && next == nil)
    }

    /// Measures the entries in the tier by key group, and finds the largest ones.
    package func sizes(of cache: String) async throws -> TierSizes {
        _ = try await self.open(cache)
        var (sizes, time) = try await self.sizes.value(for: Array(cache.utf8)) {
            var sizes = TierSizes(cache: cache)
            for server in self.tier.traits.servers {
                sizes.add(try await SizeMeasurement(cache: cache, server: server, clock: self.clock).sizes())
            }
            return (sizes, self.clock.now)
        }
        sizes.coverage.age = .nanoseconds(self.clock.now - time)
        return sizes
    }

    /// Explains whether services can use the entry of a key, and who loads it.
    package func explain(_ key: String, in cache: String) async throws -> EntryExplanation {
        let inspector = try await self.open(cache, naming: key)
        let found = try await Self.find(key, in: inspector)
        let lock: EntryExplanation.Lock
        do {
            var status = try await inspector.lockInTier(of: found.key)
            if status.isFree, let locks = self.locks {
                status = try await locks.status(of: Resource(loadOf: found.key, in: cache))
            }
            lock = .seen(status)
        } catch let error as LockError {
            lock = .unknown(error.message)
        }
        let reader = StoredValueReader(namespace: cache, formats: self.formats, encryption: nil, trained: nil)
        return EntryExplanation(
            CacheEntryView(found, formats: self.formats),
            remainder: try await inspector.remainder(of: found.key),
            lock: lock,
            rejection: await EntrySettings().rejection(
                of: found,
                in: inspector,
                reader: reader,
                until: .now + Self.searchTime
            )
        )
    }

    /// Returns the value of a key, or why it is not shown.
    package func value(of key: String, in cache: String) async throws -> ShownValue {
        let found = try await Self.find(key, in: try await self.open(cache, naming: key))
        let isCompressed = found.envelope?.form?.compression ?? 0 != 0
        let trained = isCompressed ? await self.formats.trained(cache, self.tier) : nil
        let reader = StoredValueReader(namespace: cache, formats: self.formats, encryption: nil, trained: trained)
        return ShownValue(CacheEntryView(found, formats: self.formats, reader: reader))
    }

    /// Removes a key from the tier and from the memory of all processes.
    package func remove(_ key: String, in cache: String) async throws -> TierEditor.Removal {
        let editor = TierEditor(try await self.open(cache, naming: key), bus: self.bus, clock: self.clock.sleeper)
        return try await editor.remove(typed: [key]).first ?? TierEditor.Removal(key: key)
    }

    /// Invalidates a tag, a prefix or everything, and returns the new generation.
    ///
    /// After everything, it begins to free the memory; see ``continuePurges()``.
    package func invalidate(_ scope: InvalidationScope, in cache: String) async throws -> UInt64 {
        guard scope != .tag(""), scope != .prefix("") else {
            throw CacheError(.invalidArgument, "a tag or a prefix must not be empty")
        }
        try CacheLimits.check(scope, in: cache)
        let inspector = try await self.open(cache).naming(scope, with: self.encryption, isExpected: false)
        // A new editor is a new sender on the bus, so that processes that have started since the last change notice no gap.
        let editor = TierEditor(inspector, bus: self.bus, clock: self.clock.sleeper)
        let (generation, untold) = try await editor.setGeneration(of: scope)
        if scope == .all {
            self.purges.withLock { $0[cache] = TierPurge(of: inspector, below: generation) }
            await self.continuePurges()
        }
        if let untold { throw untold }
        if scope == .all { try await inspector.checkNothingOutlastsInvalidation() }
        return generation
    }

    /// How far the memory of a cache is freed since it was last invalidated as a whole.
    package func purge(of cache: String) -> TierPurge? { self.purges.withLock { $0[cache] } }

    /// Frees entries of invalidated caches for up to a second each; each overview does so too.
    ///
    /// - Returns: Whether more can be freed at once.
    @discardableResult
    package func continuePurges() async -> Bool {
        let hasMore = try? await self.purging.value(for: 0) {
            var hasMore = false
            for (cache, start) in self.purges.withLock({ $0 }) where !start.isDone {
                var purge = start
                let end = self.clock.now.after(Self.searchTime)
                // The purge keeps its error, which operators see.
                while !purge.isDone, self.clock.now < end, (try? await purge.step()) != nil {}
                hasMore = hasMore || !purge.isDone && purge.problem == nil
                self.purges.withLock { [purge] in if $0[cache]?.generation == start.generation { $0[cache] = purge } }
            }
            return hasMore
        }
        return hasMore == true
    }

    /// Returns the inspector that gives a typed key the name that the services of a cache give it.
    private func open(_ cache: String, naming key: String) async throws -> TierInspector {
        try CacheLimits.check([key], in: cache)
        return try await self.open(cache, key: self.encryption == nil ? key : nil)
            .naming(with: self.encryption, isExpected: false, key: key)
    }

    private static func find(_ key: String, in inspector: TierInspector) async throws -> TierInspector.Inspection {
        guard let found = try await inspector.find(key) else {
            throw CacheError(.undecodable, "the tier has sent no entry")
        }
        return found
    }

    /// Reads entries until a limit is reached.
    ///
    /// A page of the tier can have more keys than the limit, so a cursor is `SKIPPED` or `SKIPPED:CURSOR OF THE TIER`.
    ///
    /// - Returns: The cursor of the next entry; `nil` after the last one.
    private func walk(
        _ inspector: TierInspector,
        prefix: String,
        limit: Int,
        after cursor: String?,
        visit: (TierInspector.Inspection) -> Void
    ) async throws -> String? {
        let parts = (cursor ?? "0").split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard var skipped = Int(parts[0]), skipped >= 0 else {
            throw CacheError(.invalidArgument, "the cursor is not a position in a list of entries")
        }
        var start = parts.count == 2 ? String(parts[1]) : nil
        var (left, bytes, batch) = (limit, 0, TierInspector.Batch())
        let end = self.clock.now.after(Self.searchTime)
        var isOver: Bool { left == 0 || bytes >= Self.mostBytesRead || self.clock.now >= end }
        repeat {
            let page = try await self.tier.keys(in: inspector.namespace, prefix: prefix, after: start)
            let keys = page.keys.sorted { $0.utf8.lexicographicallyPrecedes($1.utf8) }
            while skipped < keys.count {
                let some = Array(keys[skipped...].prefix(min(batch.size, left)))
                let found = try await inspector.inspect(some)
                for entry in found where entry.isThere { visit(entry) }
                let size = found.reduce(0) { $0 + $1.size }
                (skipped, left, bytes) = (skipped + some.count, left - some.count, bytes + size)
                batch.adapt(to: size)
                if isOver { break }
            }
            if skipped < keys.count { break }
            guard let next = page.next else { return nil }
            (start, skipped) = (next, 0)
        } while !isOver
        return "\(skipped)" + (start.map { ":\($0)" } ?? "")
    }
}

/// A part of the entries of a cache.
package struct EntryPage: Sendable {
    /// The entries, without their values.
    package let entries: [JSONValue]
    /// The cursor of the next page; `nil` on the last one.
    ///
    /// A page can be empty although more follow.
    package let next: String?
    /// Whether there is no other page.
    let isWhole: Bool

    /// The page for scripts.
    package var json: JSONValue {
        let coverage = Coverage(self.isWhole ? .complete : .partial)
        return .object(["entries": .array(self.entries), "next": .optional(self.next), "coverage": coverage.json])
    }
}
