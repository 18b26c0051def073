// SPDX-License-Identifier: Apache-2.0

import DequeModule
import Holdfast
import HoldfastCore

/// One call's way from keys that a fast read has missed to their contents.
///
/// Reads of one key and of many, prefetching, warming and refreshes all take these steps:
///
/// 1. *Decide* about each key under the lock of its shard: serve its entry, join its load, or begin a load.
/// 2. *Start* the new loads as one ``LoadBatch``.
/// 3. *Wait* for the loads, for a timeout, or for the cancellation of the caller.
/// 4. *Judge* each outcome: it answers the key, or the key goes back to step 1.
///
/// A loader of one key has eight slots in each call. A key without a slot has no load, so nobody can wait behind it; in a
/// shared cache, such keys share one read of the tier. The timeouts of the call end only the wait of its caller.
struct Lookup: Sendable {
    /// What the call has found out about one key.
    struct KeyRead: Sendable {
        let key: BoxedKey
        /// The tags that the key has beyond those of the options.
        let ownTags: Set<String>
        var result: Result<BoxedContent, any Error>?
        /// The load that the caller waits for, or that has one of the slots of the call.
        var load: Load?
        var hasBegunLoad = false
        var isWaiting = false
        var isSubscribed = false
        /// The value that replaces an error, or a load that is late.
        var stale: StaleValue?
        var recheck: Recheck?
        var isCounted = false
        /// Whether a load has ended without an answer, so that all further ones begin after the call.
        var hasWaited = false
        /// Whether the key changes so fast that the load of another process would probably be in vain too.
        var isUrgent = false
    }

    /// The keys that are decided together, and whose new loads become one batch.
    struct Round {
        let now: Int64
        /// Read before memory and before a load begins, so that no invalidation in between is missed.
        let generation: UInt64
        let revalidateBelow: UInt64
        /// What the loads of the round have as their requirement.
        let requirement: Requirement
        let hasSlot: Bool
        /// Whether keys without a slot may read the tier.
        var mayProbe = true
        var loads: [Load] = []
        /// Whether it is time to let other tasks run, which a caller whose loads end at once would never do.
        var yields = false
    }

    /// The number of loads of one call that run at the same time, if the loader takes one key.
    static var slots: Int { 8 }
    /// A caller with less than 1/10 of its hard timeout left does not begin another load.
    private static var minimumShare: Int64 { 10 }

    var query: Query
    var reads: [KeyRead]
    /// The keys that have to be decided again: those without an answer, and those that only need a refresh.
    private var queue: Deque<Int> = []
    private var refreshes: Deque<Int> = []
    /// The keys that memory may answer by now, so that they need no slot.
    private var retries: [Int] = []
    /// The keys whose loads wait for a lock that the caller holds, with those loads.
    var blocked: [(index: Int, load: Load)] = []
    private var unanswered: Int
    private var waiting = 0
    private var usedSlots = 0
    /// The error that ends the call.
    var failure: (any Error)?

    private var softDeadline = Int64.max
    private var deadline = Int64.max
    /// Whether something may outlast the deadline; a load with an earlier one ends by itself.
    private var needsTimer = false
    private var isLate = false
    private var isOverdue = false
    /// Whether the timeouts have begun anew after an outdated load, which they do once.
    private var isExtended = false
    /// Whether a load has ended in time since the deadline was set.
    private var hasProgressed = false
    private var needsService = false
    private(set) var inbox: LoadInbox?
    /// The id of the call in the cache's ``CallMonitor``, from its first suspension on.
    private var callID: UInt64?
    private var waitForOthers: TimeProfiler.Span?

    var core: CacheCore { self.query.core }
    private var needsSlots: Bool { self.query.loader.takesOneKey && self.reads.count > 1 }

    /// Prepares the lookup of different keys.
    init(_ reads: consuming [KeyRead], by query: consuming Query) {
        self.unanswered = reads.count
        self.reads = reads
        self.query = query
    }

    // MARK: - The loop

