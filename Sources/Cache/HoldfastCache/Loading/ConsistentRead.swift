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
struct ConsistentRead {
    let cache: any ErasedCache
    let requirement: Requirement
    let options: CacheOptions
    /// The function with `@Cached` that reads.
    var function: FunctionFingerprint?

    /// Performs the steps for keys, each of which requires the tags that `tags` returns.
    ///
    /// - Returns: The contents of the keys that need no load.
    /// - Throws: ``CacheError``, ``FunctionFingerprint/Conflict`` or `CancellationError`.
    func begin(_ keys: [BoxedKey], tags: (BoxedKey) -> Set<String>) async throws -> [BoxedKey: BoxedContent] {
        let known = self.requirement.level == .confirmed ? try await self.confirm(keys, tags: tags) : [:]
        try await self.cache.awaitEarlierLoads(
            of: keys.filter { known[$0] == nil },
            unfitFor: self.requirement,
            options: self.options,
            until: self.cache.now.after(self.options.hardTimeout)
        )
        return known
    }

    /// Returns the fresh entries of the tier, and stores them in memory.
    ///
    /// - Throws: ``CacheError`` when the tier cannot confirm one of the keys.
    func confirm(_ keys: [BoxedKey], tags: (BoxedKey) -> Set<String>) async throws -> [BoxedKey: BoxedContent] {
        let cache = self.cache
        guard !cache.isBroadcast else { throw CacheError.cannotConfirm }
        guard let tierClient = cache.tierClient else { return [:] }
        var known: [BoxedKey: BoxedContent] = [:]
        for key in keys where cache.writesBehind { known[key] = cache.queuedWrite(of: key) }
        // A key that is too long for the tier has no entry there.
        let asked = keys.filter { known[$0] == nil && $0.name.utf8.count <= CacheLimits.maximumKey }
        let lookups = try await cache.fetch(
            asked,
            from: tierClient,
            options: self.options,
            level: .confirmed,
            tags: tags
        )
        for case (let key, .found(let found)) in zip(asked, lookups) where found.freshness == .fresh {
            if let conflict = self.function?.conflict(with: found.metadata.entityTag) { throw conflict }
            known[key] = found.content
        }
        for key in known.keys { cache.countMiss(of: key) }
        return known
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
