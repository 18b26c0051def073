// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

/// The steps of a ``LoadBatch`` in a shared cache, where one process loads a key for all.
///
/// 1. Read the tier.
/// 2. Claim the keys without a value; see ``LoadGuard``. For those that another process has, wait and go back to step 1.
/// 3. Call the loader.
/// 4. Write the values to the tier, commit them, and release the claims.
///
/// At the level `confirmed` only a fresh entry of the tier ends a load before step 3, and at the level `source` none.
///
/// The tier answers for each key, so a server that is down affects only its own. A tier or lock service that does not
/// respond costs the batch one timeout in all; it then continues without them.
struct SharedLoad: Sendable {
    /// What the batches have in common that continue the loads of one round.
    final class Context: Sendable {
        let tierClient: TierClient
        let budget = TimeoutBudget()
        /// `nil` if each process loads for itself.
        let loadGuard: LoadGuard?
        /// Whether the caller waits to replace a stale value, which a read would serve and refresh in the background.
        let isWarming: Bool
        /// Whether the values become parts of another shared value; see ``PartCheck``.
        let loadsParts: Bool

        init?(for query: borrowing Query, purpose: Load.Purpose) {
            guard let tierClient = query.core.tierClient else { return nil }
            self.tierClient = tierClient
            self.isWarming = query.isWarming
            self.loadsParts = query.readsParts
            // No process must wait for a key without a slot, and the loads that a holder blocks may have the claims.
            let claims = !purpose.isProbe && !purpose.isOfHolder
            self.loadGuard =
                claims ? LoadGuard(for: query.core, options: query.policy.options, budget: self.budget) : nil
        }
    }

    /// A load, and what the steps have found out about its key.
    struct Item: Sendable {
        let load: Load
        /// The entry in the tier; `nil` before the first read, and for a key that cannot be shared.
        var lookup: TierClient.Finding?
        /// The state of this process before that read.
        var readAt: Int64 = 0
        var generation: UInt64 = 0
        var changes = 0
        /// Whether the entry must be read again before the key is loaded.
        var needsRead = false
        /// The claim of this process, for which other processes wait.
        var grant: LoadGuard.Grant?
        var history = WaitHistory()

        /// The name of the key in the tier.
        var name: String { self.load.key.name }

        /// Whether memory or the tier had a stale value.
        var hadValue: Bool {
            if case .found(let found)? = self.lookup, found.content.hasValue { true } else { self.load.stale != nil }
        }
    }

    /// How long the tier keeps a value with a shorter life for the processes that have waited for it.
    static var handOverTime: Duration { .seconds(1) }

    let batch: LoadBatch
    let context: Context

    var core: CacheCore { self.batch.core }
    var tierClient: TierClient { self.context.tierClient }
    var options: CacheOptions { self.batch.policy.options }
    /// The level of the read that began the loads.
    var level: CacheOptions.Consistency { self.batch.purpose.requirement.level }

    func run(_ loads: [Load]) async {
        var items: [Item] = []
        // The keys that this process loads, with or without a claim.
        var own: [Item] = []
        for load in loads {
            if load.key.fitsTier { items.append(Item(load: load)) } else { own.append(Item(load: load)) }
        }
        guard !self.batch.purpose.isProbe else {
            await self.read(&items, for: .lookup)
            let withdrawal = self.batch.result(.failure(CancellationError()), from: .withdrawal)
            for item in own + items { self.batch.end(item.load, with: withdrawal) }
            return
        }
        await self.read(&items, for: self.context.loadGuard?.readPurpose)
        if let loadGuard = self.context.loadGuard {
            let start = self.core.now
            await self.claim(&items, into: &own, by: loadGuard, since: start)
            if !items.isEmpty { await self.wait(for: items, into: &own, by: loadGuard, since: start) }
        } else {
            own += items
        }
        await self.load(own)
    }

    // MARK: - Reading

    /// Reads keys from the tier, and ends and removes the loads of those that have a value.
    ///
    /// - Parameters:
    ///   - items: The keys.
    ///   - purpose: Why they are read; `nil` if the loader follows.
    private func read(_ items: inout [Item], for purpose: TierReadPurpose?) async {
        guard !items.isEmpty else { return }
        let isFirst = items[0].lookup == nil
        var purpose = purpose ?? .load(timeout: self.options.hardTimeout, followsMiss: !isFirst)
        if !isFirst, self.level != .source {
            purpose.oldestUsableGeneration = items.compactMap(\.history.oldestUsableGeneration).min()
        }
        let now = self.core.now
        let generation = self.core.generations.current
        for index in items.indices {
            items[index].readAt = now
            items[index].generation = generation
            items[index].changes = items[index].load.withState { state in
                state.seenGeneration = generation
                return state.changes
            }
        }
        let mayUseReplica =
            isFirst && self.level == .memory && !self.context.loadsParts
            && !items.contains { $0.load.purpose.isBackground }
        let lookups = await self.tierClient.lookUp(
            items.map(\.name),
            for: purpose,
            by: self.context.budget,
            mayUseReplica: mayUseReplica
        )
        self.endLoads(in: &items) { item, index in self.result(of: lookups[index], for: &item) }
    }

