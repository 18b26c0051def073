// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Loads keys that are not in memory: one key, or several with one call of the loader.
///
/// With a shared tier, one process loads a key for all. The steps, in the order of the methods below:
///
/// 1. A queued write of the key is newer than the source, and is the result.
/// 2. Read the tier.
/// 3. Claim the keys without a value; see ``LoadGuard``. For those that another process has, wait and go back to step 2.
/// 4. Call the loader.
/// 5. Write the values to the tier and to memory, resume the callers, and release the claims.
///
/// With a loader of one key, all keys share steps 1 and 2. Each missing key then goes on in an operation of its own, when
/// the ``LoadQueue`` gives it its turn.
///
/// At the level `confirmed` only a fresh entry of the tier ends a load before step 4, and at the level `source` none.
///
/// A tier or lock service that does not respond costs the operation one timeout in all; it then continues without them.
final class LoadOperation: Sendable {
    /// Loads the keys of ``RunningLoader/loads``, and returns their contents in the same order.
    ///
    /// Throws ``NotFound`` when none of the keys has a value.
    typealias Loader = @Sendable (RunningLoader) async throws -> [BoxedContent]

    /// A key and what the steps have found out about it.
    private struct Item: Sendable {
        let request: LoadRequest
        /// The entry in the tier; `nil` before the first read, and for a key that cannot be shared.
        var lookup: TierClient.Lookup?
        /// The state of this process before that read.
        var readAt: Int64 = 0
        var generation: UInt64 = 0
        var supersessions = 0
        /// Whether the entry must be read again before the key is loaded.
        var needsRead = false
        /// The claim of this process, for which other processes wait.
        var grant: LoadGuard.Grant?
        var history = WaitHistory()

        /// The name of the key in the tier.
        var name: String { self.request.key.name }

        /// Whether memory or the tier had a stale value.
        var hadValue: Bool {
            if case .found(let found)? = self.lookup, found.content.hasValue { true } else { self.request.stale != nil }
        }
    }

    /// The keys that this process loads, with or without a claim, and those that another one loads.
    private struct Division: Sendable {
        var own: [Item] = []
        var elsewhere: [Item] = []
    }

    /// How long the tier keeps a value with a shorter life for the processes that have waited for it.
    private static var handOverTime: Duration { .seconds(1) }

    /// A prime, because the ids of the loads of one caller can be any steps apart.
    private static var loadsPerYield: UInt64 { 61 }

    private let cache: any ErasedCache
    private let requests: [LoadRequest]
    private let options: CacheOptions
    private let loader: Loader
    /// Whether the caller waits to replace a stale value, which a read would serve and refresh in the background.
    private let isWarming: Bool
    /// How long all keys together wait for services that do not respond.
    private let budget: TimeoutBudget
    /// How long the key has waited for its turn, which says nothing about the time that a load takes.
    private let queueTime: Int64
    /// `nil` if each process loads for itself.
    private let loadGuard: LoadGuard?
    private let loaders: LoaderLimit.Share
    /// Whether the values become parts of another shared value; see ``PartCheck``.
    private let loadsParts: Bool
    /// The task of the operation.
    private let work = GuardedWork()
    /// The number of loads that have no result, and of those whose steps have not ended.
    private let awaited: Atomic<Int>
    private let running: Atomic<Int>

    /// The level of the read that began the loads.
    private var level: CacheOptions.Consistency { self.requests.first?.load.requirement.level ?? .memory }

    /// Creates an operation.
    ///
    /// - Parameters:
    ///   - cache: The cache.
    ///   - requests: The keys, at least one.
    ///   - options: Options of the entries that the loader may replace.
    ///   - isWarming: Whether stale values of the tier are replaced before the operation ends.
    ///   - loader: Loads the keys.
    init(
        for cache: any ErasedCache,
        requests: [LoadRequest],
        options: CacheOptions,
        isWarming: Bool = false,
        loader: @escaping Loader
    ) {
        self.isWarming = isWarming
        (self.cache, self.requests, self.options) = (cache, requests, options)
        self.loader = loader
        self.budget = TimeoutBudget()
        self.queueTime = 0
        self.loadsParts = cache.tierClient != nil && RunningLoader.isOfSharedCache
        self.awaited = Atomic(requests.count)
        self.running = Atomic(requests.count)
        self.loaders = LoaderLimit.Share(of: cache.service.loaders)
        self.loadGuard = LoadGuard(for: cache, options: options, budget: self.budget)
    }