    /// Gives each key its result.
    ///
    /// - Throws: The first error of a key, unless the keys are loaded ahead; or `CancellationError`.
    mutating func run() async throws {
        self.checkOwnTags()
        if self.query.needsConfirmation, self.failure == nil { await self.confirm() }
        let round = self.beginRound(hasSlot: !self.needsSlots)
        self.setDeadlines(from: round.now)
        await self.decide(self.reads.indices, in: round)
        while self.unanswered > 0, self.failure == nil { await self.advance() }
        self.finish(begunAt: round.now)
        if let failure = self.failure { throw failure }
    }

    /// Takes the next step for the keys that their first decision has left open.
    @inline(never)
    private mutating func advance() async {
        guard !Task.isCancelled else {
            self.failure = CancellationError()
            return
        }
        self.openCall()
        if self.needsService { return await self.awaitService() }
        // A loader of batches gets all keys together that have to be read again.
        if self.needsSlots || self.waiting == 0, !self.blocked.isEmpty {
            await self.loadAsHolder(self.needsSlots ? [self.blocked.removeLast()] : exchange(&self.blocked, with: []))
        } else if !self.retries.isEmpty {
            var round = self.beginRound(hasSlot: false)
            round.mayProbe = false
            await self.decide(exchange(&self.retries, with: []), in: round)
        } else if !self.needsSlots, self.waiting == 0 {
            await self.decide(exchange(&self.queue, with: []), in: self.beginRound(hasSlot: true))
        } else if self.needsSlots, self.usedSlots < Self.slots,
            let index = self.queue.popFirst() ?? self.refreshes.popFirst()
        {
            await self.decide(CollectionOfOne(index), in: self.beginRound(hasSlot: true))
        } else {
            await self.wait()
        }
        for index in self.inbox?.take() ?? [] { self.examine(index) }
        if self.failure == nil { self.checkDeadlines() }
    }

    /// Leaves the loads, and passes the refreshes that have no slot yet to a task of the service.
    private mutating func finish(begunAt start: Int64) {
        if self.waiting > 0 {
            let abandonment = self.isOverdue ? .finish : self.query.policy.options.abandonment
            for index in self.reads.indices { self.leave(index, abandonment: abandonment) }
        }
        self.waitForOthers.take()?.end()
        self.closeCall(begunAt: start)
        guard self.failure == nil, self.needsSlots,
            !self.refreshes.isEmpty || self.reads.contains(where: { $0.load?.purpose.isProbe == true })
        else { return }
        let job = CacheService.inContext { [self] in
            var lookup = self
            await lookup.refresh()
        }
        self.core.service.tasks.add(job)
    }

    /// Gives slots to the refreshes of a call that has returned.
    private mutating func refresh() async {
        self.query.hasCaller = false
        self.query.outer = nil
        self.setDeadlines(from: self.core.now)
        self.needsTimer = true
        while self.usedSlots > 0 || !self.refreshes.isEmpty, self.failure == nil, !self.isOverdue {
            await self.advance()
        }
    }

    // MARK: - Deciding and starting

    func beginRound(hasSlot: Bool) -> Round {
        Round(
            now: self.core.now,
            generation: self.core.generations.current,
            revalidateBelow: self.core.generations.revalidateBelow,
            requirement: Requirement(self.query.requirement.level),
            hasSlot: hasSlot
        )
    }

    private mutating func decide(_ indices: some Collection<Int>, in round: consuming Round) async {
        // A key with an answer is decided again only when its refresh gets a slot.
        let mayRefresh = round.hasSlot && self.needsSlots
        for index in indices where self.failure == nil && (mayRefresh || self.reads[index].result == nil) {
            self.decide(index, in: &round)
        }
        // Also after an error, because other callers may have joined the loads.
        if !round.loads.isEmpty {
            let batch = LoadBatch(round.loads, for: self.query)
            if self.failure == nil, batch.mayBeginOnThisThread {
                await batch.startOnThisThread()
                if round.yields, batch.isDone { await Task.yield() }
            } else {
                batch.start()
            }
        }
        for index in indices where self.failure == nil { self.examine(index) }
    }