    /// Ends and removes the loads for which a closure has a result; it gets their positions.
    private func endLoads(in items: inout [Item], with result: (inout Item, Int) -> LoadResult?) {
        var kept = 0
        for index in items.indices {
            if let result = result(&items[index], index) {
                self.batch.end(items[index].load, with: result)
            } else {
                items.swapAt(kept, index)
                kept += 1
            }
        }
        items.removeLast(items.count - kept)
    }

    // MARK: - Claiming and waiting

    /// Claims keys, and leaves only those that another process loads.
    private func claim(_ items: inout [Item], into own: inout [Item], by loadGuard: LoadGuard, since start: Int64) async
    {
        let count = items.count
        defer { for _ in items.count..<count { self.tierClient.meter.record(.lockWait, since: start) } }
        // A claim for callers who have left during the read would only make later callers wait.
        items.removeAll { !self.batch.isStillWanted($0.load) }
        guard !items.isEmpty else { return }
        let span = self.core.begin(.store, of: items.map(\.load.key))
        let claimStart = self.core.now
        let claims = await loadGuard.claim(
            items.map { ClaimRequest(key: $0.name, seen: $0.lookup?.keyState?.version, readAt: $0.readAt) }
        )
        span?.end()
        self.tierClient.meter.recordClaim(since: claimStart)
        // The last holder may have written these.
        var unread: [Item] = []
        for (var item, claim) in zip(exchange(&items, with: []), claims) {
            if let result = self.apply(claim, to: &item) {
                self.batch.end(item.load, with: result)
            } else if claim.isElsewhere, self.mayWait(for: item) {
                items.append(item)
            } else if item.needsRead {
                unread.append(item)
            } else {
                own.append(item)
            }
        }
        guard !unread.isEmpty else { return }
        await self.read(&unread, for: nil)
        own += unread
    }

    /// Applies the answer of the guard to a key, and returns a result if that ends its load.
    private func apply(_ claim: LoadGuard.Claim, to item: inout Item) -> LoadResult? {
        let load = item.load
        switch claim {
        case .own(let grant, let version):
            let changes = load.withState { state -> Int? in
                // A load that was superseded while it waited continues only for its callers and the tier.
                state.hasClaim = state.outcome == nil && (state.changes == 0 || state.callers > 0)
                return state.hasClaim ? state.changes : nil
            }
            guard let changes else { return self.cancellation() }
            item.grant = grant
            item.needsRead = version == nil || changes != item.changes
            return nil
        case .elsewhere:
            if load.purpose.isBackground, self.closeIfUnwanted(load) { return self.cancellation(from: .otherProcess) }
            load.noteLockWait(.otherProcess)
            item.history.note(item.lookup, readIn: item.generation)
            return nil
        // A stale value replaces the error of another process too.
        case .alone(let outcome): return outcome == .failed ? self.keptResult(for: item, because: .error) : nil
        case .unknown(let error): return self.result(withoutClaim: error, for: item)
        }
    }

    /// Returns whether a load has no callers, and lets none join it then.
    private func closeIfUnwanted(_ load: Load) -> Bool {
        self.core.access(load.key) { _, table in
            guard load.withState({ $0.callers == 0 }) else { return false }
            table.loads.close(load)
            return true
        }
    }

    /// Whether to wait for another process, which is of no use while a key changes faster than it is loaded.
    private func mayWait(for item: Item) -> Bool {
        guard self.options.lockOutage != .fail else { return true }
        // No value of another process ends a read from the source.
        let limit = self.level == .source ? 1 : WaitHistory.maximumSetbacks
        return item.load.withState { max(item.history.setbacks, $0.changes) < limit && !$0.isUrgent }
    }

    /// Waits for the processes that load keys; what they leave to this one meanwhile is loaded in other tasks.
    @inline(never)
    private func wait(for items: [Item], into own: inout [Item], by loadGuard: LoadGuard, since start: Int64) async {
        var items = items
        while !items.isEmpty {
            if !own.isEmpty {
                await self.batch.handOver(own.map(\.load)) { [own, context] in
                    await SharedLoad(batch: $0, context: context).load(own)
                }
                own = []
            }
            items.removeAll { !self.batch.isStillWanted($0.load) }
            guard !items.isEmpty else { break }
            let keys = items.map(\.load.key)
            await self.core.measureWait(for: keys) {
                await loadGuard.wait(for: items.map(\.name))
                items.removeAll { !self.batch.isStillWanted($0.load) }
                await self.read(&items, for: loadGuard.readPurpose)
                for _ in items.count..<keys.count { self.tierClient.meter.record(.lockWait, since: start) }
                await self.claim(&items, into: &own, by: loadGuard, since: start)
            }
        }
        await loadGuard.stopWaiting()
    }

