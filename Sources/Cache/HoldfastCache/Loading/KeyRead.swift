// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// One caller's read of a key.
///
/// The value comes from memory, or from a load that the caller joins or begins.
struct KeyRead: Sendable {
    /// The caller's next step.
    enum Step: Sendable {
        /// Return a value that is in memory.
        case serve(BoxedContent)
        /// Wait for a load.
        case wait(InFlightLoad, caller: Int, stale: StaleValue?, Recheck? = nil)
    }

    /// How a step ends.
    enum Ending: Sendable {
        case content(BoxedContent)
        /// The load has timed out before the caller, or its result may be older than the call.
        case readAgain
        /// The result was invalidated before the call, and perhaps since too. The caller's timeout begins anew.
        case outdated(isChangingFast: Bool)
        /// The load waits for a lock that the caller holds.
        case blocked(Blockage)
    }

    /// The result of reading memory under the lock of a shard.
    ///
    /// ``lookUp(isFirst:as:isAdmitted:)`` handles it after the lock is released, and passes only the ``Step`` on.
    private enum MemoryResult: Sendable {
        /// Take a step without a new load.
        case proceed(Step, CacheEvent.StaleReason?)
        /// Begin a load.
        ///
        /// The caller waits for it, or returns the present value while the load runs in the background.
        case beginLoad(InFlightLoad, Step, stale: StaleValue?, CacheEvent.StaleReason?)
        case fail(any Error)
        case notRunning
    }

    /// A caller with less than 1/10 of its hard timeout left does not begin another load.
    private static var minimumShare: Int { 10 }

    let cache: any ErasedCache
    let key: BoxedKey
    private(set) var options: CacheOptions
    /// Loads this key alone.
    let loader: LoadOperation.Loader
    /// Whether this read is a prefetch.
    var isPrefetch = false
    /// Whether a load that this read begins takes turns with the other loads of its call.
    var isQueued = false
    /// The function with `@Cached` that reads; it must not get the result of another function.
    var function: FunctionFingerprint?
    /// What the read demands of a load; ``ConsistentRead`` has the steps before those of a strict read.
    var requirement = Requirement.none
    /// Whether the caller has waited for one load in vain, and that of another process would probably be no better.
    var isUrgent = false
    /// Whether the caller holds the write lock of the key, and so reads as under any other lock.
    var isUnderLock = false

    /// The tags of this key, which its options include.
    var ownTags: Set<String> = [] { didSet { self.options.tags.formUnion(self.ownTags) } }

    /// The tags that an entry must have for this read; the options of a prefetch are those of a read of another key.
    var requiredTags: Set<String> {
        self.isPrefetch || self.options.tags.isEmpty
            ? self.ownTags : self.cache.requiredTags(of: self.options).union(self.ownTags)
    }

    /// The description of a load that this read begins now.
    var origin: InFlightLoad.Origin {
        InFlightLoad.Origin(
            key: self.key,
            requirement: self.cache.requirement(self.requirement.level),
            tags: self.cache.generations.tags(self.options.tags),
            entityTag: self.function?.entityTag,
            isPrefetch: self.isPrefetch,
            isQueued: self.isQueued
        )
    }

    /// Returns the content of the key, at the level of the options.
    func content() async throws -> BoxedContent {
        try await self.cache.calls.counting(.read, askedToWait: self.options.hardTimeout) {
            try await self.readAtLevel()
        }
    }

    private func readAtLevel() async throws -> BoxedContent {
        let isUnderLock = self.isUnderLock || self.cache.isReadUnderLock
        guard !isUnderLock, self.options.consistency == .memory else {
            return try await self.readStrictly(isUnderLock: isUnderLock)
        }
        if let check = PartCheck(self.cache, level: .memory) {
            try await check.run(for: [self.key], options: self.options)
        }
        return try await self.readOrLoad()
    }

    /// Not inlined, because other reads would allocate its frame too.
    @inline(never)
    private func readStrictly(isUnderLock: Bool) async throws -> BoxedContent {
        var first = ConsistentRead(of: self.cache, options: self.options, isUnderLock: isUnderLock)
        first.function = self.function
        if let content = try await first.begin([self.key], tags: { _ in self.ownTags })[self.key] { return content }
        var read = self
        read.requirement = first.requirement
        return try await read.readOrLoad()
    }