    @inline(never)
    private mutating func decide(_ index: Int, in round: inout Round) {
        let step = self.query.step(for: self.reads[index], in: &round)
        self.reads[index].isCounted = true
        switch step {
        case .serve(let content, let reason):
            self.answer(index, with: content, because: reason)
        case .refresh(let content, let reason, let load):
            self.answer(index, with: content, because: reason)
            guard let load else { return self.refreshes.append(index) }
            if self.needsSlots { self.takeSlot(index, for: load) }
        case .join(let load, let stale, let recheck):
            self.beginWait(index, for: load, stale: stale, recheck: recheck)
            self.core.hurry(load, for: recheck, isUrgent: self.reads[index].isUrgent)
        case .load(let load, let stale, let recheck):
            self.takeSlot(index, for: load)
            self.beginWait(index, for: load, stale: stale, recheck: recheck)
        case .awaitSlot(let stale):
            self.enqueue(index, stale: stale)
        case .awaitService:
            self.needsService = true
            self.queue.append(index)
        case .fail(let error):
            self.fail(index, with: error)
        }
    }

    private mutating func awaitService() async {
        self.needsService = false
        do { try await self.core.service.awaitStart() } catch { self.failure = error }
        self.setDeadlines(from: self.core.now)
    }

    // MARK: - Waiting

    private mutating func wait() async {
        guard let inbox = self.inbox else { preconditionFailure("a lookup waits without a load") }
        // The time of a caller with loads of its own is that of their steps.
        if self.usedSlots == 0, self.waitForOthers == nil {
            let reads = self.reads
            self.waitForOthers = self.core.begin(.localQueue, of: reads.filter(\.isWaiting).map(\.key))
        }
        let soft = self.isLate ? .max : self.softDeadline
        let end = min(soft, self.needsTimer && !self.isOverdue ? self.deadline : .max)
        await self.core.service.timers.wait(for: inbox.wakeup, until: end == .max ? nil : end)
    }

    private mutating func setDeadlines(from now: Int64) {
        self.deadline = now.after(nanoseconds: self.query.policy.hardTimeout)
        self.isOverdue = false
        self.hasProgressed = false
        guard self.query.hasCaller, let soft = self.query.policy.options.softTimeout else {
            self.softDeadline = .max
            return
        }
        self.softDeadline = now.after(soft)
        self.isLate = false
    }

    private mutating func checkDeadlines() {
        let now = self.core.now
        if !self.isLate, now >= self.softDeadline {
            self.isLate = true
            for index in self.reads.indices where self.reads[index].isWaiting { self.serveStaleValue(index) }
            for index in exchange(&self.queue, with: []) { self.enqueue(index, stale: self.reads[index].stale) }
        }
        guard !self.isOverdue, now >= self.deadline else { return }
        // Without a caller that is in a hurry, only a source that answers nothing ends the work.
        if self.hasProgressed, !self.query.hasCaller || self.query.isPrefetch { return self.setDeadlines(from: now) }
        self.isOverdue = true
        self.queue = []
        self.retries = []
        self.blocked = []
        for index in self.reads.indices where self.reads[index].result == nil {
            if self.reads[index].load?.deadline ?? .max > self.deadline { self.giveUp(index) }
        }
    }

    /// Answers a key at the soft timeout, if it has a stale value; its load goes on.
    private mutating func serveStaleValue(_ index: Int) {
        guard let load = self.reads[index].load, let stale = self.staleValue(index) else { return }
        self.leave(index, abandonment: .finish, keepsSlot: self.needsSlots)
        self.query.outer?.inherit(load.tags?.names, from: self.core)
        self.answer(index, with: stale, because: .late)
    }

    /// Answers a key at the hard timeout of the call; its load goes on.
    private mutating func giveUp(_ index: Int) {
        let cause = self.reads[index].load?.causeOfTimeout ?? ""
        let stale = self.staleValue(index)
        self.leave(index, abandonment: .finish)
        if let stale { return self.answer(index, with: stale, because: .late) }
        self.fail(index, with: CacheError(.deadline, "the load exceeded its timeout\(cause)"))
    }

    // MARK: - Judging

