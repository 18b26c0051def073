// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// The task that works for some loads: one key, or several with one call of the loader.
///
/// In a local cache it calls the loader and commits its results. ``SharedLoad`` has the further steps of a shared cache.
/// The task is cancelled when all loads that it still has are abandoned.
final class LoadBatch: LoadRunner {
    /// What a call of the loader has given.
    struct Answer {
        /// The content of each key; a loader of one key needs no array.
        fileprivate enum Contents {
            case one(BoxedContent)
            case many([BoxedContent])
            case failure(any Error)
        }

        fileprivate var contents: Contents
        fileprivate var settings: LoaderSettings
        /// The invalidation generation before the call.
        fileprivate let generation: UInt64
        fileprivate var source = LoadResult.Source.loader
        fileprivate var hasOutdatedParts = false
    }

    private struct State {
        var isCallingLoader = false
        var isCancelled = false
        /// Whether the loader counts for `maximumLoads`, for `maximumAbandonedPerKey`, and for `maximumAbandoned`.
        var isCounted = false
        var ignoresCancellation = false
        var isPastGrace = false
    }

    let core: CacheCore
    let policy: EntryPolicy
    let loads: [Load]
    /// What all loads of the batch have in common.
    let purpose: Load.Purpose
    /// What the steps in the tier need; `nil` in a local cache.
    let shared: SharedLoad.Context?
    private let loader: BoxedLoader
    let work = GuardedWork()
    /// The number of loads that need this task.
    private let wanted: Atomic<Int>
    private let isOnThreadOfCaller = Atomic(false)
    private let state = Mutex(State())

    /// Takes the loads that a lookup has begun, for which the service has admitted a task.
    convenience init(_ loads: [Load], for query: borrowing Query) {
        let shared = query.core.isShared ? SharedLoad.Context(for: query, purpose: loads[0].purpose) : nil
        self.init(loads, core: query.core, policy: query.policy, loader: query.loader, shared: shared)
    }

    private init(
        _ loads: [Load],
        core: CacheCore,
        policy: EntryPolicy,
        loader: BoxedLoader,
        shared: SharedLoad.Context?
    ) {
        self.core = core
        self.policy = policy
        self.loads = loads
        self.purpose = loads[0].purpose
        self.shared = shared
        self.loader = loader
        self.wanted = Atomic(loads.count)
        for load in loads where !load.assign(to: self) { self.release(load, because: .done) }
    }

    // MARK: - Starting

    /// The caller must be free to go on without the result.
    var mayBeginOnThisThread: Bool {
        self.policy.options.softTimeout == nil && !Task.isCancelled
            && self.loads.contains { !$0.purpose.isBackground }
    }

    /// Whether no load needs the task any more.
    var isDone: Bool { self.wanted.load(ordering: .relaxed) == 0 }

    /// Starts the task on another thread.
    func start() { self.core.service.tasks.add(self.job) }

    /// Runs the task until it first suspends; `@concurrent` keeps the loader off the caller's actor.
    @concurrent
    func startOnThisThread() async {
        self.isOnThreadOfCaller.store(true, ordering: .relaxed)
        self.core.service.tasks.addImmediately(self.job)
        self.isOnThreadOfCaller.store(false, ordering: .relaxed)
    }

    /// Lets the first caller go on, if the tier has answered without a suspension.
    func leaveThreadOfCaller() async {
        if self.isOnThreadOfCaller.load(ordering: .relaxed) { await Task.yield() }
    }

    private var job: CacheService.Job {
        CacheService.inContext {
            await self.work.run { await self.run() }
            self.core.service.loadLimits.endTask()
        }
    }

    /// Runs the batch for a caller whose lock its loader needs, and so without a limit.
    func runForHolder() async {
        // A child task, because a load that is abandoned cancels its task.
        await withDiscardingTaskGroup { group in
            group.addTask { await self.work.run { await self.run() } }
        }
    }

    /// Gives some of the loads to a task of their own.
    func handOver(_ loads: [Load], to steps: @escaping @Sendable (LoadBatch) async -> Void) async {
        let service = self.core.service
        let part = LoadBatch(loads, core: self.core, policy: self.policy, loader: self.loader, shared: self.shared)
        let job = CacheService.inContext {
            await part.work.run { await steps(part) }
            service.loadLimits.endTask()
        }
        service.loadLimits.addTask()
        if !service.tasks.add(job) { await job() }
    }

    // MARK: - The steps