    private func readOrLoad() async throws -> BoxedContent {
        var deadline: Int64?
        var read = self
        while true {
            let id = self.cache.service.nextLoad()
            let isFirst = deadline == nil
            let (step, request) = try await read.lookUp(isFirst: isFirst, as: id)
            if let request {
                await LoadOperation(for: self.cache, requests: [request], options: self.options, loader: self.loader)
                    .start()
            }
            let end = deadline ?? self.deadline(of: step, as: id)
            var ending = try await self.finish(step, by: end, isFirst: isFirst)
            while case .blocked(let blockage) = ending {
                let steps = await Self.loadAsHolder([(self, blockage)], options: self.options)
                ending = try await self.finish(steps[0], by: end, isFirst: isFirst)
            }
            if case .content(let content) = ending { return content }
            deadline = end
            if case .outdated(let isChangingFast) = ending {
                read.isUrgent = isChangingFast
                deadline = self.cache.now.after(self.options.hardTimeout)
            }
        }
    }

    // MARK: - Looking into memory

    /// Reads memory, and registers a new load if the key needs one.
    ///
    /// - Parameters:
    ///   - isFirst: Whether the caller reads for the first time, which counts in the statistics.
    ///   - id: The id of a load that begins. Keys that are loaded together share it.
    ///   - isAdmitted: Whether the load is part of an operation that the service has admitted.
    /// - Returns: The next step, and the load that the caller has to start.
    /// - Throws: ``CacheError``, the remembered error of an earlier load, or `CancellationError`.
    func lookUp(
        isFirst: Bool,
        as id: LoadID,
        isAdmitted: Bool = false
    ) async throws -> (Step, LoadRequest?) {
        let (cache, service) = (self.cache, self.cache.service)
        var counts = isFirst
        while true {
            let result = self.readMemory(counts: counts, isFirst: isFirst, as: id, isAdmitted: isAdmitted)
            if counts { cache.groups?.count(self.key) { Self.count(result, in: &$0) } }
            switch result {
            case .proceed(let step, let reason):
                if let reason { cache.countStale(reason, of: self.key) }
                if reason == .bulkhead { service.observe(.bulkheadFull(cache: cache.name)) }
                if case .wait(let load, _, _, let recheck) = step { self.alert(load, to: recheck) }
                return (step, nil)
            case .beginLoad(let load, let step, let stale, let reason):
                if let reason { cache.countStale(reason, of: self.key) }
                return (step, self.request(load, stale: stale))
            case .fail(let error):
                if (error as? CacheError)?.code == .bulkheadFull {
                    service.observe(.bulkheadFull(cache: cache.name))
                }
                throw error
            case .notRunning:
                counts = false
                try await service.awaitStart()
            }
        }
    }

    /// Makes a load that waits for another process read the tier, if that can spare this caller a further load.
    private func alert(_ load: InFlightLoad, to recheck: Recheck?) {
        guard let tierClient = self.cache.tierClient, recheck != nil || self.isUrgent else { return }
        if self.isUrgent {
            load.isUrgent.store(true, ordering: .relaxed)
        } else {
            let seen = load.seenGeneration.load(ordering: .relaxed)
            if load.tags?.admits(seen) ?? (seen == self.cache.generations.current) { return }
        }
        tierClient.watches.notify(self.key.name, version: 0, isChange: false)
    }

    func request(_ load: InFlightLoad, stale: StaleValue?) -> LoadRequest {
        if self.isUrgent { load.isUrgent.store(true, ordering: .relaxed) }
        let alarm = self.cache.scheduleTimeout(load, after: self.options.hardTimeout)
        return LoadRequest(load: load, stale: stale, alarm: alarm)
    }

    /// Counts a read for a group of keys, by the same rules as the counts of the memory.
    private static func count(_ result: MemoryResult, in group: inout CacheGroupStatistics) {
        switch result {
        case .proceed(.serve(let content), nil), .beginLoad(_, .serve(let content), _, nil):
            if content.isNegative { group.negativeHits &+= 1 } else { group.hits &+= 1 }
        case .proceed(.serve, .bulkhead), .beginLoad(_, .wait, _, _), .fail, .notRunning: group.misses &+= 1
        // `countStale` counts these.
        case .proceed(.serve, _), .beginLoad(_, .serve, _, _): break
        case .proceed(.wait, _):
            group.misses &+= 1
            group.joins &+= 1
        }
    }

