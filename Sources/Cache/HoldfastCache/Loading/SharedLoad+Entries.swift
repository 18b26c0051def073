// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

// What an entry of the tier means for a load, and the entry that a loaded value becomes.
extension SharedLoad {
    // MARK: - What was read

    /// Notes what a read has found, and returns the result if that ends the load.
    func result(of found: TierClient.Finding, for item: inout Item) -> LoadResult? {
        let load = item.load
        let isFirst = item.lookup == nil
        let required = load.requiredTags
        let usable = self.tierClient.lookup(found, requiring: required)
        // The next entry keeps the tags of this one, or their readers would replace it in turn.
        if case .found(let lacking) = found, case .nothing = usable {
            load.withState { $0.requiredTags.formUnion(lacking.metadata.tags) }
        }
        var lookup = self.limitingAge(usable, of: item)
        if case .found(let value) = lookup, value.isInvalidated {
            if let result = self.result(ofInvalidated: value, for: item) { return result }
            lookup = .nothing(value.keyState)
        }
        let awaited = self.awaitedValue(in: lookup, of: item)
        item.lookup = lookup
        item.needsRead = false
        load.withState { $0.seenVersion = lookup.keyState?.version ?? 0 }
        self.core.dropUnconfirmed(load.key, by: lookup, since: item.generation)
        var result = awaited.map(self.result(of:)) ?? self.result(of: lookup, for: load)
        // To find the same again is no further miss, and the load after a probe counts its own.
        if isFirst && !load.purpose.isProbe || result != nil || lookup.keyState == nil { self.core.count(lookup) }
        guard result?.source == .tier else { return result }
        result?.generation = item.generation
        // Memory keeps the entry of a program in another language with the tags of its readers.
        if result?.settings.tags.isEmpty == true { result?.settings.require(required, following: self.core.followed) }
        return result
    }

    /// The result for a value that is invalid on arrival, if it was valid at the time of an earlier read.
    private func result(ofInvalidated value: TierValue, for item: Item) -> LoadResult? {
        guard value.freshness == .fresh || self.awaitedValue(in: .found(value), of: item) != nil,
            let generation = item.history.lastValidGeneration(of: value)
        else { return nil }
        var result = self.result(of: value)
        result.generation = generation
        result.isOutdated = true
        self.core.count(.found(value))
        return result
    }

    /// Makes an entry that was written during a load no older than that load.
    ///
    /// Servers that count whole seconds round ages up. Each process that waited for a short-lived value would otherwise
    /// find it expired, and load it again.
    private func limitingAge(_ lookup: TierClient.Finding, of item: Item) -> TierClient.Finding {
        guard case .found(var value) = lookup, let before = item.lookup?.keyState?.version,
            value.keyState.version > before
        else { return lookup }
        let elapsed = self.core.now - item.load.startedAt
        // A much older entry was hidden from the first read, for example on a server that was away.
        guard value.age <= elapsed.after(self.tierClient.tier.tier.timeUncertainty) else { return lookup }
        value.age = min(value.age, elapsed)
        return .found(value)
    }

    /// Returns a value that was written during the load, and has expired before this process could fetch it.
    ///
    /// Like a caller that joins a load, the process takes it. Otherwise all would load it, one after the other.
    private func awaitedValue(in lookup: TierClient.Finding, of item: Item) -> TierValue? {
        guard self.level == .memory, case .found(let value) = lookup, let before = item.lookup?.keyState?.version,
            value.keyState.version > before, value.freshness != .fresh, value.metadata.durations != nil,
            value.age <= min(self.core.now - item.load.startedAt, Self.handOverTime.nanoseconds)
        else { return nil }
        return value
    }

    /// The result of a load that the tier or memory can answer; `nil` when the key has to be loaded.
    private func result(of lookup: TierClient.Finding, for load: Load) -> LoadResult? {
        let isBackground = load.purpose.isBackground
        switch lookup {
        case .nothing:
            load.setFallback(nil)
            return nil
        case .unreadable:
            load.setFallback(nil)
            guard self.level == .memory, let content = self.core.reclaim(load.key) else { return nil }
            return self.batch.result(.success(content), from: .reclaimed)
        case .found(let value):
            switch value.freshness {
            case .fresh where self.level != .source && self.isNewEnough(value, for: load):
                return self.result(of: value)
            case .revalidating where !isBackground && !self.context.isWarming && self.level == .memory:
                var result = self.result(of: value)
                result.needsRefresh = true
                return result
            default:
                self.setFallback(value, of: load)
                return nil
            }
        case .unavailable:
            guard !isBackground, self.level == .memory else { return nil }
            // While the tier is down, memory keeps the load off the source.
            if let content = self.core.unexpired(load.key) {
                return self.batch.result(.success(content), from: .memory)
            }
            if let kept = self.core.keptValue(load.key) { load.setFallback(kept.stale, until: kept.until) }
            return nil
        }
    }