    /// Creates the operation of one key of another operation, whose turn has come.
    private init(for request: LoadRequest, of whole: LoadOperation) {
        self.cache = whole.cache
        self.requests = [request]
        self.options = whole.options
        self.loader = whole.loader
        self.isWarming = whole.isWarming
        self.budget = whole.budget
        self.queueTime = whole.cache.now - request.load.startedAt
        self.loadsParts = whole.loadsParts
        self.awaited = Atomic(1)
        self.running = Atomic(1)
        self.loaders = LoaderLimit.Share(of: whole.cache.service.loaders)
        self.loadGuard = LoadGuard(for: whole.cache, options: whole.options, budget: whole.budget)
    }

    /// Whether the loader takes one key, and there are several.
    private var takesTurns: Bool { self.requests.count > 1 && self.requests[0].load.isQueued }

    /// Starts the operation in a task of the service, which has admitted it.
    ///
    /// The task begins on this thread, unless the caller may have to go on without the result, or round trips would hide
    /// the gain.
    func start() async {
        guard self.cache.tierClient == nil, self.options.softTimeout == nil, !Task.isCancelled,
            self.requests.contains(where: { !$0.isBackground })
        else { return self.enqueue() }
        await self.startOnThisThread()
    }

    /// Starts the operation on another thread.
    func enqueue() { self.cache.service.tasks.add(self.job) }

    /// `@concurrent` keeps the loader off the caller's actor.
    @concurrent
    private func startOnThisThread() async {
        self.cache.service.tasks.addImmediately(self.job)
        // A caller whose loads end at once would keep its thread for ever.
        guard self.awaited.load(ordering: .relaxed) == 0,
            self.requests[0].load.id.number.isMultiple(of: Self.loadsPerYield)
        else { return }
        await Task.yield()
    }

    private var job: CacheService.Job {
        CacheService.inContext {
            await self.perform()
            self.cache.service.loadEnded()
        }
    }

    /// Runs the operation in place of one whose loader waits for the caller, and so without a limit.
    func performForHolder() async {
        self.loaders.setExempt(true)
        // A child task, because a load that is abandoned cancels its task.
        await withDiscardingTaskGroup { $0.addTask { await self.perform() } }
    }

    /// Runs the operation in the current task, and cancels that when all keys that are left have been abandoned.
    ///
    /// - Parameter items: The keys, if another operation has read the tier for them.
    private func perform(continuing items: [Item]? = nil) async {
        for request in self.requests {
            request.load.whenComplete {
                guard self.awaited.subtract(1, ordering: .sequentiallyConsistent).newValue == 0 else { return }
                if self.running.load(ordering: .sequentiallyConsistent) > 0 { self.cancel() }
            }
        }
        await self.work.run {
            if let items { await self.claimAndLoad(items) } else { await self.run() }
        }
        for request in self.requests { self.cache.countEnd(of: request.load, as: .neutral) }
    }

    private func cancel() {
        self.loaders.setExempt(true)
        _ = self.cache.service.timers.schedule(at: self.cache.now.after(LoaderLimit.cancellationGrace)) { [weak self] in
            self?.loaders.setExempt(false)
        }
        self.work.cancel()
    }

    // MARK: - The steps

    private func run() async {
        let requests = self.cache.writesBehind ? self.requests.filter { !self.endWithQueuedWrite($0) } : self.requests
        if let tierClient = self.cache.tierClient { return await self.run(requests, with: tierClient) }
        let items = requests.map { Item(request: $0) }
        if self.takesTurns { await self.loadInTurns(items) } else { await self.load(items) }
    }

    @inline(never)
    private func run(_ requests: [LoadRequest], with tierClient: TierClient) async {
        var named: [Item] = []
        var tooLong: [Item] = []
        for item in requests.map({ Item(request: $0) }) {
            if item.name.utf8.count <= CacheLimits.maximumKey { named.append(item) } else { tooLong.append(item) }
        }
        // Other processes must not wait for a key whose turn has not come, so such a read claims nothing.
        let purpose = self.takesTurns ? nil : self.loadGuard?.readPurpose
        let items = tooLong + (await self.read(named, from: tierClient, for: purpose))
        if self.takesTurns { await self.loadInTurns(items) } else { await self.claimAndLoad(items) }
    }

    @inline(never)
    private func loadInTurns(_ items: [Item]) async {
        let items = items.filter { !$0.request.isBackground } + items.filter(\.request.isBackground)
        let deadline = self.requests[0].load.startedAt.after(self.options.hardTimeout)
        await LoadQueue(loads: items.map(\.request.load), deadline: deadline, clock: self.cache.clock).run { index in
            await LoadOperation(for: items[index].request, of: self).perform(continuing: [items[index]])
        }
    }