    /// Reads the key and registers a load if it needs one, under the lock of its shard.
    @inline(never)
    private func readMemory(counts: Bool, isFirst: Bool, as id: LoadID, isAdmitted: Bool) -> MemoryResult {
        let cache = self.cache
        let now = cache.now
        // Read before memory and before the load begins, so that no invalidation in between is missed.
        let generation = cache.generations.current
        let threshold = cache.generations.revalidateBelow
        var key = ReadDecision.Situation(level: self.requirement.level, isShared: cache.tierClient != nil)
        key.isTierDown = cache.tierClient?.tier.isDown ?? false
        let outer = RunningLoader.reading(cache.dependents)
        var required = self.requiredTags

        func begin(in loads: inout LoadTable, isBackground: Bool) -> InFlightLoad? {
            guard self.mayLoad(beside: loads, isBackground: isBackground, isAdmitted: isAdmitted) else { return nil }
            // A load that this read cannot use must not be stored after its own.
            if self.requirement.isStrict { loads.supersedeLoads(of: self.key) }
            let load = InFlightLoad(
                id: id,
                generation: generation,
                startedAt: now,
                origin: self.origin,
                isBackground: isBackground
            )
            load.require(required)
            loads.begin(load)
            return load
        }
        return cache.access(self.key) { entry, table in
            key.entry = entry.read(at: now, in: &table)
            let tags = entry.present?.record.tags?.names ?? []
            let lacksTags = key.entry != nil && !required.isEmpty && !tags.cover(required)
            if lacksTags {
                // The next entry keeps the tags of this one, or their readers would replace it in turn.
                required.formUnion(tags)
                // A loader may still ask the source whether a stale value has changed.
                if key.entry != .stale || key.isShared {
                    entry.edit = .remove(.init(.removed, at: now))
                    key.entry = nil
                }
            }
            // Whoever loads ahead has no use for a stale value, and waits so that its loads stay few.
            if self.isPrefetch, key.entry == .revalidating { key.entry = .stale }
            let takesStale = !self.requirement.isStrict && !lacksTags && !self.isPrefetch
            let found = key.entry == nil ? nil : entry.present
            if let found, let conflict = self.function?.conflict(with: found.record.entityTag) {
                return .fail(conflict)
            }
            outer?.inherit(found?.record.tags?.names, from: cache)
            let failure = table.loads.failure(of: self.key, at: now)
            let present = self.loadToJoin(in: table.loads).flatMap {
                self.requirement.isMet(by: $0.requirement) ? $0 : nil
            }
            key.isUnconfirmed = found.map { cache.mayHaveMissedChange($0, below: threshold, at: now) } ?? false
            (key.hasFailure, key.hasLoad) = (failure != nil, present != nil)
            let decision = ReadDecision(key)
            if counts { table.counts.count(decision, isNegative: found?.content.isNegative ?? false) }
            let content = found?.content ?? .notFound
            switch decision {
            case .serve(let reason): return .proceed(.serve(content), reason)
            case .refresh(let reason):
                guard let load = begin(in: &table.loads, isBackground: true) else {
                    return .proceed(.serve(content), reason)
                }
                return .beginLoad(load, .serve(content), stale: found?.asStale(at: now), reason)
            case .fail:
                outer?.inherit(failure?.tags?.names, from: cache)
                return .fail(self.function?.conflict(with: failure?.entityTag) ?? failure?.error ?? NotFound())
            case .join(let keepsStale):
                guard let load = present else { return .notRunning }
                if let conflict = self.function?.conflict(with: load.entityTag) { return .fail(conflict) }
                load.require(required)
                let stale = keepsStale && takesStale ? found?.asStale(at: now) : nil
                let reason = Recheck.joining(load, at: generation, revalidateBelow: key.isTierDown ? 0 : threshold)
                // A load that the caller finds when it reads again began after its call.
                let matters = isFirst && !self.isPrefetch && !self.requirement.isStrict
                return .proceed(.wait(load, caller: load.join(), stale: stale, matters ? reason : nil), nil)
            case .load(let keepsStale):
                let stale = keepsStale ? found?.asStale(at: now) : nil
                let fallback = takesStale ? stale : nil
                guard let load = begin(in: &table.loads, isBackground: false) else {
                    return self.refusal(stale: fallback)
                }
                let confirms = isFirst && key.entry == .revalidating
                let recheck = confirms ? Recheck(reason: .confirmation, generation: generation) : nil
                return .beginLoad(load, .wait(load, caller: load.join(), stale: fallback, recheck), stale: stale, nil)
            }
        }
    }

    /// The result of a read whose load may not begin.
    private func refusal(stale: StaleValue?) -> MemoryResult {
        guard self.cache.service.isRunning else { return .notRunning }
        if let stale { return .proceed(.serve(stale.content), .bulkhead) }
        return .fail(LoaderLimit.refusal)
    }

    /// Whether the read asks for a confirmed value, and a cache of this process only has a fresh one.
    private func isConfirmed(by entry: FoundEntry?, at now: Int64) -> Bool {
        self.requirement.level == .confirmed && self.cache.tierClient == nil && entry?.isFresh(at: now) == true
    }

