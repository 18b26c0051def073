// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

extension Cache {
    /// Explains what a read of a key would return now.
    ///
    /// Reads memory only, changes nothing, and does not count as a read. Takes the lock of a shard for some
    /// microseconds, so do not call it for each request. Calls the weigher.
    ///
    /// - Parameter key: The key.
    /// - Returns: The explanation, without the tier and the lock service.
    public func explain(_ key: Key) -> CacheExplanation { self.core.explain(self.typed.box(key)) }
}

extension CacheCore {
    fileprivate func explain(_ boxed: BoxedKey) -> CacheExplanation {
        let revalidateBelow = self.generations.revalidateBelow
        let now = self.service.clock.now
        let shard = self.access(boxed) {
            $1.examine(boxed, entry: $0.present, now: now, revalidateBelow: revalidateBelow)
        }
        // Without the lock, because the weigher is code of the user.
        let entry = shard.found.map {
            CacheExplanation.Entry($0, weight: self.weight(of: boxed, content: $0.content), now: now)
        }
        return CacheExplanation(
            cache: self.name,
            key: self.memory.text(of: boxed),
            verdict: shard.verdict,
            entry: entry,
            history: shard.history.map { CacheExplanation.Incident($0.record, detail: $0.detail, now: now) },
            historyIsComplete: shard.historyIsComplete,
            failure: shard.failure,
            load: shard.load,
            lastLoad: shard.lastLoad.map { CacheExplanation.PastLoad($0, now: now) },
            abandonedLoads: shard.abandoned,
            obstacle: self.obstacle(for: boxed),
            isShared: self.tierClient != nil
        )
    }

    /// Why no load of a key can begin now.
    private func obstacle(for key: BoxedKey) -> CacheExplanation.Obstacle? {
        guard self.service.isRunning else { return .notRunning }
        guard !self.service.loadLimits.isReached else { return .loads }
        return self.access(key) { self.hasTooManyAbandonedLoads(of: key, in: $1.loads) } ? .abandonedLoads : nil
    }
}

extension EntryTable {
    /// The state of a key in memory.
    struct Examination: Sendable {
        var verdict = CacheExplanation.Verdict.absent
        var found: FoundEntry?
        var history: [(record: KeyHistory.Record, detail: String?)] = []
        var historyIsComplete = true
        var failure: CacheExplanation.Failure?
        var load: CacheExplanation.Load?
        var lastLoad: LoadHistory.Record?
        var abandoned = 0
    }

    /// Reads the state of a key without changing anything.
    func examine(_ key: BoxedKey, entry: FoundEntry?, now: Int64, revalidateBelow: UInt64) -> Examination {
        let hash = key.hash
        var result = Examination()
        result.history = self.history.incidents(of: hash)
        result.historyIsComplete = self.history.isComplete
        result.lastLoad = self.loadHistory.last(of: hash)
        result.abandoned = self.loads.abandoned(key)
        if let load = self.loads.open(key) {
            result.load = CacheExplanation.Load(
                since: .nanoseconds(now - load.startedAt),
                callers: load.withState { $0.callers },
                isDetached: load.withState { $0.isDetached }
            )
        }
        if let failure = self.loads.failure(of: key, at: now) {
            result.failure = CacheExplanation.Failure(
                error: ErrorLabel.of(failure.error),
                remaining: .nanoseconds(failure.until - now)
            )
            result.verdict = .failing
        }
        guard let entry else { return result }
        // The next read would remove the entry.
        if let end = entry.record.end(since: entry.generation, at: now) {
            let fingerprint = MemoryIndex.fingerprint(hash)
            result.history.insert(
                (.init(fingerprint: fingerprint, time: end.time, cause: end.cause), end.detail),
                at: 0
            )
            return result
        }
        // A copy, so that the next read gets the same random number.
        var generator = self.generator
        let freshness = entry.record.freshness(at: now, using: &generator)
        result.found = entry
        switch entry.generation < revalidateBelow ? .needsRevalidation : freshness {
        case .fresh: result.verdict = .hit
        case .refreshing: result.verdict = .refreshing
        case .revalidating: result.verdict = .revalidating
        case .backingOff: result.verdict = .resting
        case .stale: if result.failure == nil { result.verdict = .stale }
        case .needsRevalidation: if result.failure == nil { result.verdict = .suspect }
        }
        return result
    }
}

