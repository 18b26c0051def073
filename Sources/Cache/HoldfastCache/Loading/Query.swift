// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// What one call asks of all its keys, and the step that follows from that for each.
struct Query: Sendable {
    /// What a lookup does next with a key.
    enum Step: Sendable {
        /// Return what memory has; a stale value has a reason.
        case serve(BoxedContent, CacheEvent.StaleReason?)
        /// The same, while a new load runs in the background; without a load, the key waits for a slot.
        case refresh(BoxedContent, CacheEvent.StaleReason?, Load?)
        /// Wait for a load of another call.
        case join(Load, stale: StaleValue?, Recheck?)
        /// Wait for a new load.
        case load(Load, stale: StaleValue?, Recheck?)
        case awaitSlot(stale: StaleValue?)
        case awaitService
        case fail(any Error)
    }

    let core: CacheCore
    let policy: EntryPolicy
    let loader: BoxedLoader
    /// The loader that makes the call.
    var outer: RunningLoader?
    /// The function with `@Cached` that reads; it must not get the result of another function.
    var function: FunctionFingerprint?
    /// What the call demands of a load.
    var requirement = Requirement.none
    /// Whether the cache is shared and the caller holds a lock, which can pass on faster than a message.
    var isUnderLock: Bool
    /// Whether the keys are loaded before anybody asks for them.
    var isPrefetch = false
    /// Whether such a call also waits to replace the stale values of the tier.
    var isWarming = false
    /// Whether the call has not returned yet.
    var hasCaller = true

    /// Describes a call of the current task.
    init(of core: CacheCore, policy: EntryPolicy, loader: consuming BoxedLoader) {
        self.core = core
        self.policy = policy
        self.loader = loader
        self.outer = RunningLoader.reading(core.dependents)
        self.isUnderLock = core.isReadUnderLock
    }

    /// Whether the keys become parts of another shared value; see ``PartCheck``.
    var readsParts: Bool { self.core.isShared && self.outer?.core.isShared == true }

    /// Whether memory alone may not answer.
    var needsConfirmation: Bool {
        !self.isPrefetch && (self.isUnderLock || self.policy.options.consistency != .memory || self.readsParts)
    }

    /// Whoever loads ahead has no use for a stale value, and waits so that its loads stay few.
    var takesStaleValues: Bool { !self.requirement.isStrict && !self.isPrefetch }

    /// Whether the caller acts on a stale value that a load finds, or on a lock for which it waits.
    var wantsProgress: Bool {
        self.policy.options.softTimeout != nil || HeldLocks.current != nil || LockWait.observer != nil
    }

    /// The tags that a new entry of a key gets.
    func tags(of read: borrowing Lookup.KeyRead) -> Set<String> {
        read.ownTags.isEmpty ? self.policy.options.tags : self.policy.options.tags.union(read.ownTags)
    }

    /// The tags that an entry must have; the options of a prefetch are those of a read of another key.
    func requiredTags(of read: borrowing Lookup.KeyRead) -> Set<String> {
        self.isPrefetch ? self.core.options.tags.union(read.ownTags) : self.tags(of: read)
    }

    // MARK: - The step for a key

    /// Reads a key under the lock of its shard, and joins or begins a load if it needs one.
    func step(for read: Lookup.KeyRead, in round: inout Lookup.Round) -> Step {
        let core = self.core
        var situation = ReadDecision.Situation(level: self.requirement.level, isShared: core.isShared)
        situation.isTierDown = core.tierClient?.tier.isDown ?? false
        var decision = ReadDecision.fail
        var isNegative = false
        let step = core.access(read.key) { entry, table -> Step in
            var start = self.start(of: read, in: round)
            situation.entry = entry.read(at: round.now, in: &table)
            let lacksTags = situation.entry != nil && self.dropIfLackingTags(&entry, of: &situation, for: &start)
            if self.isPrefetch, situation.entry == .revalidating { situation.entry = .stale }
            let found = situation.entry == nil ? nil : entry.present
            if let found {
                if let conflict = self.function?.conflict(with: found.record.entityTag) { return .fail(conflict) }
                self.outer?.inherit(found.record.tags?.names, from: core)
                situation.isUnconfirmed = core.mayHaveMissedChange(found, below: round.revalidateBelow, at: round.now)
                isNegative = found.content.isNegative
            }
            let failure = table.loads.failure(of: read.key, at: round.now)
            let open = self.loadToJoin(for: read, in: table.loads).flatMap { load in
                self.requirement.isMet(by: load) && !(load.purpose.isProbe && round.hasSlot) ? load : nil
            }
            situation.hasFailure = failure != nil
            situation.hasLoad = open != nil
            decision = ReadDecision(situation)
            if !read.isCounted { table.counts.count(decision, isNegative: isNegative) }

            let content = found?.content ?? .notFound
            if decision.keepsStale { start.stale = found?.asStale(at: round.now) }
            let stale = self.takesStaleValues && !lacksTags ? start.stale : nil
            // A key with an answer only needs a new value.
            switch read.result == nil ? decision : decision.beginsLoad ? .refresh(nil) : .serve(nil) {
            case .serve(let reason): return .serve(content, reason)
            case .refresh(let reason):
                guard self.mayBeginLoad(in: round) else { return .refresh(content, reason, nil) }
                let load = self.beginLoad(for: read, start: start, isBackground: true, in: &round, table: &table)
                return load == nil ? .serve(content, reason) : .refresh(content, reason, load)
            case .fail:
                self.outer?.inherit(failure?.tags?.names, from: core)
                return .fail(self.function?.conflict(with: failure?.entityTag) ?? failure?.error ?? NotFound())
            case .join:
                guard let open else { return .awaitService }
                if let conflict = self.function?.conflict(with: open.function?.entityTag) { return .fail(conflict) }
                open.join(requiring: start.requiredTags)
                let threshold = situation.isTierDown ? 0 : round.revalidateBelow
                let recheck = Recheck.joining(open, at: round.generation, revalidateBelow: threshold)
                return .join(open, stale: stale, !read.hasWaited && self.takesStaleValues ? recheck : nil)
            case .load:
                guard self.mayBeginLoad(in: round) else { return .awaitSlot(stale: stale) }
                guard let load = self.beginLoad(for: read, start: start, in: &round, table: &table) else {
                    guard core.service.isRunning else { return .awaitService }
                    return stale.map { .serve($0.content, .bulkhead) } ?? .fail(LoadLimits.refusal)
                }
                let confirms = !read.hasWaited && situation.entry == .revalidating
                return .load(load, stale: stale, confirms ? Recheck(.confirmation, at: round.generation) : nil)
            }
        }
        if !read.isCounted { core.groups?.count(read.key) { $0.count(decision, isNegative: isNegative) } }
        switch step {
        case .serve(_, .bulkhead): core.service.observe(.bulkheadFull(cache: core.name))
        case .fail where decision.beginsLoad: core.service.observe(.bulkheadFull(cache: core.name))
        default: break
        }
        return step
    }

