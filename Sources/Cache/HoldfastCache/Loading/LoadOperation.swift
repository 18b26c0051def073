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
/// 3. Ask for the lock of the key. A key that another process is loading is waited for on its own.
/// 4. Read the tier again, because the last holder of the lock may have written the value. A ``TierRecheck`` does
///    that in the round trip of step 3.
/// 5. Call the loader.
/// 6. Write the values to the tier and to memory, resume the callers, and notify the other processes.
///
/// At the level `confirmed` only a fresh entry of the tier ends a load before step 5, and at the level `source` none.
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
        /// Receives changes of the key by other processes.
        var watch: KeyWatch?
        /// Whether the entry must be read again before the key is loaded.
        var needsRead = false
        /// The lock, if this process has it.
        var lease: Lease?
        /// When the lock was requested.
        var lockAskedAt: Int64 = 0

        /// The name of the key in the tier.
        var name: String { self.request.key.name }
    }

    /// Which process loads a key.
    private enum LockOutcome: Sendable {
        /// This process, under a lock; with the version of the key if that is known to have no new entry.
        case lease(Lease, version: UInt64? = nil)
        /// Another process, which has the lock.
        case heldElsewhere
        /// None: another process has written the value to the tier.
        case loaded(TierValue)
        /// Unknown, because the lock service does not respond.
        case unknown(any Error)
    }

    /// The shortest interval at which a load that waits for another process reads the tier without a message.
    private static var shortestPoll: Duration { .milliseconds(250) }

    /// A prime, because the ids of the loads of one caller can be any steps apart.
    private static var loadsPerYield: UInt64 { 61 }

    private let cache: any ErasedCache
    private let requests: [LoadRequest]
    private let options: CacheOptions
    private let loader: Loader
    /// How long all keys together wait for services that do not respond.
    private let budget = TimeoutBudget()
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
    ///   - loader: Loads the keys.
    init(for cache: any ErasedCache, requests: [LoadRequest], options: CacheOptions, loader: @escaping Loader) {
        (self.cache, self.requests, self.options) = (cache, requests, options)
        self.loader = loader
        self.awaited = Atomic(requests.count)
        self.running = Atomic(requests.count)
    }

    /// Starts the operation in a task of the service, which has admitted it.
    ///
    /// The task begins on this thread, unless the caller may have to go on without the result.
    func start() async {
        guard self.options.softTimeout == nil, !Task.isCancelled, self.requests.contains(where: { !$0.isBackground })
        else { return self.enqueue() }
        await self.startOnThisThread()
    }

    /// Starts the operation on another thread.
    func enqueue() { self.cache.service.tasks.add(self.job) }

    /// `@concurrent` keeps the loader off the caller's actor.
    @concurrent
    private func startOnThisThread() async {
        self.cache.service.tasks.addImmediately(self.job)
        // A caller whose loads end at once would keep its thread for ever. A shared load needs one to release its lock.
        guard self.awaited.load(ordering: .relaxed) == 0,
            self.cache.tierClient != nil || self.requests[0].load.id.number.isMultiple(of: Self.loadsPerYield)
        else { return }
        await Task.yield()
    }

    private var job: CacheService.Job {
        CacheService.inContext {
            await self.perform()
            self.cache.service.loadEnded()
        }
    }

    /// Runs the operation in the current task, and cancels that when all keys that are left have been abandoned.
    func perform() async {
        for request in self.requests {
            request.load.whenComplete {
                guard self.awaited.subtract(1, ordering: .sequentiallyConsistent).newValue == 0 else { return }
                if self.running.load(ordering: .sequentiallyConsistent) > 0 { self.work.cancel() }
            }
        }
        await self.work.run { await self.run() }
    }

    // MARK: - The steps

    private func run() async {
        let requests = self.cache.writesBehind ? self.requests.filter { !self.endWithQueuedWrite($0) } : self.requests
        guard let tierClient = self.cache.tierClient else { return await self.load(requests.map { Item(request: $0) }) }
        await self.run(requests, with: tierClient)
    }

    @inline(never)
    private func run(_ requests: [LoadRequest], with tierClient: TierClient) async {
        let (unshared, named) = self.watch(requests, in: tierClient)
        defer {
            for item in named {
                if let watch = item.watch { tierClient.watches.end(watch, of: item.name) }
            }
        }
        let missing = await self.readTier(for: named, in: tierClient, isFirst: true)
        guard let locks = self.locks, !missing.isEmpty else {
            return await self.load(unshared + self.readAgain(missing, in: tierClient))
        }
        await withDiscardingTaskGroup { group in
            // After a key is changed or abandoned, its lock is released although the loader may still run.
            for item in missing {
                group.addTaskOnThisThread { [load = item.request.load] in await load.releaseLockAtEnd() }
            }
            let (own, heldElsewhere) = await self.lock(missing, in: tierClient, with: locks)
            for item in heldElsewhere {
                group.addTask { await self.waitForOtherProcess(item, in: tierClient, with: locks) }
            }
            await self.load(unshared + self.readAgain(own, in: tierClient))
        }
    }

    /// Ends the load of a key that has a queued write.
    @inline(never)
    private func endWithQueuedWrite(_ request: LoadRequest) -> Bool {
        guard let content = self.cache.queuedWrite(of: request.key) else { return false }
        self.end(request, with: self.result(.success(content), from: .writeQueue))
        return true
    }

    /// Watches the keys that can be shared for changes by other processes from now on.
    ///
    /// - Returns: The keys that cannot be shared, and the others.
    private func watch(_ requests: [LoadRequest], in tierClient: TierClient) -> (unshared: [Item], named: [Item]) {
        var (unshared, named): ([Item], [Item]) = ([], [])
        for request in requests {
            let name = request.key.name
            if (try? CacheLimits.check([name], in: tierClient.namespace)) == nil {
                unshared.append(Item(request: request))
            } else {
                named.append(Item(request: request, watch: tierClient.watches.begin(name)))
            }
        }
        return (unshared, named)
    }

    /// Reads keys from the tier, and ends the loads of those that have a value.
    ///
    /// - Returns: The other keys.
    private func readTier(for items: [Item], in tierClient: TierClient, isFirst: Bool = false) async -> [Item] {
        guard !items.isEmpty else { return [] }
        let reserves = !isFirst || tierClient.tier.traits.rechecks == nil || self.locks == nil
        let lookups = await tierClient.lookUp(
            items.map(\.name),
            for: .load(timeout: self.options.hardTimeout, reservesMissingKeys: reserves),
            by: self.budget,
            mayUseReplica: isFirst && self.level == .memory && !items.contains { $0.request.isBackground }
        )
        return zip(items, lookups).compactMap { item, found in
            let lookup = self.limitingAge(found, of: item, in: tierClient)
            self.cache.count(lookup)
            self.cache.dropUnconfirmed(item.request.key, by: lookup, since: item.request.load.generation)
            if let result = self.result(of: lookup, for: item.request) {
                self.end(item.request, with: result)
                return nil
            }
            var item = item
            (item.lookup, item.needsRead) = (lookup, !reserves && lookup.keyState?.version == 0)
            return item
        }
    }

    /// Reads the keys again that need it, and returns all that are still to be loaded.
    private func readAgain(_ items: [Item], in tierClient: TierClient) async -> [Item] {
        guard items.contains(where: \.needsRead) else { return items }
        return await items.filter { !$0.needsRead } + self.readTier(for: items.filter(\.needsRead), in: tierClient)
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

    /// Requests the lock of each key, without waiting for other processes.
    ///
    /// - Returns: The keys that this process loads, with or without a lock, and those whose lock another process has.
    private func lock(_ items: [Item], in tierClient: TierClient, with locks: GuardedLocks) async -> (
        own: [Item], heldElsewhere: [Item]
    ) {
        var (own, heldElsewhere): ([Item], [Item]) = ([], [])
        let start = self.cache.now
        func outcome(_ item: Item) async -> LockOutcome {
            let span = self.cache.begin(.store, of: [item.request.key])
            defer { span?.end() }
            do {
                let (resource, recheck) = (tierClient.resource(item.name), self.recheck(of: item, in: tierClient))
                let lease = try await locks.tryAcquire(
                    resource,
                    options: tierClient.loadLock,
                    by: self.lockBudget,
                    recheck: recheck
                )
                return lease.map { .lease($0, version: recheck?.version) } ?? .heldElsewhere
            } catch {
                return .unknown(error)
            }
        }
        let outcomes =
            items.count == 1
            ? [(items[0], await outcome(items[0]))]
            : await withTaskGroup(of: (Item, LockOutcome).self) { group in
                for item in items { group.addTask { (item, await outcome(item)) } }
                return await group.reduce(into: []) { $0.append($1) }
            }
        for (item, outcome) in outcomes {
            var item = item
            item.lockAskedAt = start
            if case .heldElsewhere = outcome {
                heldElsewhere.append(item)
                continue
            }
            tierClient.meter.record(.lockWait, since: start)
            if let ready = await self.take(outcome, for: item) { own.append(ready) }
        }
        return (own, heldElsewhere)
    }

    /// What may save the second read of a key; `nil` if the first one has failed.
    private func recheck(of item: Item, in tierClient: TierClient) -> (any TierRecheck)? {
        guard let seen = item.lookup?.keyState?.version else { return nil }
        let purpose = TierReadPurpose.load(timeout: self.options.hardTimeout)
        return tierClient.tier.traits.rechecks?.recheck(
            of: item.name,
            in: tierClient.namespace,
            seen: seen,
            for: purpose
        )
            ?? TierLockStore.Recheck(seen: seen, since: item.request.load.startedAt, on: self.cache.clock)
    }

    /// Applies the outcome of a lock request to a key.
    ///
    /// - Returns: The key, if this process has to load it; `nil` if its load has ended.
    private func take(_ outcome: LockOutcome, for item: Item) async -> Item? {
        let request = item.request
        switch outcome {
        case .lease(let lease, let version):
            var item = item
            let supersessions = request.load.supersessions
            (item.lease, item.needsRead) = (lease, version == nil || supersessions > 0)
            if !item.needsRead, let version, let lookup = item.lookup {
                self.cache.count(lookup)
                if case .nothing(var keyState) = lookup {
                    keyState.version = version
                    item.lookup = .nothing(keyState)
                }
            }
            // A load that was superseded while it waited for the lock continues only for its callers and the tier.
            if await request.load.lock?.keep(lease, since: supersessions) == true,
                !request.load.isSuperseded || request.load.callers > 0
            {
                return item
            }
            self.end(request, with: self.result(.failure(CancellationError()), from: .nowhere))
            return nil
        case .unknown(let error):
            guard let result = self.result(withoutLock: error, for: item) else { return item }
            self.end(request, with: result)
            return nil
        case .loaded(let value):
            self.cache.counts.withLock { $0.tierHits &+= 1 }
            self.end(request, with: self.result(of: value))
            return nil
        case .heldElsewhere: return item
        }
    }

    /// Calls the loader once for several keys, and ends their loads.
    private func load(_ items: [Item]) async {
        guard !items.isEmpty else { return }
        let (cache, running) = (self.cache, self.prepareLoader(for: items))
        let observer = LockWait.Observer { for load in running.loads { load.lockWaits.add($0) } }
        let (generation, start) = (cache.generations.current, cache.now)
        let span = cache.begin(.loader, of: items.map(\.request.key))
        let contents: Result<[BoxedContent], any Error>
        do {
            let loaded = try await LockWait.$observer.withValue(observer) {
                try await RunningLoader.$current.withValue(running) { try await self.loader(running) }
            }
            contents = .success(loaded)
        } catch {
            contents = error is NotFound ? .success(items.map { _ in .notFound }) : .failure(error)
        }
        span?.end()
        cache.countLoader(since: start)
        var results = self.results(contents, of: running, for: items, since: generation)
        if let tierClient = cache.tierClient {
            await self.write(&results, of: items, to: tierClient)
            if self.level == .source { await self.removeUnreplaced(results, of: items, from: tierClient) }
        }
        self.end(items, with: results)
    }

    // This and the next two are not inlined, because a task allocates memory for a frame of more than about 1 KB.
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
            fencingToken: items.count == 1 ? items[0].lease?.fencingToken : nil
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
        if loader.loads.allSatisfy(\.isPrefetch) { settings.restrictToGuess() }
        // The tier may know nothing of an invalidation that this cache has from another one.
        let isOutdated =
            !settings.inherited.isEmpty && !self.cache.generations.admits(generation, tags: settings.options.tags)
        return items.indices.map { index in
            var result = LoadResult(contents.map { $0[index] }, settings: settings)
            result.isOutdated = isOutdated
            if case .success(let content) = result.content, content.isNegative, self.stale(items[index]) != nil {
                result.settings.endsStaleValue = true
            }
            result.lease = items[index].lease
            return result
        }
    }

    @inline(never)
    private func end(_ items: [Item], with results: [LoadResult]) {
        for index in items.indices { self.end(items[index].request, with: results[index]) }
    }

    /// Writes loaded values to the tier.
    private func write(_ results: inout [LoadResult], of items: [Item], to tierClient: TierClient) async {
        var writes: [(index: Int, write: TierWrite)] = []
        for (index, item) in items.enumerated() {
            if let write = self.tierWrite(of: &results[index], for: item, to: tierClient) {
                writes.append((index, write))
            }
        }
        for batch in writes.batches {
            do {
                let writes = batch.map(\.write)
                let replies = try await tierClient.ask(.write, about: writes.map(\.key), by: self.budget) {
                    try await $0.write(writes, in: tierClient.namespace)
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
    private func end(_ request: LoadRequest, with result: LoadResult) {
        self.cache.service.timers.cancel(request.alarm)
        self.running.subtract(1, ordering: .sequentiallyConsistent)
        LoadCompletion(cache: self.cache, load: request.load, result: result, now: self.cache.now).run()
    }

    // MARK: - Keys that another process loads

    /// Waits for the process that has the lock of a key.
    ///
    /// Loads the key if that process does not.
    private func waitForOtherProcess(_ item: Item, in tierClient: TierClient, with locks: GuardedLocks) async {
        let request = item.request
        if request.isBackground, self.hasNoCallers(request) {
            tierClient.meter.record(.lockWait, since: item.lockAskedAt)
            return self.end(request, with: self.result(.failure(CancellationError()), from: .otherProcess))
        }
        request.load.lockWaits.add(.unknown)
        let outcome = await self.cache.measureWait(for: request.key) {
            await self.waitForLockOrValue(for: item, in: tierClient, with: locks)
        }
        tierClient.meter.record(.lockWait, since: item.lockAskedAt)
        guard let ready = await self.take(outcome, for: item) else { return }
        await self.load(self.readAgain([ready], in: tierClient))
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

    /// Waits until the lock of a key is free or the tier has its value, whichever comes first.
    private func waitForLockOrValue(for item: Item, in tierClient: TierClient, with locks: GuardedLocks) async
        -> LockOutcome
    {
        let budget = self.lockBudget
        return await withTaskGroup(of: LockOutcome?.self) { group in
            group.addTask {
                do {
                    let resource = tierClient.resource(item.name)
                    return .lease(try await locks.wait(for: resource, options: tierClient.loadLock, by: budget))
                } catch {
                    return .unknown(error)
                }
            }
            group.addTask { await self.awaitValue(of: item, in: tierClient, with: locks, by: budget) }
            var outcome: LockOutcome?
            for await next in group {
                switch (outcome, next) {
                case (_, nil): continue
                case (nil, let next?): outcome = next
                // The lock was acquired after all.
                case (_, .lease(let lease, _)): _ = await lease.release()
                default: break
                }
                group.cancelAll()
            }
            return outcome ?? .unknown(CancellationError())
        }
    }

    /// Waits until another process has loaded a key, or the lock service does not respond; `nil` when the wait was
    /// cancelled.
    ///
    /// Reads the tier from time to time, because messages may be lost.
    private func awaitValue(
        of item: Item,
        in tierClient: TierClient,
        with locks: GuardedLocks,
        by lockBudget: TimeoutBudget
    ) async -> LockOutcome? {
        guard let watch = item.watch else { return nil }
        let (name, timers) = (item.name, self.cache.service.timers)
        while !Task.isCancelled {
            let next = self.cache.now.after(max(locks.limit, Self.shortestPoll))
            let reasons = await timers.wait(for: watch.slot, until: next)
            guard !reasons.contains(.cancelled) else { return nil }
            if self.level != .source {
                let lookup = self.limitingAge(await tierClient.lookUp(name, by: self.budget), of: item, in: tierClient)
                if case .found(let value) = lookup, value.freshness == .fresh, self.mayUse(lookup) {
                    return .loaded(value)
                }
            }
            guard reasons.contains(.timer) || lockBudget.silentSince != nil else { continue }
            do {
                _ = try await locks.status(of: tierClient.resource(name), by: lockBudget)
            } catch {
                if GuardedLocks.isOutage(error) { return .unknown(error) }
            }
        }
        return nil
    }

    /// The locks under which one process loads a key for all; a tier can decide on them with a read.
    private var locks: GuardedLocks? { self.options.coordination == .distributed ? self.cache.service.locks : nil }

    /// The timeout budget for the lock service.
    ///
    /// Where a load requires a lock, a tier that does not respond does not shorten it.
    private var lockBudget: TimeoutBudget { self.options.lockOutage == .fail ? TimeoutBudget() : self.budget }

    // MARK: - Results without a load

    private func result(
        _ content: Result<BoxedContent, any Error>,
        from source: LoadResult.Source
    ) -> LoadResult {
        LoadResult(content, settings: LoaderSettings(options: self.options), from: source)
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
            case .fresh where self.mayUse(lookup) && self.isNewEnough(value, for: request):
                return self.result(of: value)
            // The next read loads the key in the background.
            case .revalidating where !request.isBackground && self.level == .memory: return self.result(of: value)
            default:
                self.offer(value, to: request, lookup: lookup)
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

    /// Whether the level of the load allows a value of the tier.
    private func mayUse(_ lookup: TierClient.Lookup) -> Bool {
        self.level == .memory || self.level == .confirmed && lookup.keyState?.isOfSecondary == false
    }

    /// Whether a fresh entry of the tier ends a load.
    ///
    /// A refresh ahead of expiry has to replace the entry, unless another process has loaded the key since, or the
    /// entry is not yet due by the options of this load.
    private func isNewEnough(_ value: TierValue, for request: LoadRequest) -> Bool {
        guard request.isBackground, !value.content.isNegative, let tierClient = self.cache.tierClient else {
            return true
        }
        let version = value.keyState.version
        if let old = request.stale?.version, version > old, tierClient.areComparable(version, to: old) { return true }
        let now = self.cache.now
        return Lifetime(value.metadata, age: value.age, options: self.options, now: now).refreshAt > now
    }

    /// Provides a stale value of the tier to the callers, for when the load takes too long.
    private func offer(_ value: TierValue, to request: LoadRequest, lookup: TierClient.Lookup) {
        let kept = value.metadata.keptFor
        guard value.freshness != .over, let stale = self.stale(Item(request: request, lookup: lookup)) else { return }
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
        guard !Task.isCancelled else { return self.result(.failure(CancellationError()), from: .nowhere) }
        switch self.options.lockOutage {
        case .proceedLocally: break
        case .serveStale where self.level != .memory || self.stale(item) == nil: break
        case .serveStale, .fail:
            // Callers with a stale value return that instead of the error.
            let failure = CacheError(
                .lockUnavailable,
                "the lock for a load of \(self.cache.name) is unavailable",
                underlying: error
            )
            return self.keptResult(for: item, because: .lockOutage)
                ?? self.result(.failure(failure), from: .nowhere)
        }
        self.cache.counts.withLock { $0.unlockedFills &+= 1 }
        self.cache.service.observe(.unlockedFill(cache: self.cache.name, error: error))
        return nil
    }

    /// The stale entry of the tier, if memory has none.
    ///
    /// No load begins for ``CacheOptions/errorBackoff``.
    private func keptResult(for item: Item, because reason: CacheEvent.StaleReason) -> LoadResult? {
        guard self.level == .memory, case .found(let value)? = item.lookup, item.request.stale == nil,
            value.freshness != .over
        else {
            return nil
        }
        var result = self.result(of: value)
        result.lifetime?.retryAt = self.cache.now.after(self.options.errorBackoff)
        self.cache.countStale(reason, of: item.request.key)
        return result
    }

    /// The stale value of a key, from memory or the tier.
    private func stale(_ item: Item) -> StaleValue? {
        var inMemory = item.request.stale
        // The lifetime in memory may be shorter than the one that the entry was given.
        if self.options.memoryTimeToLive != nil, self.cache.tierClient != nil {
            inMemory = inMemory?.with(durations: nil)
        }
        guard case .found(let found)? = item.lookup, found.content.hasValue else { return inMemory }
        if let stale = inMemory {
            // The entry in the tier has the original lifetime.
            if stale.version == found.keyState.version, let durations = found.metadata.durations {
                return stale.with(durations: durations)
            }
            return stale
        }
        return StaleValue(
            found.content,
            age: .nanoseconds(found.age),
            labels: (found.metadata.entityTag, found.metadata.tags),
            durations: found.metadata.durations,
            version: found.keyState.version
        )
    }

    /// The write of a loaded value to the tier; `nil` when it must not be written.
    private func tierWrite(of result: inout LoadResult, for item: Item, to tierClient: TierClient) -> TierWrite? {
        guard let lookup = item.lookup else { return nil }
        guard let content = try? result.content.get() else {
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
        // Changes before the lock was acquired are included in what was read and loaded after it.
        guard load.lock?.since ?? 0 == load.supersessions else { return nil }
        let now = self.cache.now
        // The tier may have removed the tombstones of earlier removals by then.
        guard now <= load.startedAt.after(self.options.hardTimeout) else { return nil }
        let loadTime = now - load.startedAt
        let lifetime = Lifetime(options, isNegative: isNegative, now: now, loadTime: loadTime)
        result.lifetime = lifetime
        let metadata = EntryMetadata(
            lifetime,
            now: now,
            loadTime: loadTime,
            entityTag: result.settings.entityTag,
            tags: options.tags
        )
        // Early 0.1.0 cannot read entries with other tags.
        let areShareable = (try? CacheOptions.check(options.tags)) != nil
        if areShareable, tierClient.mayReplace(lookup),
            var write = try? tierClient.write(
                content,
                for: item.name,
                metadata: metadata,
                generation: keyState.generation,
                if: .version(keyState.version)
            )
        {
            write.token = item.lease?.fencingToken.rawValue ?? 0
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
    /// The stale value, if it may still be served.
    let stale: StaleValue?
    /// The timer of the hard timeout.
    let alarm: CacheTimers.ID

    init(load: InFlightLoad, stale: StaleValue?, alarm: CacheTimers.ID) {
        (self.load, self.stale, self.alarm) = (load, stale, alarm)
    }

    var key: BoxedKey { self.load.key }
    var isBackground: Bool { self.load.isBackground }
}

extension DiscardingTaskGroup {
    /// Adds a task that runs on this thread until it suspends, where the system allows that.
    fileprivate mutating func addTaskOnThisThread(_ job: @escaping ServiceTasks.Job) {
        if #available(macOS 26.0, *) { self.addImmediateTask(operation: job) } else { self.addTask(operation: job) }
    }
}
