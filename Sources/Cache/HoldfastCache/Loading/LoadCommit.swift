// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// The result of the load of one key.
struct LoadResult: Sendable {
    /// Where a value comes from.
    enum Source: Sendable {
        case loader
        case tier
        /// Memory, because the tier is down and cannot confirm the value.
        case memory
        /// Memory, because only another version of the program can read the entry in the tier.
        case reclaimed
        /// A queued write, which the source may not have yet.
        case writeQueue
        /// Nowhere yet: another process is loading the key, and the entry in memory is kept for now.
        case otherProcess
        /// Nowhere: the callers decide about the key again.
        case withdrawal
        /// Nowhere: too many loaders run.
        case refused
        /// Nowhere: the loader was not called.
        case nowhere
    }

    /// The result for the callers.
    var content: Result<BoxedContent, any Error>
    var settings: LoaderSettings
    var source: Source
    /// The version in the tier; `nil` for a version of this process.
    var version: UInt64?
    /// The invalidation generation up to which the result is valid; `nil` for that in which the load began.
    var generation: UInt64?
    /// The claim under which the loader was called.
    var grant: LoadGuard.Grant?
    /// The lifetime, if it is known already.
    var lifetime: Lifetime?
    /// Whether the tier has a newer value, or a tag was invalidated, so that this value is not stored.
    var isOutdated = false
    /// Whether that tag may be inherited, so that not even the processes that wait get the value.
    var hasOutdatedParts = false
    /// Whether the value is a stale one of the tier, which the next read refreshes.
    var needsRefresh = false
    /// Whether the tier cannot have the value, or has no room for it.
    var isUnshared = false
    /// Whether the tier has taken the value, and whether the other processes are told of that.
    var isWritten = false
    var isAnnounced = true
}

// The end of a load: updates memory, tells the other processes, and resumes the callers.
//
// A loaded value is not stored when the key was changed or invalidated during the load; callers still get it.
extension CacheCore {
    /// The shortest time before a key is loaded again whose last load has left its stale value in place.
    private static var shortestPause: Duration { .milliseconds(100) }

    func commit(_ result: borrowing LoadResult, of load: Load) {
        let now = self.now
        guard result.source != .withdrawal, result.source != .otherProcess else {
            let pause = result.source == .otherProcess ? self.pause(after: result) : nil
            self.access(load.key) { entry, table in
                if let pause { entry.changeLifetime { $0.retryAt = now.after(pause) } }
                _ = table.loads.end(load)
            }
            return load.complete(.withdrawn, because: .done)
        }
        switch result.content {
        case .success(let content): self.succeed(load, with: content, result: result, at: now)
        case .failure(let error): self.fail(load, with: error, result: result, at: now)
        }
    }

    private func pause(after result: borrowing LoadResult) -> Duration {
        max(result.settings.policy.options.errorBackoff, Self.shortestPause)
    }

    // MARK: - A value, or the fact that there is none

    private func succeed(_ load: Load, with content: BoxedContent, result: borrowing LoadResult, at now: Int64) {
        var outcome = Load.Outcome(
            ending: .content(content),
            tags: load.tags,
            entityTag: result.settings.entityTag,
            generation: result.generation ?? load.generation,
            needsRefresh: result.needsRefresh
        )
        var wasAbandoned = false
        if result.source == .memory || result.source == .reclaimed {
            // An entry that the tier could not confirm still needs revalidation.
            wasAbandoned = self.access(load.key) { _, table in table.loads.end(load) }
            if result.source == .memory { self.countStale(.tierOutage, of: load.key) }
        } else {
            outcome.tags = outcome.tags?.ifNamed(result.settings.tags) ?? self.generations.tags(result.settings.tags)
            var entry = NewEntry(content, for: load.key, in: self, generation: outcome.generation, tags: outcome.tags)
            entry.version = result.version
            entry.entityTag = result.settings.entityTag
            entry.origin = result.source == .tier ? .tier : result.isUnshared ? .unshared : .loader
            if result.isWritten, let version = result.version, let tierClient = self.tierClient {
                var change = TierChange(self, tierClient: tierClient, since: load.startedAt)
                change.isAnnounced = result.isAnnounced
                // Other processes keep their stale values after a refresh, and drop them after a change.
                let message: BusMessage.Change =
                    result.settings.endsStaleValue
                    ? .changed(key: load.key.name, version: version) : .refreshed(key: load.key.name, version: version)
                change.commit(message, of: load.key) { [result = copy result] in
                    wasAbandoned = self.store(entry, of: load, result: result, at: now)
                }
            } else {
                wasAbandoned = self.store(entry, of: load, result: result, at: now)
            }
        }
        let isLoaded = result.source == .loader
        let duration = Duration.nanoseconds(now - load.startedAt)
        if isLoaded, !wasAbandoned { self.calls.count(.load, begunAt: load.startedAt, as: .succeeded) }
        self.countSuccess(of: load, loadTime: isLoaded ? duration : nil, isAdjusted: result.settings.isAdjusted)
        load.complete(outcome, because: .done)
        guard isLoaded else { return }
        self.service.observe(.loaded(cache: self.name, duration: duration, isBackground: load.purpose.isBackground))
    }