    /// Takes the steps after the first read of the tier.
    @inline(never)
    private func claimAndLoad(_ items: [Item]) async {
        guard let loadGuard = self.loadGuard, let tierClient = self.cache.tierClient else {
            return await self.load(items)
        }
        let missing = items.filter { $0.lookup != nil }
        let start = self.cache.now
        let keys = await self.claim(missing, by: loadGuard, in: tierClient)
        for _ in keys.elsewhere.count..<missing.count { tierClient.meter.record(.lockWait, since: start) }
        let own = items.filter { $0.lookup == nil } + keys.own
        if keys.elsewhere.isEmpty {
            await self.load(own)
        } else {
            await withDiscardingTaskGroup { group in
                group.addTask { await self.load(own) }
                await self.wait(for: keys.elsewhere, by: loadGuard, in: tierClient, since: start) { items in
                    group.addTask { await self.load(items) }
                }
            }
        }
        await loadGuard.release()
    }

    /// Ends the load of a key that has a queued write.
    @inline(never)
    private func endWithQueuedWrite(_ request: LoadRequest) -> Bool {
        guard let content = self.cache.queuedWrite(of: request.key) else { return false }
        var result = self.result(.success(content), from: .writeQueue)
        result.settings.require(request.load.requiredTags)
        self.end(request, with: result)
        return true
    }

    /// Reads keys from the tier, and ends the loads of those that have a value.
    ///
    /// - Parameters:
    ///   - items: The keys.
    ///   - tierClient: The tier.
    ///   - purpose: That of a read which a claim follows; `nil` if the loader follows.
    /// - Returns: The other keys.
    private func read(_ items: [Item], from tierClient: TierClient, for purpose: TierReadPurpose?) async -> [Item] {
        guard !items.isEmpty else { return [] }
        let isFirst = items[0].lookup == nil
        var beforeLoader = TierReadPurpose.load(timeout: self.options.hardTimeout)
        beforeLoader.followsMiss = !isFirst
        var purpose = purpose ?? beforeLoader
        if !isFirst, self.level != .source {
            purpose.oldestUsableGeneration = items.compactMap(\.history.oldestUsableGeneration).min()
        }
        let items = items.map { item in
            var item = item
            item.readAt = self.cache.now
            item.generation = self.cache.generations.current
            item.supersessions = item.request.load.supersessions
            item.request.load.seenGeneration.store(item.generation, ordering: .relaxed)
            return item
        }
        let lookups = await tierClient.lookUp(
            items.map(\.name),
            for: purpose,
            by: self.budget,
            mayUseReplica: isFirst && self.level == .memory && !self.loadsParts
                && !items.contains { $0.request.isBackground }
        )
        return zip(items, lookups).compactMap { item, found in
            var item = item
            let required = item.request.load.requiredTags
            let usable = tierClient.lookup(found, requiring: required)
            // The next entry keeps the tags of this one, or their readers would replace it in turn.
            if case .found(let lacking) = found, case .nothing = usable {
                item.request.load.require(Set(lacking.metadata.tags))
            }
            var lookup = self.limitingAge(usable, of: item, in: tierClient)
            if case .found(let value) = lookup, value.isInvalidated {
                if self.end(item, withInvalidated: value) { return nil }
                lookup = .nothing(value.keyState)
            }
            let awaited = self.awaitedValue(in: lookup, of: item)
            item.lookup = lookup
            item.request.load.seenVersion.store(lookup.keyState?.version ?? 0, ordering: .relaxed)
            item.needsRead = false
            self.cache.dropUnconfirmed(item.request.key, by: lookup, since: item.generation)
            let result = awaited.map(self.result(of:)) ?? self.result(of: lookup, for: item.request)
            // To find the same again is no further miss.
            if isFirst || result != nil || lookup.keyState == nil { self.cache.count(lookup) }
            guard var result else { return item }
            if result.source == .tier {
                result.generation = item.generation
                // Memory keeps the entry of a program in another language with the tags of its readers.
                if result.settings.options.tags.isEmpty { result.settings.require(required) }
            }
            self.end(item.request, with: result)
            return nil
        }
    }

    /// Ends a load with a value that is invalid on arrival, if that was valid at the time of an earlier read.
    private func end(_ item: Item, withInvalidated value: TierValue) -> Bool {
        guard value.freshness == .fresh || self.awaitedValue(in: .found(value), of: item) != nil,
            let generation = item.history.lastValidGeneration(of: value)
        else { return false }
        var result = self.result(of: value)
        result.generation = generation
        result.isOutdated = true
        self.cache.count(.found(value))
        self.end(item.request, with: result)
        return true
    }

