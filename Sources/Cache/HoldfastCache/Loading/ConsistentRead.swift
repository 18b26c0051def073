// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The steps with which a read at the level `confirmed` or `source` begins.
///
/// Such a read must not use anything that was read or loaded before its call:
///
/// 1. At the level `confirmed`, the caller reads the tier itself, and a fresh entry is the result.
/// 2. It waits for the end of a load of the key that began earlier. All callers that arrive during one load therefore
///    share the next one.
///
/// The other keys continue as a ``KeyRead``, which joins only loads that the ``Requirement`` accepts.
///
/// A lock can pass to its next holder faster than a message, so a read under a lock is at least `confirmed`. It goes on
/// at the level `source` where the tier cannot vouch for a value: during its outage, during a ``HoldOff``, and while
/// it has missed a change in a journal.
struct ConsistentRead {
    let cache: any ErasedCache
    let options: CacheOptions
    /// What the read demands of a load.
    private(set) var requirement: Requirement
    /// The function with `@Cached` that reads.
    var function: FunctionFingerprint?
    private let isUnderLock: Bool

    init(of cache: any ErasedCache, options: CacheOptions, isUnderLock: Bool) {
        self.cache = cache
        self.options = options
        self.isUnderLock = isUnderLock
        self.requirement = cache.requirement(
            isUnderLock && options.consistency == .memory ? .confirmed : options.consistency
        )
    }

    /// Performs the steps for keys, each of which requires the tags that `tags` returns.
    ///
    /// - Returns: The contents of the keys that need no load.
    /// - Throws: ``CacheError``, ``FunctionFingerprint/Conflict`` or `CancellationError`.
    mutating func begin(_ keys: [BoxedKey], tags: (BoxedKey) -> Set<String>) async throws -> [BoxedKey: BoxedContent] {
        var known: [BoxedKey: BoxedContent] = [:]
        if self.requirement.level == .confirmed {
            do {
                try await self.confirm(keys, tags: tags, into: &known)
            } catch let error as CacheError
                where self.isUnderLock && [.tierUnavailable, .tierRefused].contains(error.code)
            {
                self.requirement = self.cache.requirement(.source)
            }
        }
        try await self.cache.awaitEarlierLoads(
            of: keys.filter { known[$0] == nil },
            unfitFor: self.requirement,
            options: self.options,
            until: self.cache.now.after(self.options.hardTimeout)
        )
        return known
    }

    /// Finds the changes in journals and the fresh entries of the tier, and stores those in memory.
    ///
    /// - Throws: ``CacheError`` when the tier cannot confirm one of the keys.
    mutating func confirm(
        _ keys: [BoxedKey],
        tags: (BoxedKey) -> Set<String>,
        into known: inout [BoxedKey: BoxedContent]
    )
        async throws
    {
        let cache = self.cache
        guard !cache.isBroadcast else { throw CacheError.cannotConfirm }
        guard let tierClient = cache.tierClient else { return }
        defer { for key in known.keys { cache.countMiss(of: key) } }
        // A key that is too long for the tier has no entry there.
        let keys = keys.filter { $0.name.utf8.count <= CacheLimits.maximumKey }
        if cache.writesBehind {
            known = try await self.journalledChanges(of: keys)
            if known.count < keys.count, try await cache.isTierBehindJournals() {
                self.requirement = cache.requirement(.source)
                return
            }
        }
        let asked = keys.filter { known[$0] == nil }
        let lookups = try await cache.fetch(
            asked,
            from: tierClient,
            options: self.options,
            level: .confirmed,
            tags: tags
        )
        for (key, lookup) in zip(asked, lookups) {
            if self.isUnderLock, lookup.keyState?.holdOffEnd != nil {
                self.requirement = cache.requirement(.source)
            } else if case .found(let found) = lookup, found.freshness == .fresh {
                if let conflict = self.function?.conflict(with: found.metadata.entityTag) { throw conflict }
                known[key] = found.content
            }
        }
    }

    private func journalledChanges(of keys: [BoxedKey]) async throws -> [BoxedKey: BoxedContent] {
        let cache = self.cache
        let deadline = cache.now.after(self.options.hardTimeout)
        var changes: [BoxedKey: BoxedContent] = [:]
        for batch in keys.batches {
            try await withThrowingTaskGroup(of: (BoxedKey, BoxedContent?).self) { group in
                for key in batch {
                    group.addTask { (key, try await cache.lastJournalledChange(of: key, until: deadline)) }
                }
                for try await (key, content) in group { changes[key] = content }
            }
        }
        return changes
    }
}

extension ErasedCache {
    /// The requirement of a read or a load that begins now.
    func requirement(_ level: CacheOptions.Consistency) -> Requirement {
        level == .memory ? .none : Requirement(level: level, ticket: self.service.nextLoad().number)
    }

    /// Counts a read that memory has not answered.
    func countMiss(of key: BoxedKey) {
        self.access(key) { _, table in table.counts.misses &+= 1 }
        self.groups?.count(key) { $0.misses &+= 1 }
    }
}

extension Cache {
    /// Returns the fresh value in memory, whatever the cache's level is.
    func cachedAtAnyLevel(_ key: Key) -> Value? {
        guard !self.answersFromMemory else { return self.cached(key) }
        let hash = Self.hash(key)
        self.observe(key, hash: hash)
        return self.cachedOnSlowPath(key, hash: hash, revalidateBelow: self.generations.revalidateBelow)
    }
}

extension ErasedCache {
    /// Waits for the loads in progress whose results a strict read cannot use, or until a time.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/recursive``, or `CancellationError`.
    func awaitEarlierLoads(
        of keys: [BoxedKey],
        unfitFor requirement: Requirement,
        options: CacheOptions,
        until limit: Int64
    ) async throws {
        for key in keys {
            var read = KeyRead(cache: self, key: key, options: options) { _ in [] }
            read.requirement = requirement
            try await read.awaitEarlierLoad(until: limit)
        }
    }
}