    private func run() async {
        let loads = self.core.writesBehind ? self.loads.filter { !self.endWithQueuedWrite($0) } : self.loads
        if let shared = self.shared { return await SharedLoad(batch: self, context: shared).run(loads) }
        let wanted = self.beginLoader(for: loads)
        guard !wanted.isEmpty else { return }
        let answer = await self.callLoader(for: wanted, stale: wanted.count == 1 ? self.staleValue(of: wanted[0]) : nil)
        self.commit(answer, to: wanted)
    }

    // The steps that do not suspend are not inlined, because a task allocates memory for a frame of more than about 1 KB.

    /// Ends the load of a key that has a queued write, which is newer than the source.
    @inline(never)
    private func endWithQueuedWrite(_ load: Load) -> Bool {
        guard let content = self.core.source?.queuedWrite(of: load.key) else { return false }
        var result = self.result(.success(content), from: .writeQueue)
        result.settings.require(load.requiredTags, following: self.core.followed)
        self.end(load, with: result)
        return true
    }

    /// Returns the loads for which the loader is to be called, and ends those that are abandoned or refused.
    @inline(never)
    func beginLoader(for loads: [Load]) -> [Load] {
        let wanted = loads.contains(where: \.isComplete) ? loads.filter(self.isStillWanted) : loads
        guard !wanted.isEmpty else { return [] }
        let isAdmitted = self.state.withLock { state in
            state.isCounted = !self.purpose.isOfHolder && !state.isCancelled
            if state.isCounted, !self.core.service.loadLimits.admitLoader() {
                state.isCounted = false
                return false
            }
            state.isCallingLoader = true
            return true
        }
        guard isAdmitted else {
            self.core.service.observe(.bulkheadFull(cache: self.core.name))
            for load in wanted { self.end(load, with: self.result(.failure(LoadLimits.refusal), from: .refused)) }
            return []
        }
        for load in wanted { load.withState { $0.phase = .callingLoader } }
        return wanted
    }

    /// Ends a load if it was abandoned, and returns whether it was not.
    func isStillWanted(_ load: Load) -> Bool {
        if !load.isComplete, !Task.isCancelled { return true }
        self.end(load, with: self.result(.failure(CancellationError()), from: self.sourceOfCancellation ?? .nowhere))
        return false
    }

    /// The cancellation of a holder is no result for other callers.
    private var sourceOfCancellation: LoadResult.Source? { self.purpose.isOfHolder ? .withdrawal : nil }

    /// The value in memory for a loader, which must be valid now because the loader can store it again.
    func staleValue(of load: Load) -> StaleValue? { load.stale == nil ? nil : self.core.keptValue(load.key)?.stale }

    /// Calls the loader once.
    ///
    /// - Parameters:
    ///   - loads: What ``beginLoader(for:)`` has returned.
    ///   - stale: Returns the present value of a single key.
    ///   - token: The token of the claim on a single key.
    /// - Returns: The answer.
    func callLoader(for loads: [Load], stale: @autoclosure () -> StaleValue?, token: FencingToken? = nil) async
        -> Answer
    {
        // Before the stale value is checked, which the loader may return.
        let generation = self.core.generations.current
        let running = self.runningLoader(for: loads, stale: stale(), token: token)
        let start = self.core.now
        let span = self.core.begin(.loader, of: running.keys)
        let contents: Answer.Contents
        do {
            contents = try await LockWait.$observer.withValue(running) {
                try await RunningLoader.$current.withValue(running) {
                    switch self.loader {
                    case .one(let load): .one(try await load(running))
                    case .batch(let load): .many(try await load(running))
                    }
                }
            }
        } catch {
            contents = Self.contents(after: error, keyCount: loads.count)
        }
        span?.end()
        return self.endLoader(running, with: contents, since: start, generation: generation)
    }

    @inline(never)
    private func runningLoader(for loads: [Load], stale: StaleValue?, token: FencingToken?) -> RunningLoader {
        var settings = LoaderSettings(self.policy)
        if loads.count == 1, let names = loads[0].tags?.names { settings.tags = Set(names) }
        return RunningLoader(
            for: loads,
            in: self.work,
            of: self.core,
            settings: settings,
            stale: stale,
            fencingToken: token
        )
    }

    /// What an error of the loader means; `NotFound` cannot tell which of several keys has no value.
    private static func contents(after error: any Error, keyCount: Int) -> Answer.Contents {
        guard error is NotFound else { return .failure(error) }
        guard keyCount > 1 else { return .one(.notFound) }
        let message = "a loader of \(keyCount) keys has thrown NotFound; leave a key without a value out of the result"
        return .failure(CacheError(.invalidArgument, message, underlying: error))
    }