extension CacheExplanation.Entry {
    fileprivate init(_ found: FoundEntry, weight: Int, now: Int64) {
        let record = found.record
        let deadline = record.lifetime.deadline(readAt: record.readAt)
        func left(_ end: Int64) -> Duration? { end == .max ? nil : .nanoseconds(end - now) }
        self.init(
            isNegative: found.content.isNegative,
            origin: CacheExplanation.Origin(record.origin),
            version: record.version,
            age: .nanoseconds(now - record.storedAt),
            freshFor: left(record.lifetime.freshUntil),
            keptFor: left(deadline),
            restsFor: .nanoseconds(max(0, record.lifetime.retryAt - now)),
            weight: weight,
            tags: found.record.tags?.names ?? [],
            entityTag: record.entityTag
        )
    }
}

extension CacheExplanation.Origin {
    fileprivate init(_ origin: ValueOrigin) {
        switch origin {
        case .loader, .unshared: self = .loader
        case .tier: self = .tier
        case .set: self = .set
        }
    }
}

extension CacheExplanation.PastLoad {
    fileprivate init(_ record: LoadHistory.Record, now: Int64) {
        let leader: Leader =
            switch record.leader {
            case .own(let owner, let token): .thisProcess(owner, token)
            case .tier: .throughTier
            }
        self.init(
            leader: leader,
            ago: .nanoseconds(max(0, now - record.time)),
            took: .nanoseconds(max(0, record.duration))
        )
    }
}

extension CacheExplanation.Incident {
    fileprivate init(_ record: KeyHistory.Record, detail: String?, now: Int64) {
        let cause: CacheExplanation.Cause =
            switch record.cause {
            case .expired: .expired
            case .evicted: .evicted
            case .removed: .removed
            case .elsewhere: .changedElsewhere
            case .tag: .invalidatedByTag
            case .prefix: .invalidatedByPrefix
            case .all: .invalidatedByAll
            case .failed: .loadFailed
            case .abandoned: .loadAbandoned
            case .superseded: .loadSuperseded
            case .unwanted: .notStored
            }
        self.init(cause: cause, ago: .nanoseconds(max(0, now - record.time)), detail: detail)
    }
}

extension Cache {
    /// The number of loads in progress, abandoned loads and remembered failures.
    package var remembered: Int {
        self.typed.shards.reduce(0) { sum, shard in sum + shard.withLock { $0.table.loads.keys }.count }
    }

    /// The number of abandoned loaders that still run.
    package var lingeringLoaders: Int { self.core.counts.abandonedLoaders.load(ordering: .relaxed) }
}

extension AsyncCache {
    /// Explains what a read of a key would return now, including the tier and the lock of the key.
    ///
    /// Changes nothing, and does not count as a read. Needs one round trip to the tier, one more for an entry with
    /// tags, and one to the lock service at the same time. Reports services that do not respond, and throws no errors.
    ///
    /// - Parameter key: The key.
    /// - Returns: The explanation.
    public func explain(_ key: Key) async -> CacheExplanation { await self.core.explainWithTier(self.box(key)) }
}

extension CacheCore {
    /// Explains what a read of a key would return now, including the tier and the lock of the key if the cache has a
    /// tier.
    func explainWithTier(_ key: BoxedKey) async -> CacheExplanation {
        var explanation = self.explain(key)
        guard let tierClient = self.tierClient else { return explanation }
        let text = key.name
        async let lock = self.lock(of: text)
        explanation.tier = await tierClient.examine(text)
        explanation.lock = await lock
        return explanation
    }

    private func lock(of key: String) async -> CacheExplanation.Lock? {
        guard let tierClient = self.tierClient, tierClient.hasLoadGuard else { return nil }
        let resource = Resource(loadOf: key, in: self.name)
        do {
            var status = try await tierClient.loadLocks?.status(of: resource)
            if status == nil { status = try await self.service.claims?.status(of: key, in: self.name) }
            guard let status else { return nil }
            return .init(resource: resource, holders: status.holders, waiters: status.waiters.count, error: nil)
        } catch {
            return .init(resource: resource, holders: [], waiters: 0, error: ErrorLabel.of(error))
        }
    }
}