    /// Looks at the load of a key, after it was started or has made progress.
    @inline(never)
    mutating func examine(_ index: Int) {
        guard let load = self.reads[index].load else { return }
        if let outcome = load.outcome { return self.judge(outcome, of: load, for: index) }
        guard self.reads[index].isSubscribed else {
            if self.subscribe(index, to: load) { self.examine(index) }
            return
        }
        guard self.reads[index].isWaiting else { return }
        if self.isLate { self.serveStaleValue(index) }
        guard self.reads[index].isWaiting, self.query.isBlocked(by: load) else { return }
        self.leave(index, abandonment: self.query.policy.options.abandonment)
        self.blocked.append((index, load))
    }

    private mutating func judge(_ outcome: Load.Outcome, of load: Load, for index: Int) {
        let isOwn = self.reads[index].hasBegunLoad
        var stale: StaleValue?
        if case .content = outcome.ending {} else { stale = self.staleValue(index) }
        self.leave(index, abandonment: nil)
        if case .timedOut = outcome.ending {} else if !load.purpose.isProbe { self.hasProgressed = true }
        guard self.reads[index].result == nil else {
            if case .withdrawn = outcome.ending, load.purpose.isProbe { self.refreshes.append(index) }
            return
        }
        if case .withdrawn = outcome.ending { return self.enqueue(index, stale: stale) }
        if !isOwn || self.reads[index].recheck != nil,
            let rejection = self.query.rejection(of: outcome, from: load, for: self.reads[index], isOwn: isOwn)
        {
            return self.readAgain(index, after: rejection)
        }
        if let conflict = self.query.function?.conflict(with: outcome.entityTag) {
            return self.fail(index, with: conflict)
        }
        self.query.outer?.inherit(outcome.tags?.names, from: self.core)
        switch outcome.ending {
        case .content(let content): self.answer(index, with: content, because: nil)
        case .failure(let error), .timedOut(let error):
            if let stale { return self.answer(index, with: stale, because: CacheEvent.StaleReason(replacing: error)) }
            guard case .timedOut = outcome.ending, !isOwn,
                self.core.now + self.query.policy.hardTimeout / Self.minimumShare < self.deadline
            else { return self.fail(index, with: error) }
            self.readAgain(index, after: .unusable)
        case .withdrawn: break
        }
    }

    private mutating func readAgain(_ index: Int, after rejection: Recheck.Rejection) {
        self.reads[index].hasWaited = true
        if case .outdated(let isChangingFast) = rejection {
            self.reads[index].isUrgent = isChangingFast
            if !exchange(&self.isExtended, with: true) { self.setDeadlines(from: self.core.now) }
        }
        if self.needsSlots, !self.isOverdue { return self.retries.append(index) }
        self.enqueue(index, stale: nil)
    }

    /// Lets a key wait for its next decision, unless a timeout of the call has passed.
    private mutating func enqueue(_ index: Int, stale: StaleValue?) {
        self.reads[index].stale = stale
        self.needsTimer = true
        if self.isOverdue { return self.giveUp(index) }
        guard self.isLate, self.needsSlots, let stale else { return self.queue.append(index) }
        self.answer(index, with: stale, because: .late)
        self.refreshes.append(index)
    }

    /// The stale value of a key in memory, or else the one that its load has found in the tier.
    private func staleValue(_ index: Int) -> StaleValue? {
        if let stale = self.reads[index].stale { return stale }
        // The stale value that the load has found is as doubtful as its result.
        guard self.query.takesStaleValues, self.reads[index].recheck?.reason != .lostMessages else { return nil }
        return self.reads[index].load.flatMap(self.core.fallback)
    }

    // MARK: - Answers

    mutating func answer(_ index: Int, with content: BoxedContent, because reason: CacheEvent.StaleReason?) {
        guard self.reads[index].result == nil else { return }
        if let reason { self.core.countStale(reason, of: self.reads[index].key) }
        self.reads[index].result = .success(content)
        self.unanswered -= 1
    }

    private mutating func answer(_ index: Int, with stale: StaleValue, because reason: CacheEvent.StaleReason) {
        if let conflict = self.query.function?.conflict(with: stale.entityTag) {
            return self.fail(index, with: conflict)
        }
        self.query.outer?.inherit(stale.tags, from: self.core)
        self.answer(index, with: stale.content, because: reason)
    }