    /// Makes an entry that was written during a load no older than that load.
    ///
    /// Servers that count whole seconds round ages up. Each process that waited for a short-lived value would otherwise
    /// find it expired, and load it again.
    private func limitingAge(_ lookup: TierClient.Lookup, of item: Item, in tierClient: TierClient) -> TierClient.Lookup
    {
        let elapsed = self.cache.now - item.request.load.startedAt
        // A much older entry was hidden from the first read, for example on a server that was away.
        guard case .found(var value) = lookup, let before = item.lookup?.keyState?.version,
            value.keyState.version > before,
            value.age <= elapsed.after(tierClient.tier.tier.timeUncertainty)
        else { return lookup }
        value.age = min(value.age, elapsed)
        return .found(value)
    }

    /// Returns a value that was written during the load, and has expired before this process could fetch it.
    ///
    /// Like a caller that joins a load, the process takes it. Otherwise all would load it, one after the other.
    private func awaitedValue(in lookup: TierClient.Lookup, of item: Item) -> TierValue? {
        guard self.level == .memory, case .found(let value) = lookup, let before = item.lookup?.keyState?.version,
            value.keyState.version > before, value.freshness != .fresh, value.metadata.durations != nil,
            value.age <= min(self.cache.now - item.request.load.startedAt, Self.handOverTime.nanoseconds)
        else { return nil }
        return value
    }

    /// Claims keys, and reads those again that the last holder may have written.
    private func claim(_ items: [Item], by loadGuard: LoadGuard, in tierClient: TierClient) async -> Division {
        var keys = Division()
        // A claim for callers who have left during the read would only make later callers wait.
        let items = self.stillWanted(items)
        guard !items.isEmpty else { return keys }
        let span = self.cache.begin(.store, of: items.map(\.request.key))
        let start = self.cache.now
        let claims = await loadGuard.claim(
            items.map { ClaimRequest(key: $0.name, seen: $0.lookup?.keyState?.version, readAt: $0.readAt) }
        )
        span?.end()
        tierClient.meter.recordClaim(since: start)
        for (var item, claim) in zip(items, claims) {
            if let result = self.apply(claim, to: &item) {
                self.end(item.request, with: result)
            } else if claim.isElsewhere, self.mayWait(for: item) {
                keys.elsewhere.append(item)
            } else {
                keys.own.append(item)
            }
        }
        guard keys.own.contains(where: \.needsRead) else { return keys }
        let missing = await self.read(keys.own.filter(\.needsRead), from: tierClient, for: nil)
        keys.own = keys.own.filter { !$0.needsRead } + missing
        return keys
    }

    /// Whether to wait for another process, which is of no use while a key changes faster than it is loaded.
    private func mayWait(for item: Item) -> Bool {
        let load = item.request.load
        guard self.options.lockOutage != .fail else { return true }
        let setbacks = max(item.history.setbacks, load.supersessions)
        // No value of another process ends a read from the source.
        let patience = self.level == .source ? 1 : WaitHistory.patience
        return setbacks < patience && !load.isUrgent.load(ordering: .relaxed)
    }

    /// Applies the answer of the guard to a key, and returns a result if that ends its load.
    private func apply(_ claim: LoadGuard.Claim, to item: inout Item) -> LoadResult? {
        let load = item.request.load
        switch claim {
        case .own(let grant, let version):
            let supersessions = load.whenObsolete { [loadGuard, name = item.name] in loadGuard?.abandon(name) }
            // A load that was superseded while it waited continues only for its callers and the tier.
            guard let supersessions, supersessions == 0 || load.callers > 0 else { return self.cancellation() }
            item.grant = grant
            item.needsRead = version == nil || supersessions != item.supersessions
            return nil
        case .elsewhere:
            if load.isBackground, self.hasNoCallers(item.request) { return self.cancellation(from: .otherProcess) }
            load.lockWaits.add(.otherProcess)
            item.history.note(item.lookup, readIn: item.generation)
            return nil
        // A stale value replaces the error of another process too.
        case .alone(let outcome): return outcome == .failed ? self.keptResult(for: item, because: .error) : nil
        case .unknown(let error): return self.result(withoutLock: error, for: item)
        }
    }

    /// Whether a load has no callers.
    ///
    /// If so, no caller joins it from now on.
    private func hasNoCallers(_ request: LoadRequest) -> Bool {
        self.cache.access(request.key) { _, table in
            // Joining takes the same lock.
            guard request.load.callers == 0 else { return false }
            table.loads.close(request.load)
            return true
        }
    }

