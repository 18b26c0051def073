// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Limits the effect of a lost message that nobody can notice to the `revalidationInterval`.
///
/// At the end of an interval, each entry in memory has to be read from the tier again before it is served. Shortly
/// before that, a ``MemoryCheck`` confirms those that have not changed. The limit holds even if the check fails or is late.
///
/// Without a bus, and while it is down, each sweep ends an interval.
struct Revalidation {
    /// When the interval of the caches without a check began, and that of the others.
    private var uncheckedSince: Int64
    private var checkedSince: Int64
    /// The checks of this interval, once they have begun.
    private var round: (start: Int64, checks: [MemoryCheck])?

    init(from start: Int64) {
        self.uncheckedSince = start
        self.checkedSince = start
    }

    /// Does what is due at a sweep of the service.
    mutating func advance(to now: Int64, in service: CacheService) {
        if service.bus == nil {
            // Nobody else changes a tier in the memory of this process.
            let isAlone = service.tier?.traits.servers.first?.isInProcess ?? true
            if isAlone || service.configuration.revalidationInterval == nil { return }
        }
        guard service.isListening else {
            for cache in service.caches { cache.requireRevalidation() }
            self = Revalidation(from: now)
            return
        }
        guard let interval = service.configuration.revalidationInterval else { return }
        let canCheck = service.tier?.traits.readsVersions == true
        if now >= self.uncheckedSince.after(interval) {
            self.uncheckedSince = now
            for cache in service.caches where !(canCheck && cache.isShared) { cache.requireRevalidation() }
        }
        if canCheck, self.round == nil, now >= self.checkedSince.after(interval - interval / 6) {
            let checks = service.caches.compactMap { $0.beginMemoryCheck() }
            self.round = (now, checks)
            // One after the other, so that callers' commands wait behind one batch at most.
            service.tasks.add { for check in checks { try? await check.run(until: now.after(interval)) } }
        }
        if let round = self.round, now >= self.checkedSince.after(interval) {
            for check in round.checks { check.conclude() }
            self.checkedSince = round.start
            self.round = nil
        }
    }
}

/// Compares the versions of the entries in the memory of a shared cache with those in the tier, without their values.
///
/// A count of changes in the tier would be cheaper, but programs of earlier versions would not raise it.
struct MemoryCheck: Sendable {
    /// An entry in memory.
    struct Entry: Sendable {
        let key: BoxedKey
        let version: UInt64
        let generation: UInt64
        let tags: [String]
    }

    /// Says that entries from a generation of this process on are valid up to a generation of the tier.
    struct Checkpoint: Sendable {
        var inMemory = UInt64.max
        var inTier: UInt64 = 0
    }

    /// The most entries of a cache that are compared; the others are read again when they are used.
    static let maximumEntries = 100_000

    fileprivate let cache: CacheCore
    fileprivate let tierClient: TierClient
    /// The generation of this process at the beginning.
    fileprivate let start: UInt64
    fileprivate let entries: @Sendable () -> [Entry]

    /// Confirms the entries that have not changed, until a time at most.
    func run(until end: Int64) async throws {
        guard !self.tierClient.tier.isDown, self.cache.now < end else { return }
        let entries = self.entries()
        guard !entries.isEmpty else { return }
        let inTier = try await self.read([]).marks.current
        let next = Checkpoint(inMemory: self.cache.generations.advance(), inTier: inTier)
        let last = self.tierClient.checkpoint.withLock { checkpoint in
            defer { checkpoint = next }
            return checkpoint
        }
        for batch in entries.batches where self.cache.now < end {
            try Task.checkCancellation()
            for entry in try await self.unchanged(among: batch, since: last) {
                self.confirm(entry, upTo: next.inMemory)
            }
        }
    }

    /// Makes reads ask the tier for all entries that were neither stored nor confirmed since the beginning.
    func conclude() {
        self.cache.generations.requireRevalidation(below: self.start)
        self.tierClient.watches.wakeAll()
    }

    private func unchanged(among entries: [Entry], since last: Checkpoint) async throws -> [Entry] {
        let pending = self.tierClient.recovery.pending.unreached
        let reading = try await self.read(entries.map(\.key.name))
        let current = reading.marks.current
        var heads: [(entry: Entry, envelope: Envelope)] = []
        var tagsToRead: [String] = []
        for (entry, stored) in zip(entries, reading.entries) where entry.version == stored.version {
            guard let generation = stored.payload.flatMap(Envelope.generation) else { continue }
            var envelope = Envelope(codec: 0)
            envelope.generation = generation
            envelope.tags = entry.tags.map(UnicodeNormalization.nfc).filter(CacheLimits.isShareable)
            heads.append((entry, envelope))
            let isCurrent = generation == current || entry.generation >= last.inMemory && last.inTier == current
            if !isCurrent { tagsToRead += envelope.tags }
        }
        var view = InvalidationView(marks: reading.marks, pending: pending)
        try await view.read(tagsToRead) { tags in
            let names = self.tierClient.storedNames(of: tags)
            return try await self.tierClient.tier.probe { try await $0.marks(of: names, in: self.tierClient.namespace) }
        }
        return heads.filter { view.verdict(on: $0.envelope, for: $0.entry.key.name).valid != nil }.map(\.entry)
    }

    private func read(_ names: [String]) async throws -> TierReading {
        try await self.tierClient.tier.probe { try await $0.read(names, in: self.tierClient.namespace, for: .versions) }
    }

    private func confirm(_ checked: Entry, upTo generation: UInt64) {
        self.cache.access(checked.key) { entry, _ in
            // A higher generation would hide an invalidation that only this process knows of.
            guard let present = entry.present, present.record.version == checked.version,
                present.record.tags?.admits(present.generation) ?? true
            else { return }
            entry.edit = .confirm(generation: max(present.generation, generation))
        }
    }
}

extension CacheCore {
    func beginMemoryCheck() -> MemoryCheck? {
        guard let tierClient = self.tierClient else { return nil }
        // What is read from now on must not come from a replica that lacks an earlier change.
        tierClient.remoteChanges.noteAll()
        return MemoryCheck(cache: self, tierClient: tierClient, start: self.generations.advance()) {
            self.memory.entriesToCheck()
        }
    }
}

extension TypedMemory {
    func entriesToCheck() -> [MemoryCheck.Entry] {
        let limit = MemoryCheck.maximumEntries / self.shards.count
        return self.shards.flatMap { shard in
            shard.withLock { $0.validEntries(atMost: limit) }.map { entry, record in
                MemoryCheck.Entry(
                    key: self.box(entry.key),
                    version: record.version,
                    generation: entry.generation,
                    tags: record.tags?.names ?? []
                )
            }
        }
    }
}