extension CacheService {
    /// Explains what a read of a key would return now, for tools that know only names.
    ///
    /// The same as ``Cache/explain(_:)`` and ``AsyncCache/explain(_:)``.
    ///
    /// - Parameters:
    ///   - key: The text of the key (``CacheKey/cacheKey``).
    ///   - cache: The name of the cache.
    /// - Returns: The explanation.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` when there is no such cache or key.
    public func explain(_ key: String, in cache: String) async throws -> CacheExplanation {
        guard let served = self.state.withLock({ $0.caches[cache] }) else {
            throw CacheError(.invalidArgument, "there is no cache \(cache) in this process")
        }
        guard let boxed = served.memory.key(withText: key) else {
            throw CacheError(.invalidArgument, "\(key) is not the text of a key of \(cache)")
        }
        return await served.explainWithTier(boxed)
    }
}

extension TierClient {
    /// Describes the entry of a key in the tier.
    fileprivate func examine(_ text: String) async -> CacheExplanation.Tier {
        let name = self.tier.name
        guard (try? CacheLimits.check([text], in: self.namespace)) != nil else {
            return CacheExplanation.Tier(name: name, standing: .unshareable)
        }
        do {
            return try await self.tier.tier.retryingOnFailover {
                let pending = self.recovery.pending
                let reading = try await self.tier.request(.read) {
                    try await $0.read([text], in: self.namespace, for: .inspection)
                }
                let verdicts = try await reading.verdicts(
                    on: [text],
                    in: self.known,
                    pending: pending
                ) { tags in
                    try await self.tier.request(.read) { try await $0.marks(of: tags, in: self.namespace) }
                }
                return self.describe(reading.entries.first ?? .absent, verdict: verdicts.first ?? .nothing, for: text)
            }
        } catch {
            return CacheExplanation.Tier(name: name, standing: .unavailable(ErrorLabel.of(error)))
        }
    }

    private func describe(_ entry: TierEntry, verdict: EntryVerdict, for text: String) -> CacheExplanation.Tier {
        let content = Result { () throws(EntryRejection) in try self.content(verdict, for: text) }
        let isNegative = (try? content.get())?.isNegative == true
        let metadata = verdict.envelope.map { self.metadata(of: $0, isNegative: isNegative) }
        var standing = CacheExplanation.Tier.Standing(
            verdict,
            freshness: metadata.map { EntryFreshness($0, age: entry.age.nanoseconds) }
        )
        var rejection: ValueRejection?
        if case .failure(let error) = content {
            standing = .unreadable(error.detail)
            rejection = error.reason
        }
        let revealed = verdict.envelope.map { (try? self.names?.revealing($0)) ?? $0 }
        if case .invalidated(.tag(let name)) = standing, let tags = revealed?.tags,
            let index = self.storedNames(of: tags).firstIndex(of: name)
        {
            standing = .invalidated(.tag(tags[index]))
        }
        var result = CacheExplanation.Tier(name: self.tier.name, standing: standing)
        result.rejection = rejection
        result.version = entry.version
        result.age = entry.age
        result.size = entry.payload?.count ?? 0
        result.holdOff = entry.holdOff
        guard let envelope = revealed, let metadata else { return result }
        result.codec = envelope.codec
        result.isNegative = envelope.isNotFound
        result.freshFor = metadata.freshFor == .max ? nil : .nanoseconds(metadata.freshFor) - entry.age
        result.loadTime = envelope.loadTime > 0 ? .nanoseconds(envelope.loadTime) : nil
        result.writer = envelope.writer.isEmpty ? nil : envelope.writer
        result.tags = envelope.tags
        result.entityTag = envelope.entityTag
        return result
    }
}

extension CacheExplanation.Tier.Standing {
    fileprivate init(_ verdict: EntryVerdict, freshness: EntryFreshness?) {
        switch verdict {
        case .nothing, .unreadable: self = .absent
        case .tombstone: self = .removed
        case .entry(_, let invalidation?): self = .invalidated(invalidation.scope)
        case .entry(_, nil):
            switch freshness ?? .over {
            case .fresh: self = .fresh
            case .revalidating: self = .revalidating
            case .stale, .over: self = .stale
            }
        }
    }
}

extension Cache {
    /// The number of tags that are remembered, some unused ones included.
    package var rememberedTags: Int { self.core.generations.tagCount }
}