    /// Waits for the processes that load keys, and passes on each batch of keys that they leave to this one.
    private func wait(
        for items: [Item],
        by loadGuard: LoadGuard,
        in tierClient: TierClient,
        since start: Int64,
        load: ([Item]) -> Void
    ) async {
        var waiting = items
        while !waiting.isEmpty {
            let keys = await self.cache.measureWait(for: waiting.map(\.request.key)) {
                await loadGuard.wait(for: waiting.map(\.name))
                let missing = await self.read(self.stillWanted(waiting), from: tierClient, for: loadGuard.readPurpose)
                return await self.claim(missing, by: loadGuard, in: tierClient)
            }
            for _ in keys.elsewhere.count..<waiting.count { tierClient.meter.record(.lockWait, since: start) }
            if !keys.own.isEmpty { load(keys.own) }
            waiting = keys.elsewhere
        }
        await loadGuard.stopWaiting()
    }

    /// Ends the loads that were abandoned, and returns the others.
    private func stillWanted(_ items: [Item]) -> [Item] {
        items.filter { item in
            let isWanted = !item.request.load.isComplete && !Task.isCancelled
            if !isWanted { self.end(item.request, with: self.cancellation()) }
            return isWanted
        }
    }

    /// Calls the loader once for several keys, and ends their loads.
    private func load(_ items: [Item]) async {
        guard let items = self.admit(items) else { return }
        let cache = self.cache
        // Before the stale value is checked, which the loader may return.
        let generation = cache.generations.current
        let running = self.prepareLoader(for: items)
        let observer = LockWait.Observer { for load in running.loads { load.lockWaits.add($0) } }
        let start = cache.now
        let span = cache.begin(.loader, of: items.map(\.request.key))
        var contents: Result<[BoxedContent], any Error>
        do {
            let loaded = try await LockWait.$observer.withValue(observer) {
                try await RunningLoader.$current.withValue(running) { try await self.loader(running) }
            }
            contents = .success(loaded)
        } catch {
            contents = Self.contents(after: error, keyCount: items.count)
        }
        // A cancelled stream ends early and `try?` gives `nil`, so the result may be a part of the value.
        if Task.isCancelled, case .success = contents { contents = .failure(CancellationError()) }
        self.loaders.end()
        span?.end()
        cache.countLoader(since: start, result: contents)
        var results = self.results(contents, of: running, for: items, since: generation)
        if let tierClient = cache.tierClient {
            await self.write(&results, of: items, to: tierClient)
            if self.level == .source { await self.removeUnreplaced(results, of: items, from: tierClient) }
        }
        self.end(items, with: results)
        await self.loadGuard?.release()
    }

    /// What an error of the loader means; `NotFound` cannot tell which of several keys has no value.
    private static func contents(after error: any Error, keyCount: Int) -> Result<[BoxedContent], any Error> {
        guard error is NotFound else { return .failure(error) }
        guard keyCount > 1 else { return .success([.notFound]) }
        let message = "a loader of \(keyCount) keys has thrown NotFound; leave a key without a value out of the result"
        return .failure(CacheError(.invalidArgument, message, underlying: error))
    }

    // This and the next three are not inlined, because a task allocates memory for a frame of more than about 1 KB.
    @inline(never)
    private func admit(_ items: [Item]) -> [Item]? {
        let hasLostCallers = items.indices.contains { items[$0].request.load.isComplete }
        let items = hasLostCallers ? self.stillWanted(items) : items
        guard !items.isEmpty else { return nil }
        if self.loaders.begin() { return items }
        self.cache.service.observe(.bulkheadFull(cache: self.cache.name))
        for item in items { self.end(item.request, with: self.result(.failure(LoaderLimit.refusal), from: .refused)) }
        return nil
    }

    @inline(never)
    private func prepareLoader(for items: [Item]) -> RunningLoader {
        let loads = items.indices.map { items[$0].request.load }
        for load in loads { load.isCallingLoader.store(true, ordering: .relaxed) }
        // Tokens and stale values are given to loaders of one key only.
        return RunningLoader(
            for: loads,
            of: self.cache,
            options: self.options,
            stale: items.count == 1 ? self.stale(items[0]) : nil,
            fencingToken: items.count == 1 ? items[0].grant?.token : nil
        )
    }

    /// The results of a loader that was called in an invalidation generation.
    @inline(never)
    private func results(
        _ contents: Result<[BoxedContent], any Error>,
        of loader: RunningLoader,
        for items: [Item],
        since generation: UInt64
    ) -> [LoadResult] {
        var settings = loader.close()
        let settingsOfKeys = loader.settingsOfKeys.withLock { $0 }
        if settings.saysTags || !settings.inherited.isEmpty
            || settingsOfKeys.contains(where: { !$0.value.tags.isEmpty })
        {
            self.cache.noteLoaderWithTags()
        }
        // Nobody has asked for these keys yet, and they may have values by then.
        if loader.loads.allSatisfy(\.isPrefetch) { settings.options.negativeTimeToLive = .zero }
        // The tier may know nothing of an invalidation that this cache has from another one.
        let isOutdated =
            !settings.inherited.isEmpty && !self.cache.generations.admits(generation, tags: settings.options.tags)
        return items.indices.map { index in
            let content = Result { try self.cache.validated(contents.get()[index]) }
            var result = LoadResult(content, settings: settings)
            result.isOutdated = isOutdated
            result.hasOutdatedParts = isOutdated
            result.generation = generation
            if !settingsOfKeys.isEmpty, let own = settingsOfKeys[items[index].request.key] {
                result.settings.apply(own)
            }
            if case .success(let content) = result.content, content.isNegative, items[index].hadValue {
                result.settings.endsStaleValue = true
            }
            result.settings.require(items[index].request.load.requiredTags)
            result.grant = items[index].grant
            return result
        }
    }