    /// The load in progress, unless it would store a value that only the tags of this caller show to be outdated.
    func loadToJoin(in loads: LoadTable) -> InFlightLoad? {
        guard let load = loads.open(self.key) else { return nil }
        if self.cache.generations.admits(load.generation, tags: self.options.tags) { return load }
        return load.tags?.admits(load.generation) == false ? load : nil
    }

    /// Whether another load of the key may begin.
    ///
    /// Has the service admit the operation, unless it has done so.
    private func mayLoad(beside loads: LoadTable, isBackground: Bool, isAdmitted: Bool) -> Bool {
        let service = self.cache.service
        // Unless the tier may spare a caller the loader, no task is started only to be refused.
        if !isAdmitted, isBackground || self.cache.tierClient == nil, service.loaders.isReached { return false }
        return loads.lingering(self.key) < service.configuration.maximumAbandonedPerKey
            && self.cache.counts.lingeringLoaders < service.configuration.maximumAbandoned
            // Called under the lock of the shard: when the service stops, it finds all loads that were admitted.
            && (isAdmitted ? service.isRunning : service.admitLoad())
    }

    // MARK: - Waiting

    /// Waits for the end of a load in progress whose result a strict read cannot use, or until a time.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/recursive``, or `CancellationError`.
    func awaitEarlierLoad(until limit: Int64) async throws {
        let now = self.cache.now
        let step = self.cache.access(self.key) { entry, table -> Step? in
            guard let load = self.loadToJoin(in: table.loads), !self.requirement.isMet(by: load.requirement),
                !self.isConfirmed(by: entry.present, at: now)
            else { return nil }
            return .wait(load, caller: load.join(), stale: nil)
        }
        guard case .wait(let load, let caller, _, _)? = step else { return }
        let fallback = Fallback(stale: nil, takesOffer: false, soft: nil)
        let end = try await self.wait(for: load, as: caller, fallback: fallback, until: limit)
        if case .outcome = end { return }
        self.cache.leave(load, abandonment: self.options.abandonment)
        if case .cancelled = end { throw CancellationError() }
    }

    /// The time at which a caller that waits from now on gives up.
    ///
    /// For a load that the caller began, this is the timeout of the load.
    func deadline(of step: Step, as id: LoadID) -> Int64 {
        guard case .wait(let load, _, _, _) = step else { return .max }
        return (load.id == id ? load.startedAt : self.cache.now).after(self.options.hardTimeout)
    }