    /// Whether a fresh entry of the tier ends a load.
    ///
    /// A refresh ahead of expiry has to replace the entry, unless another process has loaded the key since, or the
    /// entry is not yet due by the options of this load.
    private func isNewEnough(_ value: TierValue, for load: Load) -> Bool {
        guard load.purpose.isBackground, !value.content.isNegative else { return true }
        if let old = load.stale?.version, value.keyState.version > old { return true }
        let now = self.core.now
        return Lifetime(value.metadata, age: value.age, options: self.options, now: now).refreshAt > now
    }

    /// An entry of the tier as the result of a load.
    private func result(of value: TierValue) -> LoadResult {
        var result = self.batch.result(.success(value.content), from: .tier)
        result.settings.tags = Set(value.metadata.tags)
        result.settings.entityTag = value.metadata.entityTag
        result.version = value.keyState.version
        result.lifetime = Lifetime(value.metadata, age: value.age, options: self.options, now: self.core.now)
        // The absence of a value is not refreshed ahead of its expiry.
        if value.content.isNegative { result.lifetime?.refreshAt = .max }
        return result
    }

    // MARK: - Stale values

    /// Provides a stale value of the tier to the callers, for when the load takes too long.
    private func setFallback(_ value: TierValue, of load: Load) {
        let kept = value.metadata.keptFor
        // Callers may have joined after an invalidation that the read has not seen.
        guard let stale = self.staleValue(value, of: load),
            self.core.generations.admits(load.generation, tags: Set(stale.tags))
        else { return }
        load.setFallback(stale, until: kept == .max ? .max : self.core.now.after(.nanoseconds(kept - value.age)))
    }

    /// The stale value for a loader, which must be valid now because the loader can store it again.
    ///
    /// The last read of the tier decides, since memory may have missed a removal; without one, memory does.
    func staleValue(for item: Item) -> StaleValue? {
        switch item.lookup {
        case .nothing?, .unreadable?: return nil
        case .found(let found)?:
            let tags = self.core.generations.tags(Set(found.metadata.tags))
            guard item.load.changes == item.changes,
                self.core.generations.admits(item.generation, keyText: item.name, tags: tags)
            else { return nil }
            return self.staleValue(found, of: item.load)
        case .unavailable?, nil:
            let stale = self.batch.staleValue(of: item.load)
            return self.options.memoryTimeToLive == nil ? stale : stale?.with(durations: nil)
        }
    }

    /// A valid entry of the tier as a stale value; `nil` if it may not be served any more.
    private func staleValue(_ found: TierValue, of load: Load) -> StaleValue? {
        guard found.content.hasValue, found.freshness != .over else { return nil }
        // An entry that was expired explicitly has lost its lifetime, and a hold-off has shortened it.
        let durations = found.metadata.durations ?? (self.options.memoryTimeToLive == nil ? load.stale?.durations : nil)
        return StaleValue(
            found.content,
            age: .nanoseconds(found.age),
            labels: (found.metadata.entityTag, found.metadata.tags),
            durations: found.metadata.holdOff > 0 ? nil : durations,
            version: found.keyState.version
        )
    }

    /// The stale entry of the tier as the result of a load.
    ///
    /// No load begins for ``CacheOptions/errorBackoff``.
    func keptResult(for item: Item, because reason: CacheEvent.StaleReason) -> LoadResult? {
        guard self.level == .memory, case .found(let value)? = item.lookup, value.freshness != .over else { return nil }
        var result = self.result(of: value)
        result.lifetime?.retryAt = self.core.now.after(self.options.errorBackoff)
        self.core.countStale(reason, of: item.load.key)
        return result
    }

    // MARK: - Without a value

    func cancellation(from source: LoadResult.Source = .nowhere) -> LoadResult {
        self.batch.result(.failure(CancellationError()), from: source)
    }