    @inline(never)
    private func end(_ items: [Item], with results: [LoadResult]) {
        for index in items.indices {
            self.loadGuard?.end(items[index].name, with: self.outcome(of: items[index], by: results[index]))
            self.end(items[index].request, with: results[index])
        }
    }

    /// What the processes that wait learn of a call of the loader.
    private func outcome(of item: Item, by result: LoadResult) -> ClaimOutcome {
        if result.change != nil { return .stored }
        if case .failure(let error) = result.content { return error is CancellationError ? .abandoned : .failed }
        // A stale value of the tier has replaced the error.
        if result.source == .tier { return .failed }
        if result.hasOutdatedParts { return .unshareable }
        return result.isOutdated || item.lookup?.keyState == nil ? .abandoned : .unshareable
    }

    /// Writes loaded values to the tier.
    private func write(_ results: inout [LoadResult], of items: [Item], to tierClient: TierClient) async {
        var writes: [(index: Int, write: TierWrite)] = []
        for (index, item) in items.enumerated() {
            if let write = self.tierWrite(of: &results[index], for: item, to: tierClient) {
                writes.append((index, write))
            }
            if case .success = results[index].content {
                item.request.load.isStoringValue.store(true, ordering: .relaxed)
            }
        }
        for batch in writes.batches {
            do {
                let writes = batch.map(\.write)
                let replies = try await tierClient.ask(.write, about: writes.map(\.key), by: self.budget) { tier in
                    if let loadGuard = self.loadGuard { return try await loadGuard.write(writes) }
                    return try await tier.write(writes, in: tierClient.namespace)
                }
                for (one, reply) in zip(batch, replies) { results[one.index].note(reply, toWriteOf: one.write.key) }
            } catch {
                self.cache.noteTierFailure(error)
                for one in batch { results[one.index].version = items[one.index].lookup?.keyState?.version }
            }
        }
    }

    /// Removes the entries of the tier that a read from the source could not replace.
    ///
    /// After a refused write, nobody knows whether the entry is newer than the value, or that of an older load.
    private func removeUnreplaced(_ results: [LoadResult], of items: [Item], from tierClient: TierClient) async {
        guard !self.cache.writesBehind, self.budget.silentSince == nil else { return }
        let unreplaced = zip(items, results).filter { item, result in
            let load = item.request.load
            guard case .success = result.content, result.change == nil, !load.isSuperseded, !load.isComplete else {
                return false
            }
            if case .found? = item.lookup { return true }
            return result.isOutdated && item.lookup?.keyState != nil
        }
        var change = TierChange(self.cache, tierClient: tierClient)
        change.onFailure = .ignore
        do {
            try await change.remove(unreplaced.map(\.0.request.key))
        } catch {
            self.cache.noteTierFailure(error)
        }
    }

    /// Ends the load of a key: updates memory and resumes the callers.
    private func end(_ request: LoadRequest, with result: consuming LoadResult) {
        self.cache.service.timers.cancel(request.alarm)
        self.running.subtract(1, ordering: .sequentiallyConsistent)
        self.loadGuard?.abandon(request.key.name)
        let now = self.cache.now
        let loadTime = now - request.load.startedAt - self.queueTime
        LoadCompletion(cache: self.cache, load: request.load, result: result, now: now, loadTime: loadTime).run()
    }

    // MARK: - Results without a load

    private func result(
        _ content: Result<BoxedContent, any Error>,
        from source: LoadResult.Source
    ) -> LoadResult {
        LoadResult(content, settings: LoaderSettings(options: self.options), from: source)
    }

    private func cancellation(from source: LoadResult.Source = .nowhere) -> LoadResult {
        self.result(.failure(CancellationError()), from: source)
    }