    @inline(never)
    private func endLoader(
        _ running: RunningLoader,
        with contents: consuming Answer.Contents,
        since start: Int64,
        generation: UInt64
    ) -> Answer {
        self.state.withLock { state in
            state.isCallingLoader = false
            if exchange(&state.isCounted, with: false) { self.core.service.loadLimits.endLoader() }
            if state.ignoresCancellation { self.core.counts.abandonedLoaders.subtract(1, ordering: .relaxed) }
            if state.isPastGrace { self.core.counts.loadersPastGrace.subtract(1, ordering: .relaxed) }
        }
        var answer = Answer(contents: contents, settings: running.close(), generation: generation)
        var hasFailed = if case .failure = answer.contents { true } else { false }
        // A cancelled stream ends early and `try?` gives `nil`, so the result may be a part of the value.
        if Task.isCancelled {
            if !hasFailed { answer.contents = .failure(CancellationError()) }
            answer.source = self.sourceOfCancellation ?? .loader
            hasFailed = true
        }
        self.core.countLoader(since: start, hasFailed: hasFailed)
        if answer.settings.hasOwnTags { self.core.memory.noteLoaderWithTags() }
        // Nobody has asked for these keys yet, and they may have values by then.
        if self.purpose.isPrefetch {
            answer.settings.policy = answer.settings.policy.with { $0.negativeTimeToLive = .zero }
        }
        // The tier may know nothing of an invalidation that this cache has from another one.
        answer.hasOutdatedParts =
            !answer.settings.inherited.isEmpty && !self.core.generations.admits(generation, tags: answer.settings.tags)
        return answer
    }

    /// Returns the result for the load at a position in the call of the loader.
    func result(in answer: borrowing Answer, at index: Int, for load: Load, hadValue: Bool) -> LoadResult {
        let content: Result<BoxedContent, any Error> =
            switch answer.contents {
            case .one(let content): self.core.validated(content)
            case .many(let contents): self.core.validated(contents[index])
            case .failure(let error): .failure(error)
            }
        var result = LoadResult(content: content, settings: answer.settings, source: answer.source)
        result.generation = answer.generation
        result.isOutdated = answer.hasOutdatedParts
        result.hasOutdatedParts = answer.hasOutdatedParts
        if !answer.settings.ofKeys.isEmpty, let own = answer.settings.ofKeys[load.key] { result.settings.apply(own) }
        if hadValue, case .success(let content) = content, content.isNegative { result.settings.endsStaleValue = true }
        result.settings.require(load.requiredTags, following: self.core.followed)
        return result
    }

    @inline(never)
    private func commit(_ answer: borrowing Answer, to loads: [Load]) {
        for index in loads.indices {
            let load = loads[index]
            self.end(load, with: self.result(in: answer, at: index, for: load, hadValue: load.stale != nil))
        }
    }

    /// A result that no loader has given.
    func result(_ content: Result<BoxedContent, any Error>, from source: LoadResult.Source) -> LoadResult {
        LoadResult(content: content, settings: LoaderSettings(self.policy), source: source)
    }

    /// Ends the load of a key: updates memory and resumes the callers.
    func end(_ load: Load, with result: borrowing LoadResult) {
        self.endClaim(of: load)
        self.core.commit(result, of: load)
    }

    // MARK: - Cancellation

    func endClaim(of load: Load) { self.shared?.loadGuard?.abandon(load.key.name) }

    func release(_ load: Load, because reason: LoadRelease) {
        guard self.wanted.subtract(1, ordering: .sequentiallyConsistent).newValue == 0, reason != .done else { return }
        let service = self.core.service
        self.state.withLock { state in
            state.isCancelled = true
            if exchange(&state.isCounted, with: false) { service.loadLimits.endLoader() }
        }
        if reason == .timedOut { self.noteIgnoredCancellation(isGraceOver: false) }
        _ = service.timers.schedule(at: self.core.now.after(LoadLimits.cancellationGrace)) { [weak self] in
            self?.noteIgnoredCancellation(isGraceOver: true)
        }
        self.work.cancel()
    }

    /// Counts a loader that still runs for the limit of its keys, and after the grace also for those of the cache and the service.
    private func noteIgnoredCancellation(isGraceOver: Bool) {
        self.state.withLock { state in
            guard state.isCallingLoader else { return }
            if isGraceOver, !exchange(&state.isPastGrace, with: true) {
                self.core.counts.loadersPastGrace.add(1, ordering: .relaxed)
                if !exchange(&state.isCounted, with: true) { self.core.service.loadLimits.addLoader() }
            }
            guard !exchange(&state.ignoresCancellation, with: true) else { return }
            for load in self.loads {
                load.withState { if $0.phase == .callingLoader, $0.outcome != nil { $0.phase = .ignoringCancellation } }
            }
            self.core.counts.abandonedLoaders.add(1, ordering: .relaxed)
        }
    }
}