    /// Takes a step: returns the value, or waits for the load.
    ///
    /// - Parameters:
    ///   - step: The step.
    ///   - deadline: When the caller gives up.
    ///   - isFirst: Whether this is the caller's first load, for whose own timeout it waits.
    ///   - soft: The time from which a stale value is enough; `nil` for ``CacheOptions/softTimeout`` from now on.
    /// - Returns: The content, or how the caller goes on.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    func finish(_ step: Step, by deadline: Int64, isFirst: Bool, soft: Int64? = nil) async throws -> Ending {
        switch step {
        case .serve(let content): return .content(content)
        case .wait(let load, let caller, let stale, let recheck):
            // The stale value that the load has found in the tier is as doubtful as its result.
            let takesOffer = recheck?.reason != .lostMessages && !self.requirement.isStrict && !self.isPrefetch
            let fallback = Fallback(stale: stale, takesOffer: takesOffer, soft: soft)
            let end = try await self.wait(for: load, as: caller, fallback: fallback, until: isFirst ? nil : deadline)
            if case .blocked = end {
                self.cache.leave(load, abandonment: self.options.abandonment)
                return .blocked(Blockage(load: load, stale: stale))
            }
            if case .outcome(let outcome) = end, let ending = recheck?.rejection(of: outcome, from: load, for: self) {
                return ending
            }
            // The load may have read the tier before this caller asked for its tags.
            if isFirst, caller > 0, case .outcome(.content) = end, !(load.tags?.names ?? []).cover(self.requiredTags) {
                return .readAgain
            }
            let offer = takesOffer ? self.cache.staleValue(offeredBy: load) : nil
            let result = Result { try self.result(of: load, after: end, stale: stale ?? offer) }
            try self.noteOrigin(load, offer: end.stale ?? offer)
            guard case .failure(let overdue as Overdue) = result else { return .content(try result.get()) }
            // Callers that came almost together with the first one do not begin another load for the little time they
            // have left.
            guard self.cache.now.after(self.options.hardTimeout / Self.minimumShare) < deadline else {
                throw overdue.error
            }
            return .readAgain
        }
    }

    /// Gives the loader that reads the tags of what it gets, and keeps a function from getting the value of another one.
    private func noteOrigin(_ load: InFlightLoad, offer: StaleValue?) throws(FunctionFingerprint.Conflict) {
        if let function = self.function, !Task.isCancelled,
            let conflict = function.conflict(with: load.entityTag) ?? function.conflict(with: offer?.entityTag)
        {
            throw conflict
        }
        RunningLoader.current?.inherit((load.tags?.names ?? []) + (offer?.tags ?? []), from: self.cache)
    }

    /// What a caller returns when a load takes too long.
    private struct Fallback {
        /// The stale value in memory.
        let stale: StaleValue?
        /// Whether a stale value that the load finds in the tier will do.
        let takesOffer: Bool
        /// The time from which a stale value is enough; `nil` for ``CacheOptions/softTimeout`` from now on.
        let soft: Int64?
    }

    /// Waits for a load, or until a time.
    private func wait(for load: InFlightLoad, as caller: Int, fallback: Fallback, until limit: Int64?) async throws
        -> InFlightLoad.WaitEnd
    {
        if let end = load.end(of: caller) { return end }
        let stale = fallback.stale
        let (cache, service) = (self.cache, self.cache.service)
        let outer = RunningLoader.current?.id
        if let outer, !LoadGraph.shared.begin(outer, for: load.id) {
            self.leave(load, as: caller)
            throw CacheError(
                .recursive,
                "the loader of \(cache.name) reads its own key, directly or through other loaders"
            )
        }
        defer { if let outer { LoadGraph.shared.end(outer, for: load.id) } }
        if load.isQueued, !self.takesStaleValueAtOnce(of: load, by: fallback) { load.noteAwaited() }
        var alarms: [CacheTimers.ID] = []
        // Only a shared tier can still provide a stale value.
        if stale != nil || cache.tierClient != nil && fallback.takesOffer,
            let soft = fallback.soft ?? self.options.softTimeout.map({ cache.now.after($0) })
        {
            let alarm = service.timers.schedule(at: soft) { [weak cache] in
                load.isLate(caller, with: stale ?? cache?.staleValue(offeredBy: load))
            }
            alarms.append(alarm)
        }
        if let limit { alarms.append(service.timers.schedule(at: limit) { load.release(caller, with: .overdue) }) }
        // The time of the first caller is that of the steps of the load.
        let span = caller == 0 ? nil : cache.begin(.localQueue, of: [self.key])
        let end = await self.end(of: load, for: caller)
        span?.end()
        for alarm in alarms { service.timers.cancel(alarm) }
        return end
    }

    /// Whether the soft timeout of the call has passed, and the key has a stale value.
    private func takesStaleValueAtOnce(of load: InFlightLoad, by fallback: Fallback) -> Bool {
        guard let soft = fallback.soft, soft <= self.cache.now else { return false }
        return fallback.stale != nil || fallback.takesOffer && self.cache.staleValue(offeredBy: load) != nil
    }

    /// The result for the caller when its wait has ended.
    ///
    /// Throws ``Overdue`` when the load itself timed out.
    private func result(of load: InFlightLoad, after end: InFlightLoad.WaitEnd, stale: StaleValue?) throws
        -> BoxedContent
    {
        func value(_ reason: CacheEvent.StaleReason, otherwise error: any Error) throws -> BoxedContent {
            guard let stale else { throw error }
            self.cache.countStale(reason, of: self.key)
            return stale.content
        }
        switch end {
        case .outcome(.content(let content)): return content
        case .outcome(.failure(let error)):
            switch (error as? CacheError)?.code {
            case .lockUnavailable?: return try value(.lockOutage, otherwise: error)
            case .bulkheadFull?: return try value(.bulkhead, otherwise: error)
            default: return try value(.error, otherwise: error)
            }
        case .outcome(.overdue(let error)): return try value(.error, otherwise: Overdue(error: error))
        case .late(let stale):
            self.cache.countStale(.late, of: self.key)
            return stale.content
        case .overdue, .blocked:
            self.cache.leave(load, abandonment: self.options.abandonment)
            let cause = load.lockWaits.causeOfTimeout
            return try value(.late, otherwise: CacheError(.deadline, "the load exceeded its timeout\(cause)"))
        case .cancelled:
            self.cache.leave(load, abandonment: self.options.abandonment)
            throw CancellationError()
        }
    }

    /// Leaves a load that the caller joined but does not wait for.
    func leave(_ load: InFlightLoad, as caller: Int) {
        load.release(caller, with: .cancelled)
        self.cache.leave(load, abandonment: self.options.abandonment)
    }
}

/// The load timed out; the caller may have time left for another one.
private struct Overdue: Error {
    let error: any Error
}
