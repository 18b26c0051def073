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
/// The other keys continue in their ``Lookup``, which joins only loads that the ``Requirement`` accepts.
///
/// A lock can pass to its next holder faster than a message, so a read under a lock is at least `confirmed`. It goes on
/// at the level `source` where the tier cannot vouch for a value: during its outage, during a ``HoldOff``, and while
/// it has missed a change in a journal.
struct ConsistentRead {
    let cache: CacheCore
    let options: CacheOptions
    /// What the read demands of a load.
    private(set) var requirement: Requirement
    /// The function with `@Cached` that reads.
    var function: FunctionFingerprint?
    private let isUnderLock: Bool

    init(of cache: CacheCore, options: CacheOptions, isUnderLock: Bool) {
        self.cache = cache
        self.options = options
        self.isUnderLock = isUnderLock
        self.requirement = Requirement(isUnderLock && options.consistency == .memory ? .confirmed : options.consistency)
    }

    /// Takes the first step for keys.
    ///
    /// - Returns: The contents of the keys that need no load.
    /// - Throws: ``CacheError``, ``FunctionFingerprint/Conflict`` or `CancellationError`.
    mutating func begin(_ keys: [BoxedKey]) async throws -> [BoxedKey: BoxedContent] {
        var known: [BoxedKey: BoxedContent] = [:]
        if self.requirement.level == .confirmed {
            do {
                try await self.confirm(keys, into: &known)
            } catch let error as CacheError
                where self.isUnderLock && [.tierUnavailable, .tierRefused].contains(error.code)
            {
                self.requirement = Requirement(.source)
            }
        }
        return known
    }

    /// Finds the changes in journals and the fresh entries of the tier, and stores those in memory.
    ///
    /// - Throws: ``CacheError`` when the tier cannot confirm one of the keys.
    mutating func confirm(_ keys: [BoxedKey], into known: inout [BoxedKey: BoxedContent]) async throws {
        let cache = self.cache
        guard !cache.isBroadcast else { throw CacheError.cannotConfirm }
        guard let tierClient = cache.tierClient else { return }
        defer { for key in known.keys { cache.countMiss(of: key) } }
        let keys = keys.filter { $0.fitsTier }
        if cache.writesBehind {
            known = try await self.journalledChanges(of: keys)
            if known.count < keys.count, try await cache.source?.isTierBehindJournals() == true {
                self.requirement = Requirement(.source)
                return
            }
        }
        let asked = keys.filter { known[$0] == nil }
        let lookups = try await cache.fetch(
            asked,
            from: tierClient,
            options: self.options,
            level: .confirmed,
            tags: cache.memory.tags(of:)
        )
        for (key, lookup) in zip(asked, lookups) {
            if self.isUnderLock, lookup.keyState?.holdOffEnd != nil {
                self.requirement = Requirement(.source)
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
                    group.addTask { (key, try await cache.source?.lastJournalledChange(of: key, until: deadline)) }
                }
                for try await (key, content) in group { changes[key] = content }
            }
        }
        return changes
    }
}