    /// The result of a load that the tier or memory can answer; `nil` when the key has to be loaded.
    private func result(of lookup: TierClient.Lookup, for request: LoadRequest) -> LoadResult? {
        switch lookup {
        case .nothing:
            request.load.withdrawOffer()
            return nil
        case .unreadable:
            request.load.withdrawOffer()
            guard self.level == .memory, let content = self.cache.reclaim(request.key) else {
                return nil
            }
            return self.result(.success(content), from: .reclaimed)
        case .found(let value):
            switch value.freshness {
            case .fresh where self.level != .source && self.isNewEnough(value, for: request):
                return self.result(of: value)
            case .revalidating where !request.isBackground && !self.isWarming && self.level == .memory:
                request.load.needsRefresh.store(true, ordering: .relaxed)
                return self.result(of: value)
            default:
                self.offer(value, to: request)
                return nil
            }
        case .unavailable:
            guard !request.isBackground, self.level == .memory else { return nil }
            guard let content = self.cache.unexpired(request.key) else {
                if let kept = self.cache.keptValue(request.key) {
                    request.load.offer(kept.stale, until: kept.until)
                }
                return nil
            }
            // While the tier is down, memory keeps the load off the source.
            return self.result(.success(content), from: .memory)
        }
    }

    /// Whether a fresh entry of the tier ends a load.
    ///
    /// A refresh ahead of expiry has to replace the entry, unless another process has loaded the key since, or the
    /// entry is not yet due by the options of this load.
    private func isNewEnough(_ value: TierValue, for request: LoadRequest) -> Bool {
        guard request.isBackground, !value.content.isNegative else {
            return true
        }
        let version = value.keyState.version
        if let old = request.stale?.version, version > old { return true }
        let now = self.cache.now
        return Lifetime(value.metadata, age: value.age, options: self.options, now: now).refreshAt > now
    }

    /// Provides a stale value of the tier to the callers, for when the load takes too long.
    private func offer(_ value: TierValue, to request: LoadRequest) {
        let kept = value.metadata.keptFor
        // Callers may have joined after an invalidation that the read has not seen.
        guard let stale = self.stale(value, of: request),
            self.cache.generations.admits(request.load.generation, tags: Set(stale.tags))
        else { return }
        request.load.offer(stale, until: kept == .max ? .max : self.cache.now.after(.nanoseconds(kept - value.age)))
    }

    /// An entry of the tier as the result of a load.
    private func result(of value: TierValue) -> LoadResult {
        var result = self.result(.success(value.content), from: .tier)
        result.settings.options.tags = Set(value.metadata.tags)
        result.settings.entityTag = value.metadata.entityTag
        result.version = value.keyState.version
        result.lifetime = Lifetime(value.metadata, age: value.age, options: self.options, now: self.cache.now)
        // The absence of a value is not refreshed ahead of its expiry.
        if value.content.isNegative { result.lifetime?.refreshAt = .max }
        return result
    }

    /// The result of a load without the lock service; `nil` when the options allow to load without a lock.
    private func result(withoutLock error: any Error, for item: Item) -> LoadResult? {
        guard !Task.isCancelled else { return self.cancellation() }
        switch self.options.lockOutage {
        case .proceedLocally: break
        case .serveStale where self.level != .memory || !item.hadValue: break
        case .serveStale, .fail:
            // Callers with a stale value return that instead of the error.
            let failure = CacheError(
                .lockUnavailable,
                "the lock for a load of \(self.cache.name) is unavailable",
                underlying: error
            )
            let kept = item.request.stale == nil ? self.keptResult(for: item, because: .lockOutage) : nil
            return kept ?? self.result(.failure(failure), from: .nowhere)
        }
        self.cache.counts.withLock { $0.unlockedFills &+= 1 }
        self.cache.service.observe(.unlockedFill(cache: self.cache.name, error: error))
        return nil
    }

    /// The stale entry of the tier as the result of a load.
    ///
    /// No load begins for ``CacheOptions/errorBackoff``.
    private func keptResult(for item: Item, because reason: CacheEvent.StaleReason) -> LoadResult? {
        guard self.level == .memory, case .found(let value)? = item.lookup, value.freshness != .over else { return nil }
        var result = self.result(of: value)
        result.lifetime?.retryAt = self.cache.now.after(self.options.errorBackoff)
        self.cache.countStale(reason, of: item.request.key)
        return result
    }

    /// The stale value for a loader, which must be valid now because the loader can store it again.
    ///
    /// The last read of the tier decides, since memory may have missed a removal; without one, memory does.
    private func stale(_ item: Item) -> StaleValue? {
        switch item.lookup {
        case .nothing?, .unreadable?: return nil
        case .found(let found)?:
            let tags = self.cache.generations.tags(Set(found.metadata.tags))
            guard item.request.load.supersessions == item.supersessions,
                self.cache.generations.admits(item.generation, keyText: item.name, tags: tags)
            else { return nil }
            return self.stale(found, of: item.request)
        case .unavailable?, nil:
            guard item.request.stale != nil else { return nil }
            let stale = self.cache.keptValue(item.request.key)?.stale
            return self.hasWholeLifetimeInMemory ? stale : stale?.with(durations: nil)
        }
    }

