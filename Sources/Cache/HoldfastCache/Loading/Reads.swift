// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

// The reads of the fronts that a fast read has not answered.
extension CacheCore {
    /// Returns the content of a key, and loads it if it is missing.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - ownTags: The tags that the key has beyond those of the policy.
    ///   - policy: The options of the call.
    ///   - loader: The loader.
    /// - Returns: The content.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    @usableFromInline
    func content(of key: BoxedKey, ownTags: Set<String>, policy: EntryPolicy, loader: BoxedLoader) async throws
        -> BoxedContent
    {
        try await Self.content(of: key, ownTags: ownTags, by: Query(of: self, policy: policy, loader: loader))
    }

    @inline(__always)
    static func content(of key: BoxedKey, ownTags: Set<String>, by query: consuming Query) async throws -> BoxedContent
    {
        var lookup = Lookup([Lookup.KeyRead(key: key, ownTags: ownTags)], by: query)
        try await lookup.run()
        return try lookup.reads[0].result?.get() ?? .notFound
    }

    /// Returns the contents of different keys, in order; `hits` is the number of other keys that the call has found.
    ///
    /// - Throws: The first error of a key.
    @usableFromInline
    func contents(of keys: [BoxedKey], beside hits: Int, policy: EntryPolicy, loader: BoxedLoader) async throws
        -> [BoxedContent]
    {
        try await self.results(of: keys, beside: hits, policy: policy, loader: loader) { _ in }.map { try $0.get() }
    }

    /// Reads or loads different keys before they are asked for, which is not observed as their use and stores no absence.
    ///
    /// - Returns: The content or the error of each key, in order.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/notRunning``, or `CancellationError`.
    func loadAhead(_ keys: [BoxedKey], options: CacheOptions, isWarming: Bool, loader: BoxedLoader) async throws
        -> [Result<BoxedContent, any Error>]
    {
        // Whatever later reads ask for, a value that is there needs no load, and a stale one is of no use.
        let options = self.options.overridden(by: options).with {
            $0.consistency = .memory
            $0.softTimeout = nil
        }
        return try await self.results(of: keys, beside: 0, policy: EntryPolicy(options), loader: loader) { query in
            query.isPrefetch = true
            query.isWarming = isWarming
        }
    }

    /// Looks keys up, and counts which calls of a loader of batches that has spared.
    private func results(
        of keys: [BoxedKey],
        beside hits: Int,
        policy: EntryPolicy,
        loader: BoxedLoader,
        configure: (inout Query) -> Void
    ) async throws -> [Result<BoxedContent, any Error>] {
        let loaded = Atomic(0)
        var counted = loader
        if case .batch(let load) = loader {
            counted = .batch { running in
                loaded.add(running.loads.count, ordering: .relaxed)
                return try await load(running)
            }
        }
        defer {
            let loaded = loaded.load(ordering: .relaxed)
            if !loader.takesOneKey { self.batchSurplus.count(hits: hits, others: keys.count, loaded: loaded) }
        }
        var query = Query(of: self, policy: policy, loader: counted)
        configure(&query)
        var lookup = Lookup(keys.map { Lookup.KeyRead(key: $0, ownTags: self.memory.tags(of: $0)) }, by: query)
        try await lookup.run()
        return lookup.reads.map { $0.result ?? .success(.notFound) }
    }

    // MARK: - Without a loader

    /// Returns the fresh value of a key in memory, and counts the read; a part with tags needs its ``PartCheck``.
    @usableFromInline
    func cached(_ key: BoxedKey, revalidateBelow: UInt64, isPartChecked: Bool) -> BoxedContent? {
        let now = self.now
        let outer = RunningLoader.reading(self.dependents)
        let takesTagged = isPartChecked || !self.isShared || outer?.core.isShared != true
        let content: BoxedContent? = self.access(key) { entry, table in
            guard let freshness = entry.read(at: now, in: &table), freshness == .fresh || freshness == .refreshing,
                let found = entry.present, found.generation >= revalidateBelow, found.content.hasValue,
                takesTagged || found.record.tags == nil
            else {
                table.counts.misses &+= 1
                return nil
            }
            table.counts.countHit(isNegative: found.content.isNegative)
            outer?.inherit(found.record.tags?.names, from: self)
            return found.content
        }
        self.groups?.count(key) { if content == nil { $0.misses &+= 1 } else { $0.hits &+= 1 } }
        return content
    }

    /// Returns the fresh content of a key that memory has not answered, from the tier or from a queued write.
    ///
    /// - Throws: As ``AsyncCache/get(_:consistency:)``.
    func freshContent(of key: BoxedKey, at level: CacheOptions.Consistency) async throws -> BoxedContent? {
        switch level {
        case .memory: break
        case .confirmed:
            let options = self.options.with { $0.consistency = .confirmed }
            var read = ConsistentRead(of: self, options: options, isUnderLock: self.isReadUnderLock)
            var known: [BoxedKey: BoxedContent] = [:]
            try await read.confirm([key], into: &known)
            if known.isEmpty { self.countMiss(of: key) }
            return known[key]
        case .source:
            throw CacheError(.invalidArgument, "a read from the source needs a loader; use value(for:options:loader:)")
        }
        if let queued = self.source?.queuedWrite(of: key) { return queued }
        guard let tierClient = self.tierClient else { return nil }
        let lookups = try await self.fetch(
            [key],
            from: tierClient,
            options: self.options,
            level: .memory,
            tags: self.memory.tags(of:)
        )
        switch lookups.first {
        case .found(let found)? where found.freshness == .fresh: return found.content
        case .unreadable?: return self.reclaim(key)
        default: return nil
        }
    }

    /// Counts a read that memory has not answered.
    func countMiss(of key: BoxedKey) {
        self.access(key) { _, table in table.counts.misses &+= 1 }
        self.groups?.count(key) { $0.misses &+= 1 }
    }
}