    /// The result of a load whose claim has failed; `nil` when the options allow to load without one.
    func result(withoutClaim error: any Error, for item: Item) -> LoadResult? {
        guard !Task.isCancelled else { return self.cancellation() }
        switch self.options.lockOutage {
        case .proceedLocally: break
        case .serveStale where self.level != .memory || !item.hadValue: break
        case .serveStale, .fail:
            // Callers with a stale value return that instead of the error.
            let message = "the lock for a load of \(self.core.name) is unavailable"
            let failure = CacheError(.lockUnavailable, message, underlying: error)
            let kept = item.load.stale == nil ? self.keptResult(for: item, because: .lockOutage) : nil
            return kept ?? self.batch.result(.failure(failure), from: .nowhere)
        }
        self.core.countMissingLock(error)
        return nil
    }

    // MARK: - What is written

    /// The write of a loaded value to the tier; `nil` when it must not be written.
    func tierWrite(of result: inout LoadResult, for item: Item) -> TierWrite? {
        let load = item.load
        guard let lookup = item.lookup else {
            result.isUnshared = true
            return nil
        }
        guard case .success(let content) = result.content else {
            // Callers with a stale value return that instead of the error.
            if load.stale == nil, !Task.isCancelled { result = self.keptResult(for: item, because: .error) ?? result }
            return nil
        }
        // With write-behind, the entry may be a change of another process that the source does not have yet.
        if self.level == .source, self.core.writesBehind, case .found(let found) = lookup, found.freshness == .fresh {
            result.isOutdated = true
        }
        guard result.settings.keeps(isNegative: content.isNegative), !result.isOutdated, let keyState = lookup.keyState
        else { return nil }
        // Changes before the claim are included in what was read and loaded after it.
        guard load.changes == (item.grant != nil ? item.changes : 0) else { return nil }
        let now = self.core.now
        // The tier may have removed the tombstones of earlier removals by then.
        guard now <= load.deadline else { return nil }
        let metadata = self.metadata(of: &result, isNegative: content.isNegative, over: keyState, for: load, at: now)
        var renewed: TierValue?
        if result.settings.isRenewal, case .found(let present) = lookup { renewed = present }
        guard self.mayShare(result, of: item, at: now), self.tierClient.mayReplace(lookup),
            var write = try? self.tierClient.write(
                encoded: self.tierClient.encode(content, renewing: renewed),
                for: item.name,
                metadata: metadata,
                generation: keyState.generation,
                if: .version(keyState.version)
            )
        else {
            self.core.counts.withLock { $0.unshared &+= 1 }
            self.core.service.observe(.unshared(cache: self.core.name))
            result.version = keyState.version
            result.isUnshared = true
            return nil
        }
        if let grant = item.grant {
            write.token = grant.token.rawValue
            write.timeToLive = max(write.timeToLive, Self.handOverTime)
        }
        // A first load replaces nothing in other processes, and those that wait learn of it by the claim.
        if case .nothing = lookup { result.isAnnounced = item.hadValue || self.level == .source }
        return write.expendable
    }

    /// Whether other processes can rely on a loaded value.
    private func mayShare(_ result: borrowing LoadResult, of item: Item, at now: Int64) -> Bool {
        // Early 0.1.0 cannot read entries with other tags.
        guard (try? CacheOptions.check(result.settings.tags)) != nil else { return false }
        // The tier cannot tell whether a part in the memory of this process has missed an invalidation.
        guard !result.settings.tags.contains(CacheLimits.localTag) else { return false }
        // A `set` refuses earlier loads only for the timeout of the cache.
        return now <= item.readAt.after(nanoseconds: self.core.policy.hardTimeout)
    }

    /// Gives a loaded value its lifetime, and returns that as the tier keeps it.
    private func metadata(
        of result: inout LoadResult,
        isNegative: Bool,
        over keyState: KeyState,
        for load: Load,
        at now: Int64
    ) -> EntryMetadata {
        let policy = result.settings.policy
        // With a journal, readers tell a loaded entry from a written one by this time.
        let loadTime = max(now - load.startedAt, self.core.writesBehind ? 1 : 0)
        var generator = SystemRandomNumberGenerator()
        let lifetime = Lifetime(policy.rule, isNegative: isNegative, now: now, loadTime: loadTime, using: &generator)
        var metadata = EntryMetadata(
            lifetime,
            now: now,
            loadTime: loadTime,
            entityTag: result.settings.entityTag,
            tags: result.settings.tags
        )
        .holdingOff(for: keyState.holdOff(at: now), freshForAtMost: self.tierClient.loadLease)
        if policy.options.choosesLifetime(isNegative: isNegative) { metadata.lifetime = .chosen }
        result.lifetime =
            metadata.holdOff > 0 ? Lifetime(metadata, age: 0, options: policy.options, now: now) : lifetime
        return metadata
    }
}