    /// Returns whether an entry lacks a required tag, and removes it unless a loader may ask the source about its value.
    private func dropIfLackingTags(
        _ entry: inout EntryAccess,
        of situation: inout ReadDecision.Situation,
        for start: inout Load.Start
    ) -> Bool {
        guard !start.requiredTags.isEmpty else { return false }
        let tags = entry.present?.record.tags?.names ?? []
        guard !tags.cover(start.requiredTags) else { return false }
        // The next entry keeps the tags of this one, or their readers would replace it in turn.
        start.requiredTags.formUnion(tags)
        if situation.entry != .stale || situation.isShared {
            entry.edit = .remove(.init(.removed, at: start.time))
            situation.entry = nil
        }
        return true
    }

    /// The load in progress, unless it would store a value that only the tags of this caller show to be outdated.
    func loadToJoin(for read: borrowing Lookup.KeyRead, in loads: borrowing LoadTable) -> Load? {
        guard let load = loads.open(read.key) else { return nil }
        if self.core.generations.admits(load.generation, tags: self.tags(of: read)) { return load }
        return load.tags?.admits(load.generation) == false ? load : nil
    }

    // MARK: - Beginning a load

    /// What a load of a key would begin with.
    func start(of read: borrowing Lookup.KeyRead, in round: borrowing Lookup.Round) -> Load.Start {
        Load.Start(
            time: round.now,
            deadline: round.now.after(nanoseconds: self.policy.hardTimeout),
            generation: round.generation,
            requiredTags: self.requiredTags(of: read),
            function: self.function,
            isUrgent: read.isUrgent
        )
    }

    /// Without a slot, a key gets only a probe, and only if the tier may answer it.
    private func mayBeginLoad(in round: borrowing Lookup.Round) -> Bool {
        round.hasSlot || round.mayProbe && self.core.isShared && !self.requirement.isStrict
    }

    /// Adds a load to the table and to the round; `nil` if a limit or the service refuses it.
    private func beginLoad(
        for read: borrowing Lookup.KeyRead,
        start: consuming Load.Start,
        isBackground: Bool = false,
        in round: inout Lookup.Round,
        table: inout EntryTable
    ) -> Load? {
        let service = self.core.service
        let isFirst = round.loads.isEmpty
        if round.hasSlot {
            // Unless the tier may spare a caller the loader, no task is started only to be refused.
            if isFirst, isBackground || !self.core.isShared, service.loadLimits.isReached { return nil }
            if self.core.hasTooManyAbandonedLoads(of: read.key, in: table.loads) { return nil }
        }
        guard isFirst ? service.loadLimits.admitTask() : service.isRunning else { return nil }
        // A load that this read cannot use must not be stored after its own.
        if self.requirement.isStrict { table.loads.supersedeLoads(of: read.key) }
        start.tags = self.core.generations.tags(self.tags(of: read))
        let purpose = Load.Purpose(
            requirement: round.requirement,
            isBackground: isBackground,
            isPrefetch: self.isPrefetch,
            isProbe: !round.hasSlot
        )
        let load = Load(of: read.key, for: purpose, start: start)
        self.core.begin(load, in: &table.loads)
        round.loads.append(load)
        round.yields = table.loads.begun.isMultiple(of: 64)
        return load
    }
}