    /// Ends the call with the error of a key, or only that key if it is loaded ahead.
    private mutating func fail(_ index: Int, with error: any Error) {
        guard self.reads[index].result == nil else { return }
        self.reads[index].result = .failure(error)
        self.unanswered -= 1
        if self.failure == nil, !self.query.isPrefetch || !self.core.service.isRunning { self.failure = error }
    }

    private mutating func checkOwnTags() {
        for index in self.reads.indices where !self.reads[index].ownTags.isEmpty {
            do { try CacheOptions.check(self.query.tags(of: self.reads[index])) } catch {
                self.fail(index, with: error)
            }
        }
    }

    // MARK: - The caller's part in a load

    mutating func takeSlot(_ index: Int, for load: Load) {
        self.reads[index].load = load
        self.reads[index].hasBegunLoad = true
        self.usedSlots += 1
    }

    /// Notes that the caller is among those of a load.
    mutating func beginWait(_ index: Int, for load: Load, stale: StaleValue?, recheck: Recheck?) {
        self.reads[index].load = load
        self.reads[index].isWaiting = true
        self.reads[index].stale = stale
        self.reads[index].recheck = recheck
        self.waiting += 1
        if load.deadline > self.deadline { self.needsTimer = true }
    }

    /// Subscribes to a load, and returns whether the caller may wait for it.
    mutating func subscribe(_ index: Int, to load: Load) -> Bool {
        if self.reads[index].isWaiting, let outer = self.query.outer,
            !LoadGraph.shared.beginWait(of: outer, for: load)
        {
            self.leave(index, abandonment: self.query.policy.options.abandonment)
            let message = "the loader of \(self.core.name) reads its own key, directly or through other loaders"
            self.fail(index, with: CacheError(.recursive, message))
            return false
        }
        let inbox = self.inbox ?? LoadInbox(wantsProgress: self.query.wantsProgress)
        self.inbox = inbox
        self.reads[index].isSubscribed = true
        load.subscribe(inbox, index: index)
        return true
    }

    /// Ends the caller's part in the load of a key.
    ///
    /// - Parameters:
    ///   - index: The key.
    ///   - abandonment: What becomes of a load without other callers; `nil` if it has ended.
    ///   - keepsSlot: Whether a load that this call has begun still counts as one of its own.
    mutating func leave(_ index: Int, abandonment: CacheOptions.Abandonment?, keepsSlot: Bool = false) {
        guard let load = self.reads[index].load else { return }
        if exchange(&self.reads[index].isWaiting, with: false) {
            self.waiting -= 1
            if self.reads[index].isSubscribed, let outer = self.query.outer {
                LoadGraph.shared.endWait(of: outer, for: load)
            }
            if let abandonment { self.core.leave(load, abandonment: abandonment) }
            if self.waiting == 0 { self.waitForOthers.take()?.end() }
        }
        if keepsSlot, self.reads[index].hasBegunLoad { return }
        if exchange(&self.reads[index].hasBegunLoad, with: false) { self.usedSlots -= 1 }
        self.reads[index].isSubscribed = false
        self.reads[index].load = nil
    }

    // MARK: - Health

    /// Shows the call as open in health reports; loads ahead are no calls.
    mutating func openCall() {
        guard self.callID == nil, self.query.hasCaller, !self.query.isPrefetch else { return }
        self.callID = self.core.calls.begin(.read, askedToWait: self.query.policy.options.hardTimeout)
    }

    private mutating func closeCall(begunAt start: Int64) {
        guard !self.query.isPrefetch else { return }
        let calls = self.core.calls
        let outcome = self.failure.map { Task.isCancelled ? .left : calls.outcome(of: $0) } ?? .succeeded
        if let id = self.callID.take() {
            calls.end(.read, id: id, as: outcome)
        } else {
            calls.count(.read, begunAt: start, as: outcome)
        }
    }
}

extension CacheEvent.StaleReason {
    /// The reason for a stale value that a caller gets instead of an error.
    fileprivate init(replacing error: any Error) {
        switch (error as? CacheError)?.code {
        case .lockUnavailable?: self = .lockOutage
        case .bulkheadFull?: self = .bulkhead
        default: self = .error
        }
    }
}