    // MARK: - Loading and writing

    /// Calls the loader once for several keys, and ends their loads and claims.
    private func load(_ all: [Item]) async {
        if !all.isEmpty { await self.batch.leaveThreadOfCaller() }
        let loads = self.batch.beginLoader(for: all.map(\.load))
        if !loads.isEmpty {
            let wanted = loads.count == all.count ? nil : Set(loads.map(ObjectIdentifier.init))
            let items = wanted.map { wanted in all.filter { wanted.contains(ObjectIdentifier($0.load)) } } ?? all
            // Tokens and stale values are given to loaders of one key only.
            let answer = await self.batch.callLoader(
                for: loads,
                stale: items.count == 1 ? self.staleValue(for: items[0]) : nil,
                token: items.count == 1 ? items[0].grant?.token : nil
            )
            var results = items.indices.map { index in
                let item = items[index]
                var result = self.batch.result(in: answer, at: index, for: item.load, hadValue: item.hadValue)
                result.grant = item.grant
                return result
            }
            await self.write(&results, of: items)
            if self.level == .source { await self.removeUnreplaced(results, of: items) }
            for index in items.indices {
                self.context.loadGuard?.end(items[index].name, with: self.outcome(of: items[index], by: results[index]))
                self.batch.end(items[index].load, with: results[index])
            }
        }
        await self.context.loadGuard?.release()
    }

    /// Writes loaded values to the tier.
    private func write(_ results: inout [LoadResult], of items: [Item]) async {
        let records = (results.first?.settings.sharedSources ?? []).compactMap { source in
            source.service === self.core.service ? source.tierClient?.dependents : nil
        }
        var writes: [(index: Int, write: TierWrite)] = []
        for index in items.indices {
            if let write = self.tierWrite(of: &results[index], for: items[index]) { writes.append((index, write)) }
            if case .success = results[index].content { items[index].load.withState { $0.phase = .writing } }
        }
        for batch in writes.batches {
            var failure: (any Error)?
            for (one, reply) in zip(batch, await self.send(batch.map(\.write), afterJoining: records)) {
                switch reply {
                case .success(.written(let version)):
                    results[one.index].version = version
                    results[one.index].isWritten = true
                case .success(.refused): results[one.index].isOutdated = true
                case .failure(let error):
                    failure = error
                    results[one.index].isUnshared = (error as? CacheError)?.code == .tierRefused
                    results[one.index].version = items[one.index].lookup?.keyState?.version
                }
            }
            if let failure { self.core.noteTierFailure(failure) }
        }
    }

    /// Writes entries, once the caches of their parts know that this one depends on them.
    private func send(_ writes: [TierWrite], afterJoining records: [TierDependents]) async
        -> [Result<TierWriteReply, any Error>]
    {
        let context = self.context
        let core = self.core
        do {
            return try await context.tierClient.request(.write, about: writes.map(\.key), by: context.budget) { tier in
                for record in records { try await record.add(core) }
                if let loadGuard = context.loadGuard { return try await loadGuard.write(writes) }
                return try await tier.write(writes, in: context.tierClient.namespace).map { .success($0) }
            }
        } catch {
            return writes.map { _ in .failure(error) }
        }
    }

    /// Removes the entries of the tier that a read from the source could not replace.
    ///
    /// After a refused write, nobody knows whether the entry is newer than the value, or that of an older load.
    private func removeUnreplaced(_ results: [LoadResult], of items: [Item]) async {
        guard !self.core.writesBehind, self.context.budget.silentSince == nil else { return }
        let unreplaced = zip(items, results).filter { item, result in
            guard case .success = result.content, !result.isWritten, item.load.changes == 0, !item.load.isComplete
            else { return false }
            if case .found? = item.lookup { return true }
            return result.isOutdated && item.lookup?.keyState != nil
        }
        var change = TierChange(self.core, tierClient: self.tierClient)
        change.onFailure = .ignore
        do {
            try await change.remove(unreplaced.map(\.0.load.key))
        } catch {
            self.core.noteTierFailure(error)
        }
    }

    /// What the processes that wait learn of a call of the loader.
    private func outcome(of item: Item, by result: LoadResult) -> ClaimOutcome {
        if result.isWritten { return .stored }
        if case .failure(let error) = result.content { return error is CancellationError ? .abandoned : .failed }
        // A stale value of the tier has replaced the error.
        if result.source == .tier { return .failed }
        if result.hasOutdatedParts { return .unshareable }
        return result.isOutdated || item.lookup?.keyState == nil ? .abandoned : .unshareable
    }
}
