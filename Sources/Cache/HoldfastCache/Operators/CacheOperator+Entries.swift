// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
package import HoldfastSupport

/// Reading and changing the entries of one cache.
///
/// All functions throw ``CacheError``, and change nothing if its code is `unknownCache` or `invalidArgument`.
extension CacheOperator {
    /// The most entries in a page.
    private static let largestPage = 1000
    /// The limits of a measurement of sizes, which has to read the entries.
    private static let mostMeasured = 10_000
    private static let mostBytesRead = 64 << 20
    private static let measuringTime: Duration = .seconds(2)

    /// Lists entries in no particular order; those that change meanwhile can be missing or appear twice.
    package func entries(of cache: String, prefix: String, after cursor: String?, limit: Int) async throws -> EntryPage
    {
        guard (1...Self.largestPage).contains(limit) else {
            throw CacheError(.invalidArgument, "the limit must be from 1 to \(Self.largestPage)")
        }
        try CacheLimits.check([prefix], in: cache)
        var entries: [JSONValue] = []
        let walk = EntryWalk(prefix: prefix, limit: limit, time: Self.searchTime)
        let next = try await self.walk(walk, through: try await self.open(cache), after: cursor) {
            entries.append(CacheEntryView($0, formats: self.formats).json())
        }
        return EntryPage(entries: entries, next: next)
    }

    /// Measures the entries in the tier by key group, and finds the largest ones.
    package func sizes(of cache: String) async throws -> TierSizes {
        let inspector = try await self.open(cache)
        return try await self.sizes.value(for: Array(cache.utf8)) {
            var sizes = TierSizes(cache: cache)
            let walk = EntryWalk(prefix: "", limit: Self.mostMeasured, time: Self.measuringTime)
            let next = try await self.walk(walk, through: inspector, after: nil) { sizes.add($0.key, bytes: $0.size) }
            sizes.isComplete = next == nil
            return sizes
        }
    }

    /// Explains whether services can use the entry of a key, and who loads it.
    package func explain(_ key: String, in cache: String) async throws -> EntryExplanation {
        let inspector = try await self.open(cache, key: key)
        let found = try await Self.find(key, in: inspector)
        let lock: EntryExplanation.Lock
        do {
            var status = try await inspector.lockInTier(of: found.key)
            if status == nil { status = try await self.locks?.status(of: Resource(loadOf: found.key, in: cache)) }
            lock = status.map { .seen($0) } ?? .unknown("the locks are in another store")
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
        let found = try await Self.find(key, in: try await self.open(cache, key: key))
        let isCompressed = found.envelope?.form?.compression ?? 0 != 0
        let trained = isCompressed ? await self.formats.trained(cache, self.tier) : nil
        let reader = StoredValueReader(namespace: cache, formats: self.formats, encryption: nil, trained: trained)
        return ShownValue(CacheEntryView(found, formats: self.formats, reader: reader))
    }

    /// Removes a key from the tier and from the memory of all processes.
    package func remove(_ key: String, in cache: String) async throws -> TierEditor.Removal {
        let editor = TierEditor(try await self.open(cache, key: key), bus: self.bus, clock: self.clock.sleeper)
        return try await editor.remove(typed: [key]).first ?? TierEditor.Removal(key: key)
    }

    /// Invalidates a tag, a prefix or everything, and returns the new generation.
    package func invalidate(_ scope: InvalidationScope, in cache: String) async throws -> UInt64 {
        guard scope != .tag(""), scope != .prefix("") else {
            throw CacheError(.invalidArgument, "a tag or a prefix must not be empty")
        }
        try CacheLimits.check(scope, in: cache)
        // A new editor is a new sender on the bus, so that processes that have started since the last change notice no gap.
        return try await TierEditor(try await self.open(cache), bus: self.bus, clock: self.clock.sleeper).invalidate(
            scope
        )
    }

    private static func find(_ key: String, in inspector: TierInspector) async throws -> TierInspector.Inspection {
        guard let found = try await inspector.find(key) else {
            throw CacheError(.undecodable, "the tier has sent no entry")
        }
        return found
    }

    private struct EntryWalk {
        let prefix: String
        /// The most keys.
        let limit: Int
        let time: Duration
    }

    /// Reads entries until a limit is reached.
    ///
    /// A page of the tier can have more keys than the limit, so a cursor is `SKIPPED` or `SKIPPED:CURSOR OF THE TIER`.
    ///
    /// - Returns: The cursor of the next entry; `nil` after the last one.
    private func walk(
        _ walk: EntryWalk,
        through inspector: TierInspector,
        after cursor: String?,
        visit: (TierInspector.Inspection) -> Void
    ) async throws -> String? {
        let parts = (cursor ?? "0").split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard var skipped = Int(parts[0]), skipped >= 0 else {
            throw CacheError(.invalidArgument, "the cursor is not a position in a list of entries")
        }
        var start = parts.count == 2 ? String(parts[1]) : nil
        var (left, bytes, batch) = (walk.limit, 0, TierInspector.Batch())
        let end = self.clock.now.after(walk.time)
        var isOver: Bool { left == 0 || bytes >= Self.mostBytesRead || self.clock.now >= end }
        repeat {
            let page = try await self.tier.keys(in: inspector.namespace, prefix: walk.prefix, after: start)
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

    /// The page for scripts.
    package var json: JSONValue { .object(["entries": .array(self.entries), "next": .optional(self.next)]) }
}

/// The bytes of a cache in its tier.
package struct TierSizes: Sendable {
    private static let maximumLargest = 10

    /// The name of the cache.
    package let cache: String
    /// Whether all entries were measured.
    package var isComplete = false
    /// The number of entries that were measured.
    package private(set) var entries = 0
    /// Their bytes.
    package private(set) var bytes = 0
    /// The largest ones, the largest first.
    package private(set) var largest: [MemoryProfile.Entry] = []
    private var sizes = GroupSizes()

    init(cache: String) { self.cache = cache }

    /// The key groups, the one with most bytes first.
    package var groups: [MemoryProfile.Group] { self.sizes.groups }

    mutating func add(_ key: String, bytes: Int) {
        self.entries += 1
        self.bytes += bytes
        self.sizes.add(KeyGroup.name(of: key), bytes: bytes)
        let index = self.largest.firstIndex { $0.bytes < bytes } ?? self.largest.count
        self.largest.insert(MemoryProfile.Entry(key: key, bytes: bytes), at: index)
        if self.largest.count > Self.maximumLargest { self.largest.removeLast() }
    }

    /// The sizes for scripts.
    package var json: JSONValue {
        .object([
            "cache": .string(self.cache), "entries": .integer(Int64(self.entries)),
            "bytes": .integer(Int64(self.bytes)),
            "complete": .bool(self.isComplete), "groups": .array(self.groups.map(\.json)),
            "largest": .array(self.largest.map(\.json)),
        ])
    }
}
