// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Ends the load of one key: updates memory, tells the other processes, and resumes the callers.
///
/// A loaded value is not stored when the key was changed or invalidated during the load; callers still get it.
struct LoadCompletion {
    let cache: any ErasedCache
    let load: InFlightLoad
    let result: LoadResult
    /// When the load ended.
    let now: Int64
    /// How long it has taken.
    let loadTime: Int64

    /// The shortest time before another process is asked again whether it has finished a load.
    private static var shortestPause: Duration { .milliseconds(100) }

    private var key: BoxedKey { self.load.key }
    private var options: CacheOptions { self.result.settings.options }
    private var generation: UInt64 { self.result.generation ?? self.load.generation }

    /// What the load says about the source; a loader can be cancelled with the request that it serves.
    private var outcome: CallOutcome {
        switch (self.result.source, self.result.content) {
        case _ where self.load.isComplete: .neutral
        case (.loader, .success): .succeeded
        case (.loader, .failure(let error)), (.refused, .failure(let error)): self.cache.calls.outcome(of: error)
        default: .neutral
        }
    }

    /// Ends the load.
    func run() {
        self.load.resultGeneration.store(self.generation, ordering: .relaxed)
        self.cache.countEnd(of: self.load, as: self.outcome)
        guard self.result.source != .otherProcess else { return self.leaveToOtherProcess() }
        switch self.result.content {
        case .success(let content): self.succeed(with: content)
        case .failure(let error): self.fail(with: error)
        }
    }

    // MARK: - A value, or the fact that there is none

    private func succeed(with content: BoxedContent) {
        var wasAbandoned = false
        if self.result.source == .memory || self.result.source == .reclaimed {
            // An entry that the tier could not confirm still needs revalidation.
            wasAbandoned = self.cache.access(self.key) { _, table in table.loads.end(self.load) }
        } else if let written = self.result.change, let tierClient = self.cache.tierClient {
            var change = TierChange(self.cache, tierClient: tierClient, since: self.load.startedAt)
            change.isAnnounced = self.result.isAnnounced
            change.commit(written, of: self.key) { wasAbandoned = self.store(content) }
        } else {
            wasAbandoned = self.store(content)
        }
        if self.result.source == .memory { self.cache.countStale(.tierOutage, of: self.key) }
        let duration = Duration.nanoseconds(self.loadTime)
        let isLoaded = self.result.source == .loader
        let callers = self.load.callers
        self.cache.counts.withLock { counts in
            counts.ended(self.load, wasAbandoned: wasAbandoned)
            counts.spared.furtherCallers += Int64(callers - 1)
            guard isLoaded else { return }
            counts.loads &+= 1
            if self.result.settings.isAdjusted { counts.adjusted &+= 1 }
            counts.loadTimes.record(duration)
        }
        if isLoaded {
            self.cache.groups?.count(self.key) { group in
                group.loads &+= 1
                group.loadTimes.record(duration)
            }
        }
        self.load.entityTag = self.result.settings.entityTag
        self.load.complete(.content(content))
        guard isLoaded else { return }
        self.cache.service.observe(
            .loaded(cache: self.cache.name, duration: duration, isBackground: self.load.isBackground)
        )
    }

    /// Stores the value, unless memory has a newer one or the key was invalidated during the load.
    ///
    /// - Returns: Whether the load had been abandoned.
    private func store(_ content: BoxedContent) -> Bool {
        let (cache, key, hash, load, now) = (self.cache, self.key, self.key.hash, self.load, self.now)
        let settings = self.result.settings
        let isNegative = content.isNegative
        let isCached = settings.keeps(isNegative: isNegative)
        let tags = load.tags?.ifNamed(settings.options.tags) ?? cache.generations.tags(settings.options.tags)
        load.carry(tags)
        let weight = isCached ? cache.weight(of: key, content: content) : 0
        var isSuperseded = false
        let wasAbandoned = cache.access(key) { entry, table in
            let wasAbandoned = table.loads.end(load)
            guard isCached else {
                if !wasAbandoned, !load.isSuperseded {
                    self.delayNextLoad(of: &entry)
                    if load.requirement.level == .source {
                        entry.edit = .remove(.init(.removed, at: now))
                    }
                }
                table.history.note(.init(.unwanted, at: now), of: hash)
                return wasAbandoned
            }
            // A value that is not in the tier is older than everything in the tier.
            let version = self.result.version ?? (cache.tierClient == nil ? table.nextVersion() : 0)
            let hasNewer =
                (wasAbandoned || cache.tierClient != nil) && self.isNewer(entry.present?.record, than: version)
            guard !self.result.isOutdated, !load.isSuperseded, !hasNewer,
                cache.generations.admits(self.generation, keyText: cache.text(of: key), tags: tags)
            else {
                table.history.note(.init(.superseded, at: now), of: hash)
                isSuperseded = true
                return wasAbandoned
            }
            let lifetime =
                self.result.lifetime
                ?? table.lifetime(
                    LifetimeRule(settings.options),
                    isNegative: isNegative,
                    now: now,
                    loadTime: self.loadTime
                )
            let attributes = EntryTable.Attributes(
                weight: weight,
                version: version,
                generation: self.generation,
                storedAt: now,
                lifetime: cache.tierClient == nil
                    ? lifetime : cache.lifetimeInMemory(of: lifetime, options: settings.options, at: now),
                tags: tags,
                entityTag: settings.entityTag,
                origin: self.result.source == .tier ? .tier : .loader
            )
            entry.edit = .store(content, attributes)
            if self.result.source != .writeQueue {
                table.loadHistory.note(hash, leader: self.result.leader, at: now, duration: self.loadTime)
            }
            return wasAbandoned
        }
        if isSuperseded {
            cache.counts.withLock { $0.superseded &+= 1 }
            cache.service.observe(.loadSuperseded(cache: cache.name))
        }
        return wasAbandoned
    }

