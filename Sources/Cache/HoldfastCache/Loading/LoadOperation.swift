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
/// 4. Read the tier again, because the last holder of the lock may have written the value.
/// 5. Call the loader.
/// 6. Write the values to the tier and to memory, resume the callers, and notify the other processes.
///
/// At the level `confirmed` only a fresh entry of the tier ends a load before step 5, and at the level `source` none.
///
/// A tier or lock service that does not respond costs the operation one timeout in all; it then continues without them.
struct LoadOperation<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    typealias Request = LoadRequest<Key, Value>
    typealias Client = TierClient<Key, Value>
    /// Loads keys and returns their contents in the same order.
    ///
    /// Throws ``NotFound`` when none of the keys has a value.
    typealias Loader = @Sendable ([Key], LoadContext<Value>) async throws -> [Content<Value>]

    /// A key and what the steps have found out about it.
    private struct Item: Sendable {
        let request: Request
        /// The name of the key in the tier; `nil` when the key cannot be shared.
        var name: String?
        /// The entry in the tier.
        var lookup: Client.Lookup?
        /// Receives changes of the key by other processes.
        var watch: KeyWatch?
        /// The lock, if this process has it.
        var lease: Lease?
        /// When the lock was requested.
        var lockAskedAt: Int64 = 0
    }

    /// Which process loads a key.
    private enum LockOutcome: Sendable {
        /// This process, under a lock.
        case lease(Lease)
        /// Another process, which has the lock.
        case heldElsewhere
        /// None: another process has written the value to the tier.
        case loaded(TierValue<Value>)
        /// Unknown, because the lock service does not respond.
        case unknown(any Error)
    }

    /// The shortest interval at which a load that waits for another process reads the tier without a message.
    private static var shortestPoll: Duration { .milliseconds(250) }

    private let cache: Cache<Key, Value>
    private let id: LoadID
    private let requests: [Request]
    private let options: CacheOptions
    private let loader: Loader
    /// How long all keys together wait for services that do not respond.
    private let budget = TimeoutBudget()

    /// The level of the read that began the loads.
    private var level: CacheOptions.Consistency { self.requests.first?.load.requirement.level ?? .memory }

    /// Creates an operation.
    ///
    /// - Parameters:
    ///   - cache: The cache.
    ///   - id: The id of the loads.
    ///   - requests: The keys, at least one.
    ///   - options: Options of the entries that the loader may replace.
    ///   - loader: Loads the keys.
    init(
        for cache: Cache<Key, Value>,
        id: LoadID,
        requests: [Request],
        options: CacheOptions,
        loader: @escaping Loader
    ) {
        self.cache = cache
        self.id = id
        self.requests = requests
        self.options = options
        self.loader = loader
    }

    /// Starts the operation in a task of the service.
    ///
    /// It runs until all keys are loaded or abandoned.
    func start() {
        let outer = LoadPath.current
        self.cache.service.launch { await self.perform(within: outer) }
    }

    /// Runs the operation in the current task.
    func perform(within outer: LoadPath?) async {
        let path = LoadPath(self.id, within: outer)
        let observer = LockWait.Observer { for request in self.requests { request.load.lockWaits.add($0) } }
        await LockWait.$observer.withValue(observer) {
            await LoadPath.$current.withValue(path) {
                await withTaskGroup(of: Void.self) { group in
                    group.addTask { await self.run() }
                    // After a key is abandoned, its lock is released although the loader may still run.
                    await self.awaitEnd { group.cancelAll() }
                }
            }
        }
    }

    /// Waits until each load has ended or was abandoned, and releases its lock.
    ///
    /// Cancels the loader after the last one.
    private func awaitEnd(_ cancel: () -> Void) async {
        if self.requests.count == 1 {
            return await self.requests[0].load.awaitEnd(self.requests[0].lock, onEnd: cancel)
        }
        await withDiscardingTaskGroup { group in
            for request in self.requests { group.addTask { await request.load.awaitEnd(request.lock) } }
        }
        cancel()
    }

    // MARK: - The steps

    private func run() async {
        let requests = self.requests.filter { !self.endWithQueuedWrite($0) }
        guard let tierClient = self.cache.tierClient else { return await self.load(requests.map { Item(request: $0) }) }
        var (own, named) = self.name(requests, in: tierClient)
        defer {
            for item in named {
                if let name = item.name, let watch = item.watch { tierClient.watches.end(watch, of: name) }
            }
        }
        let mayUseReplica = self.level == .memory && !requests.contains(where: \.isBackground)
        let missing = await self.readTier(for: named, in: tierClient, mayUseReplica: mayUseReplica)
        let (locked, unlocked, heldElsewhere) = await self.lock(missing, in: tierClient)
        own += unlocked
        own += await self.readTier(for: locked, in: tierClient)
        guard !heldElsewhere.isEmpty else { return await self.load(own) }
        let ready = own
        await withDiscardingTaskGroup { group in
            if !ready.isEmpty { group.addTask { await self.load(ready) } }
            for item in heldElsewhere { group.addTask { await self.waitForOtherProcess(item, in: tierClient) } }
        }
    }

    /// Ends the load of a key that has a queued write.
    private func endWithQueuedWrite(_ request: Request) -> Bool {
        guard let content = self.cache.queuedWrite(of: request.key) else { return false }
        self.end(request, with: self.result(.success(content), from: .writeQueue))
        return true
    }

    /// Determines the names of the keys in the tier, and watches for changes by other processes from now on.
    ///
    /// - Returns: The keys that cannot be shared, and the others.
    private func name(_ requests: [Request], in tierClient: Client) -> (unshared: [Item], named: [Item]) {
        var (unshared, named): ([Item], [Item]) = ([], [])
        for request in requests {
            let name = tierClient.keyName(request.key)
            if (try? CacheLimits.check([name], in: tierClient.namespace)) == nil {
                unshared.append(Item(request: request))
            } else {
                named.append(Item(request: request, name: name, watch: tierClient.watches.begin(name)))
            }
        }
        return (unshared, named)
    }

    /// Reads keys from the tier, and ends the loads of those that have a value.
    ///
    /// - Returns: The other keys.
    private func readTier(for items: [Item], in tierClient: Client, mayUseReplica: Bool = false) async -> [Item] {
        guard !items.isEmpty else { return [] }
        let lookups = await tierClient.lookUp(
            items.compactMap(\.name),
            for: .load(timeout: self.options.hardTimeout),
            by: self.budget,
            mayUseReplica: mayUseReplica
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
            item.lookup = lookup
            return item
        }
    }

    /// Makes an entry that was written during a load no older than that load.
    ///
    /// Servers that count whole seconds round ages up. Each process that waited for a short-lived value would otherwise
    /// find it expired, and load it again.
    private func limitingAge(_ lookup: Client.Lookup, of item: Item, in tierClient: Client) -> Client.Lookup {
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
    /// - Returns: The keys that this process loads with and without a lock, and those whose lock another process has.
    private func lock(_ items: [Item], in tierClient: Client) async -> (
        locked: [Item], unlocked: [Item], heldElsewhere: [Item]
    ) {
        var (locked, unlocked, heldElsewhere): ([Item], [Item], [Item]) = ([], [], [])
        guard self.options.coordination == .distributed, let locks = self.cache.service.locks else {
            return ([], items, [])
        }
        let start = self.cache.now
        func outcome(_ item: Item) async -> LockOutcome {
            let span = self.cache.begin(.store, of: [item.request.key])
            defer { span?.end() }
            do {
                let resource = tierClient.resource(item.name ?? "")
                let lease = try await locks.tryAcquire(resource, options: tierClient.loadLock, by: self.lockBudget)
                return lease.map { .lease($0) } ?? .heldElsewhere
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
            guard let ready = await self.take(outcome, for: item) else { continue }
            if ready.lease == nil { unlocked.append(ready) } else { locked.append(ready) }
        }
        return (locked, unlocked, heldElsewhere)
    }

    /// Applies the outcome of a lock request to a key.
    ///
    /// - Returns: The key, if this process has to load it; `nil` if its load has ended.
    private func take(_ outcome: LockOutcome, for item: Item) async -> Item? {
        let request = item.request
        switch outcome {
        case .lease(let lease):
            var item = item
            item.lease = lease
            // A load that was superseded while it waited for the lock continues only for its callers and the tier.
            if await request.lock.keep(lease, since: request.load.supersessions),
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
        guard let first = items.first else { return }
        // Tokens and stale values are given to loaders of one key only.
        let only = items.count == 1 ? first : nil
        let (cache, loads) = (self.cache, items.map(\.request.load))
        let deadline = loads.map(\.startedAt).min()?.after(self.options.hardTimeout) ?? cache.now
        let context = LoadContext<Value>(
            self.options,
            stale: only.flatMap { self.stale($0) },
            isBackground: items.allSatisfy(\.request.isBackground),
            fencingToken: only?.lease?.fencingToken,
            deadline: cache.service.clock.instant(of: deadline),
            owner: .init(cache: cache) { names, hasInherited in
                let tags = cache.generations.tags(names)
                for load in loads { load.carry(tags) }
                if hasInherited { cache.generations.noteInherited(names) }
            }
        )
        let generation = cache.generations.current
        for load in loads { load.isCallingLoader.store(true, ordering: .relaxed) }
        let start = cache.now
        let span = cache.begin(.loader, of: items.map(\.request.key))
        let contents: [Result<Content<Value>, any Error>]
        do {
            contents = try await context.run {
                try await self.loader(items.map(\.request.key), context).map { .success($0) }
            }
        } catch is NotFound {
            contents = items.map { _ in .success(.notFound) }
        } catch {
            contents = items.map { _ in .failure(error) }
        }
        span?.end()
        cache.countLoader(since: start)
        var settings = context.close()
        if loads.allSatisfy(\.isPrefetch) { settings.restrictToGuess() }
        // The tier may know nothing of an invalidation that this cache has from another one.
        let isOutdated =
            !settings.inherited.isEmpty && !cache.generations.admits(generation, tags: settings.options.tags)
        var results = zip(items, contents).map { item, content in
            var result = LoadResult(content, settings: settings)
            result.isOutdated = isOutdated
            if (try? content.get())?.isNegative == true, self.stale(item) != nil {
                result.settings.endsStaleValue = true
            }
            (result.owner, result.token) = (item.lease?.owner, item.lease?.fencingToken)
            return result
        }
        if let tierClient = cache.tierClient {
            await self.write(&results, of: items, to: tierClient)
            if self.level == .source { await self.removeUnreplaced(results, of: items, from: tierClient) }
        }
        for (item, result) in zip(items, results) { self.end(item.request, with: result) }
    }

    /// Writes loaded values to the tier.
    private func write(_ results: inout [LoadResult<Value>], of items: [Item], to tierClient: Client) async {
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
    private func removeUnreplaced(_ results: [LoadResult<Value>], of items: [Item], from tierClient: Client) async {
        guard self.cache.source?.behind == nil, self.budget.silentSince == nil else { return }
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
    private func end(_ request: Request, with result: LoadResult<Value>) {
        self.cache.service.timers.cancel(request.alarm)
        LoadCompletion(cache: self.cache, request: request, result: result, now: self.cache.now).run()
        request.load.stop.wake(.finished)
    }

    // MARK: - Keys that another process loads

    /// Waits for the process that has the lock of a key.
    ///
    /// Loads the key if that process does not.
    private func waitForOtherProcess(_ item: Item, in tierClient: Client) async {
        let request = item.request
        if request.isBackground, self.hasNoCallers(request) {
            tierClient.meter.record(.lockWait, since: item.lockAskedAt)
            return self.end(request, with: self.result(.failure(CancellationError()), from: .otherProcess))
        }
        guard let locks = self.cache.service.locks else { return await self.load([item]) }
        request.load.lockWaits.add(.unknown)
        let outcome = await self.cache.measureWait(for: request.key) {
            await self.waitForLockOrValue(for: item, in: tierClient, with: locks)
        }
        tierClient.meter.record(.lockWait, since: item.lockAskedAt)
        guard let ready = await self.take(outcome, for: item) else { return }
        if ready.lease == nil { return await self.load([ready]) }
        await self.load(self.readTier(for: [ready], in: tierClient))
    }

    /// Whether a load has no callers.
    ///
    /// If so, no caller joins it from now on.
    private func hasNoCallers(_ request: Request) -> Bool {
        self.cache.change(request.hash) { shard, _ in
            // Joining takes the same lock.
            guard request.load.callers == 0 else { return false }
            if shard.loadsInFlight[request.key] === request.load { shard.loadsInFlight[request.key] = nil }
            return true
        }
    }

    /// Waits until the lock of a key is free or the tier has its value, whichever comes first.
    private func waitForLockOrValue(for item: Item, in tierClient: Client, with locks: GuardedLocks) async
        -> LockOutcome
    {
        let budget = self.lockBudget
        return await withTaskGroup(of: LockOutcome?.self) { group in
            group.addTask {
                do {
                    let resource = tierClient.resource(item.name ?? "")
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
                case (_, .lease(let lease)): _ = await lease.release()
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
        in tierClient: Client,
        with locks: GuardedLocks,
        by lockBudget: TimeoutBudget
    ) async -> LockOutcome? {
        guard let name = item.name, let watch = item.watch else { return nil }
        let timers = self.cache.service.timers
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

    /// The timeout budget for the lock service.
    ///
    /// Where a load requires a lock, a tier that does not respond does not shorten it.
    private var lockBudget: TimeoutBudget { self.options.lockOutage == .fail ? TimeoutBudget() : self.budget }

    // MARK: - Results without a load

    private func result(
        _ content: Result<Content<Value>, any Error>,
        from source: LoadResult<Value>.Source
    ) -> LoadResult<Value> {
        LoadResult(content, settings: LoadContext<Value>.Settings(options: self.options), from: source)
    }

    /// The result of a load that the tier or memory can answer; `nil` when the key has to be loaded.
    private func result(of lookup: Client.Lookup, for request: Request) -> LoadResult<Value>? {
        switch lookup {
        case .nothing:
            request.load.withdrawOffer()
            return nil
        case .unreadable:
            request.load.withdrawOffer()
            guard self.level == .memory, let content = self.cache.reclaim(request.key, hash: request.hash) else {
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
            guard let content = self.cache.unexpired(request.key, hash: request.hash) else {
                if let kept = self.cache.keptValue(request.key, hash: request.hash) {
                    request.load.offer(kept.stale, until: kept.until)
                }
                return nil
            }
            // While the tier is down, memory keeps the load off the source.
            return self.result(.success(content), from: .memory)
        }
    }

    /// Whether the level of the load allows a value of the tier.
    private func mayUse(_ lookup: Client.Lookup) -> Bool {
        self.level == .memory || self.level == .confirmed && lookup.keyState?.isOfSecondary == false
    }

    /// Whether a fresh entry of the tier ends a load.
    ///
    /// A refresh ahead of expiry has to replace the entry, unless another process has loaded the key since, or the
    /// entry is not yet due by the options of this load.
    private func isNewEnough(_ value: TierValue<Value>, for request: Request) -> Bool {
        guard request.isBackground, !value.content.isNegative, let tierClient = self.cache.tierClient else {
            return true
        }
        let version = value.keyState.version
        if let old = request.stale?.version, version > old, tierClient.areComparable(version, to: old) { return true }
        let now = self.cache.now
        return Lifetime(value.metadata, age: value.age, options: self.options, now: now).refreshAt > now
    }

    /// Provides a stale value of the tier to the callers, for when the load takes too long.
    private func offer(_ value: TierValue<Value>, to request: Request, lookup: Client.Lookup) {
        let kept = value.metadata.keptFor
        guard value.freshness != .over, let stale = self.stale(Item(request: request, lookup: lookup)) else { return }
        request.load.offer(stale, until: kept == .max ? .max : self.cache.now.after(.nanoseconds(kept - value.age)))
    }

    /// An entry of the tier as the result of a load.
    private func result(of value: TierValue<Value>) -> LoadResult<Value> {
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
    private func result(withoutLock error: any Error, for item: Item) -> LoadResult<Value>? {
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
    private func keptResult(for item: Item, because reason: CacheEvent.StaleReason) -> LoadResult<Value>? {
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
    private func stale(_ item: Item) -> LoadContext<Value>.Stale? {
        var inMemory = item.request.stale
        // The lifetime in memory may be shorter than the one that the entry was given.
        if self.options.memoryTimeToLive != nil, self.cache.tierClient != nil { inMemory?.durations = nil }
        guard case .found(let found)? = item.lookup, case .value(let value) = found.content else { return inMemory }
        if var stale = inMemory {
            // The entry in the tier has the original lifetime.
            if stale.version == found.keyState.version, let durations = found.metadata.durations {
                stale.durations = durations
            }
            return stale
        }
        return LoadContext<Value>.Stale(
            value: value,
            age: .nanoseconds(found.age),
            entityTag: found.metadata.entityTag,
            tags: found.metadata.tags,
            durations: found.metadata.durations,
            version: found.keyState.version
        )
    }

    /// The write of a loaded value to the tier; `nil` when it must not be written.
    private func tierWrite(of result: inout LoadResult<Value>, for item: Item, to tierClient: Client) -> TierWrite? {
        guard let name = item.name, let lookup = item.lookup else { return nil }
        guard let content = try? result.content.get() else {
            result = self.keptResult(for: item, because: .error) ?? result
            return nil
        }
        // With write-behind, the entry may be a change of another process that the source does not have yet.
        if self.level == .source, self.cache.source?.behind != nil, case .found(let found) = lookup,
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
        guard item.request.lock.since ?? 0 == load.supersessions else { return nil }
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
                for: name,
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
struct LoadRequest<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    let key: Key
    /// The hash of the key.
    let hash: UInt64
    /// The load that the callers wait for.
    let load: InFlightLoad<Value>
    /// The stale value, if it may still be served.
    let stale: LoadContext<Value>.Stale?
    /// Whether the caller that began the load has returned the present value.
    let isBackground: Bool
    /// The timer of the hard timeout.
    let alarm: CacheTimers.ID
    /// The lock under which one process loads the key.
    let lock = LoadLock()
}