    /// A valid entry of the tier as a stale value; `nil` if it may not be served any more.
    private func stale(_ found: TierValue, of request: LoadRequest) -> StaleValue? {
        guard found.content.hasValue, found.freshness != .over else { return nil }
        // An entry that was expired explicitly has lost its lifetime, and a hold-off has shortened it.
        let durations = found.metadata.durations ?? (self.hasWholeLifetimeInMemory ? request.stale?.durations : nil)
        return StaleValue(
            found.content,
            age: .nanoseconds(found.age),
            labels: (found.metadata.entityTag, found.metadata.tags),
            durations: found.metadata.holdOff > 0 ? nil : durations,
            version: found.keyState.version
        )
    }

    private var hasWholeLifetimeInMemory: Bool { self.options.memoryTimeToLive == nil || self.cache.tierClient == nil }

    /// The write of a loaded value to the tier; `nil` when it must not be written.
    private func tierWrite(of result: inout LoadResult, for item: Item, to tierClient: TierClient) -> TierWrite? {
        guard let lookup = item.lookup else { return nil }
        guard let content = try? result.content.get() else {
            // Callers with a stale value return that instead of the error.
            guard item.request.stale == nil, !Task.isCancelled else { return nil }
            result = self.keptResult(for: item, because: .error) ?? result
            return nil
        }
        // With write-behind, the entry may be a change of another process that the source does not have yet.
        if self.level == .source, self.cache.writesBehind, case .found(let found) = lookup,
            found.freshness == .fresh
        {
            result.isOutdated = true
        }
        let options = result.settings.options
        let isNegative = content.isNegative
        guard result.settings.keeps(isNegative: isNegative), !result.isOutdated, let keyState = lookup.keyState else {
            return nil
        }
        let load = item.request.load
        // Changes before the claim are included in what was read and loaded after it.
        guard load.supersessions == (item.grant != nil ? item.supersessions : 0) else { return nil }
        let now = self.cache.now
        // The tier may have removed the tombstones of earlier removals by then.
        guard now <= load.startedAt.after(self.options.hardTimeout) else { return nil }
        // With a journal, readers tell a loaded entry from a written one by this time.
        let loadTime = max(now - load.startedAt - self.queueTime, self.cache.writesBehind ? 1 : 0)
        let lifetime = Lifetime(options, isNegative: isNegative, now: now, loadTime: loadTime)
        let metadata = EntryMetadata(
            lifetime,
            now: now,
            loadTime: loadTime,
            entityTag: result.settings.entityTag,
            tags: options.tags
        )
        .holdingOff(for: keyState.holdOff(at: now), freshForAtMost: tierClient.loadLease)
        result.lifetime = metadata.holdOff > 0 ? Lifetime(metadata, age: 0, options: options, now: now) : lifetime
        // Early 0.1.0 cannot read entries with other tags.
        let areShareable = (try? CacheOptions.check(options.tags)) != nil
        var renewed: TierValue?
        if result.settings.isRenewal, case .found(let present) = lookup { renewed = present }
        if areShareable, tierClient.mayReplace(lookup),
            var write = try? tierClient.write(
                encoded: tierClient.encode(content, renewing: renewed),
                for: item.name,
                metadata: metadata,
                generation: keyState.generation,
                if: .version(keyState.version)
            )
        {
            if let grant = item.grant {
                write.token = grant.token.rawValue
                write.timeToLive = max(write.timeToLive, Self.handOverTime)
            }
            // A first load replaces nothing in other processes, and those that wait learn of it by the claim.
            if case .nothing = lookup { result.isAnnounced = item.hadValue || self.level == .source }
            return write.expendable
        }
        self.cache.counts.withLock { $0.unshared &+= 1 }
        self.cache.service.observe(.unshared(cache: self.cache.name))
        result.version = keyState.version
        return nil
    }
}

/// A key that a ``LoadOperation`` loads.
final class LoadRequest: Sendable {
    /// The load that the callers wait for.
    let load: InFlightLoad
    /// The stale value that memory had when the load began.
    let stale: StaleValue?
    /// The timer of the hard timeout.
    let alarm: CacheTimers.ID

    init(load: InFlightLoad, stale: StaleValue?, alarm: CacheTimers.ID) {
        self.load = load
        self.stale = stale
        self.alarm = alarm
    }

    var key: BoxedKey { self.load.key }
    var isBackground: Bool { self.load.isBackground }
}