    /// Whether the entry in memory was stored during the load, or is a newer version of the same tier.
    private func isNewer(_ present: MemoryRecord?, than version: UInt64) -> Bool {
        guard let present else { return false }
        // A value that was loaded without the tier has no version to compare.
        return present.storedAt > self.load.startedAt
            || present.version > version && (self.result.version != nil || self.cache.tierClient == nil)
    }

    /// Keeps readers from starting a load each while they get a stale value and loaded values are not cached.
    private func delayNextLoad(of entry: inout EntryAccess) {
        let until = self.now.after(max(self.options.errorBackoff, Self.shortestPause))
        entry.changeLifetime { if $0.revalidateUntil > self.now { $0.retryAt = until } }
    }

    // MARK: - An error

    private func fail(with error: any Error) {
        let wasAbandoned = self.remember(error)
        let hasFailed = self.result.source == .loader && !self.load.isCancelledEarly.load(ordering: .relaxed)
        self.cache.counts.withLock { counts in
            counts.ended(self.load, wasAbandoned: wasAbandoned)
            if hasFailed { counts.loadFailures &+= 1 }
        }
        if hasFailed { self.cache.groups?.count(self.key) { $0.loadFailures &+= 1 } }
        self.load.complete(.failure(error))
        guard hasFailed else { return }
        let duration = Duration.nanoseconds(self.loadTime)
        self.cache.service.observe(.loadFailed(cache: self.cache.name, duration: duration, error: error))
    }

    /// Remembers the error for ``CacheOptions/errorBackoff``, so that the next load does not start at once.
    ///
    /// - Returns: Whether the load had been abandoned.
    private func remember(_ error: any Error) -> Bool {
        // A limit may admit the next load at once.
        let backoff = self.result.source == .refused ? .zero : self.options.errorBackoff
        return self.cache.access(self.key) { entry, table in
            let wasAbandoned = table.loads.end(self.load)
            if !wasAbandoned {
                table.history.note(.init(.failed, at: self.now, detail: ErrorLabel.of(error)), of: self.key.hash)
            }
            // Other readers may not need the source at all.
            let level = self.load.requirement.level
            guard !wasAbandoned, !self.load.isSuperseded, !self.load.isPrefetch, level != .source, backoff > .zero
            else {
                return wasAbandoned
            }
            let jitter = Double.random(in: 0.75...1.25, using: &table.generator)
            let until = self.now.after(.nanoseconds(Int64(min(Double(backoff.nanoseconds) * jitter, 9.2e18))))
            if let record = entry.present?.record, record.lifetime.keptUntil > self.now {
                entry.changeLifetime { $0.retryAt = until }
                // Confirmed reads take no stale value, so they need the error.
                if level == .memory { return wasAbandoned }
            }
            if !(error is CancellationError) {
                // A cancelled loader says nothing about the next load.
                entry.forgotten = table.loads.remember(LoadFailure(error, of: self.load, until: until))
            }
            return wasAbandoned
        }
    }

    /// Keeps the value in memory for now, because another process is loading the key.
    private func leaveToOtherProcess() {
        let until = self.now.after(max(self.options.errorBackoff, Self.shortestPause))
        let wasAbandoned = self.cache.access(self.key) { entry, table in
            entry.changeLifetime { $0.retryAt = until }
            return table.loads.end(self.load)
        }
        self.cache.counts.withLock { $0.ended(self.load, wasAbandoned: wasAbandoned) }
        self.load.complete(.failure(CancellationError()))
    }
}

/// The result of the load of one key.
struct LoadResult: Sendable {
    /// Where a value comes from.
    enum Source: Sendable, Hashable {
        /// The loader.
        case loader
        /// The shared tier.
        case tier
        /// Memory, because the tier is down and cannot confirm the value.
        case memory
        /// Memory, because only another version of the program can read the entry in the tier.
        case reclaimed
        /// A queued write, which the source may not have yet.
        case writeQueue
        /// Nowhere yet: another process is loading the key, and the entry in memory is kept for now.
        case otherProcess
        /// Nowhere: too many loaders run.
        case refused
        /// Nowhere: the loader was not called.
        case nowhere
    }

    /// The result for the callers.
    var content: Result<BoxedContent, any Error>
    /// The settings of the loader.
    var settings: LoaderSettings
    /// Where the value comes from.
    var source = Source.loader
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
    /// The change of the tier, and whether the other processes are told of it.
    var change: BusMessage.Change?
    var isAnnounced = true

    /// Creates a result.
    init(
        _ content: Result<BoxedContent, any Error>,
        settings: LoaderSettings,
        from source: Source = .loader
    ) {
        self.content = content
        self.settings = settings
        self.source = source
    }

    /// Which process called the loader.
    var leader: LoadHistory.Leader { self.source == .tier ? .tier : .own(self.grant?.owner, self.grant?.token) }

    /// Applies the reply of the tier to the write of the value.
    mutating func note(_ reply: TierWriteReply?, toWriteOf name: String) {
        switch reply {
        case .written(let version)?:
            self.version = version
            // Other processes keep their stale values after a refresh, and drop them after a change.
            self.change =
                self.settings.endsStaleValue
                ? .changed(key: name, version: version) : .refreshed(key: name, version: version)
        case .refused?: self.isOutdated = true
        case nil: break
        }
    }
}