    /// Stores the value, unless memory has a newer one or the key was invalidated during the load.
    ///
    /// - Returns: Whether the load had been abandoned.
    private func store(_ new: NewEntry, of load: Load, result: LoadResult, at now: Int64) -> Bool {
        let hash = load.key.hash
        let loadTime = now - load.startedAt
        var isSuperseded = false
        let wasAbandoned = self.access(load.key) { entry, table in
            let wasAbandoned = table.loads.end(load)
            let isChanged = load.changes > 0
            guard result.settings.keeps(isNegative: new.content.isNegative) else {
                if !wasAbandoned, !isChanged { self.keepFormerEntry(&entry, after: load, result: result, at: now) }
                table.history.note(.init(.unwanted, at: now), of: hash)
                return wasAbandoned
            }
            let hasNewer = (wasAbandoned || self.isShared) && self.isNewer(entry.present?.record, than: new, of: load)
            let policy = result.settings.policy
            let lifetime =
                result.lifetime
                ?? table.lifetime(policy.rule, isNegative: new.content.isNegative, now: now, loadTime: loadTime)
            let inMemory =
                self.isShared ? self.lifetimeInMemory(of: lifetime, options: policy.options, at: now) : lifetime
            isSuperseded =
                result.isOutdated || isChanged || hasNewer
                || !self.commit(new, lifetime: inMemory, at: now, to: &entry, in: &table)
            if isSuperseded {
                table.history.note(.init(.superseded, at: now), of: hash)
            } else if result.source != .writeQueue {
                let leader: LoadHistory.Leader =
                    result.source == .tier ? .tier : .own(result.grant?.owner, result.grant?.token)
                table.loadHistory.note(hash, leader: leader, at: now, duration: loadTime)
            }
            return wasAbandoned
        }
        if isSuperseded {
            self.counts.withLock { $0.superseded &+= 1 }
            self.service.observe(.loadSuperseded(cache: self.name))
        }
        return wasAbandoned
    }

    /// Whether the entry in memory was stored during the load, or is a newer version of the same tier.
    private func isNewer(_ present: MemoryRecord?, than new: borrowing NewEntry, of load: Load) -> Bool {
        guard let present else { return false }
        // A value that was loaded without the tier has no version to compare.
        return present.storedAt > load.startedAt || present.version > new.version ?? .max
    }

    /// Follows a value that is not cached: readers of a stale entry must not start a load each.
    private func keepFormerEntry(_ entry: inout EntryAccess, after load: Load, result: LoadResult, at now: Int64) {
        guard load.purpose.requirement.level != .source else {
            entry.edit = .remove(.init(.removed, at: now))
            return
        }
        let until = now.after(self.pause(after: result))
        entry.changeLifetime { if $0.revalidateUntil > now { $0.retryAt = until } }
    }

    // MARK: - An error

    private func fail(_ load: Load, with error: any Error, result: borrowing LoadResult, at now: Int64) {
        // A limit may admit the next load at once.
        let backoff = result.source == .refused ? .zero : result.settings.policy.options.errorBackoff
        let wasAbandoned = self.remember(error, of: load, for: backoff, at: now)
        if !wasAbandoned, !load.isComplete, result.source == .loader || result.source == .refused {
            self.countEnd(of: load, as: self.calls.outcome(of: error))
        }
        let hasFailed = result.source == .loader && !load.withState { $0.isCancelledEarly }
        if hasFailed {
            self.counts.withLock { $0.loadFailures &+= 1 }
            self.groups?.count(load.key) { $0.loadFailures &+= 1 }
        }
        let outcome = Load.Outcome(
            ending: .failure(error),
            tags: load.tags,
            entityTag: load.function?.entityTag,
            generation: result.generation ?? load.generation
        )
        load.complete(outcome, because: .done)
        guard hasFailed else { return }
        self.service.observe(.loadFailed(cache: self.name, duration: .nanoseconds(now - load.startedAt), error: error))
    }

    /// Remembers the error for ``CacheOptions/errorBackoff``, so that the next load does not start at once.
    ///
    /// - Returns: Whether the load had been abandoned.
    private func remember(_ error: any Error, of load: Load, for backoff: Duration, at now: Int64) -> Bool {
        self.access(load.key) { entry, table in
            guard !table.loads.end(load) else { return true }
            table.history.note(.init(.failed, at: now, detail: ErrorLabel.of(error)), of: load.key.hash)
            // Other readers may not need the source at all.
            let level = load.purpose.requirement.level
            guard load.changes == 0, !load.purpose.isPrefetch, level != .source, backoff > .zero else { return false }
            let jitter = Double.random(in: 0.75...1.25, using: &table.generator)
            let until = now.after(.nanoseconds(Int64(min(Double(backoff.nanoseconds) * jitter, 9.2e18))))
            if let record = entry.present?.record, record.lifetime.keptUntil > now {
                entry.changeLifetime { $0.retryAt = until }
                // Confirmed reads take no stale value, so they need the error.
                if level == .memory { return false }
            }
            // A cancelled loader says nothing about the next load.
            if !(error is CancellationError) {
                entry.forgotten = table.loads.remember(LoadFailure(error, of: load, until: until))
            }
            return false
        }
    }

    // MARK: - Counting

    /// Counts a load that has a value; it has a load time if its loader was called.
    private func countSuccess(of load: Load, loadTime: Duration?, isAdjusted: Bool) {
        let callers = load.withState { $0.outcome == nil ? $0.callers : 0 }
        self.counts.withLock { counts in
            counts.spared.furtherCallers += Int64(callers - 1)
            guard let loadTime else { return }
            counts.loads &+= 1
            if isAdjusted { counts.adjusted &+= 1 }
            counts.loadTimes.record(loadTime)
        }
        guard let loadTime else { return }
        self.groups?.count(load.key) { group in
            group.loads &+= 1
            group.loadTimes.record(loadTime)
        }
    }

    /// Counts the end of a load for the health of the source.
    func countEnd(of load: Load, as outcome: CallOutcome) {
        let hasFailed = self.calls.count(.load, begunAt: load.startedAt, as: outcome)
        if outcome == .left, !hasFailed { load.withState { $0.isCancelledEarly = true } }
    }
}
