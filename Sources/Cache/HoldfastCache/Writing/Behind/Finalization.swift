// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// A change of a shared cache that was attempted or discarded, while processes may still have another value of its key.
struct EndedChange<Value: Sendable>: Sendable {
    /// Tells two ends of one change apart.
    let number: UInt64
    let version: UInt64
    /// Whether the change is written or discarded, so that the journal can give it up.
    let isFinal: Bool
    /// What the source has now; reads return it until the first call of the tier has ended.
    var written: CacheAction<Value>?
    /// Whether a call of the tier has failed.
    var isRepeated = false
}

// Finalizing changes after a call of the writer.
//
// While a change waits, any process can load the old value from the source and store it. The key therefore gets a new
// version in the tier afterwards, and only then does the journal give the change up: after a crash in between, the next
// run does both again. One task repeats these steps until they succeed.
extension WriteBehind {
    /// How often to check whether the journal has to be encrypted with another key.
    private static var checkInterval: Duration { .seconds(1) }
    /// The pauses between attempts to decode unreadable changes.
    private static var readPauses: RetrySchedule { RetrySchedule(base: Self.checkInterval, cap: .seconds(60)) }

    /// Finalizes changes and keeps the journal readable, until the task is cancelled.
    func keepFinalizing() async {
        let (clock, pauses) = (self.service.clock, RetrySchedule(base: .milliseconds(50), cap: .seconds(1)))
        var readPause = Self.readPauses.base
        var nextRead = clock.now.after(readPause)
        while !Task.isCancelled {
            try? await pauses.retrying(sleep: clock.sleep) {
                if self.journal?.unreadableCount ?? 0 > 0, clock.now >= nextRead {
                    // A dictionary or a key may have arrived.
                    await self.resume(self.restore())
                    readPause = Self.readPauses.pause(doubling: readPause)
                    nextRead = clock.now.after(readPause)
                }
                let requests = self.state.withLock { $0.finalizations.requested }
                guard try await self.finalize() else {
                    throw CacheError(.tierUnavailable, "changes are left to finalize")
                }
                self.state.withLock { $0.finalizations.done = requests }
            }
            self.tellIfDrained()
            let check = self.journal?.isEncrypted == true ? clock.now.after(Self.checkInterval) : nil
            let read = self.journal?.unreadableCount ?? 0 > 0 ? nextRead : nil
            await self.service.timers.wait(for: self.finalizationDue, until: check ?? read)
        }
    }

    /// Makes the task finalize soon; the service does not count as drained before.
    func requestFinalization() {
        self.state.withLock { $0.finalizations.requested += 1 }
        self.finalizationDue.wake(.signal)
    }

    /// Replaces other values of the keys whose changes have ended, and then updates the journal.
    ///
    /// - Returns: Whether nothing is left to do.
    /// - Throws: The error of the journal, or `CancellationError`.
    func finalize() async throws -> Bool {
        try await self.finalizationLock.withLock(for: [0]) {
            var isDone = true
            for batch in Array(self.state.withLock { $0.ended }).batches {
                if await !self.reconcile(Array(batch)) { isDone = false }
            }
            if await !self.removeStaleEntries() { isDone = false }
            try await self.journal?.flush()
            return isDone
        }
    }

    /// - Returns: Whether nothing is left to do for the changes.
    private func reconcile(_ changes: [(key: Key, value: EndedChange<Value>)]) async -> Bool {
        guard let cache = self.cache, let tierClient = cache.tierClient else { return true }
        var isReconciled = true
        do {
            try await self.entryLocks.withLock(for: changes.map(\.key)) {
                try await self.renewOrRemove(changes.map(\.key), in: cache, tierClient: tierClient)
            }
        } catch let error as CacheError where error.isOutageOfOneServer && changes.count > 1 {
            // The keys on other servers must not be reconciled again and again.
            var isDone = true
            for change in changes where await !self.reconcile([change]) { isDone = false }
            return isDone
        } catch {
            isReconciled = false
            await self.noteStaleEntries(of: changes.map(\.key))
        }
        // The cache reports a removal that fails, repeats it, and does not read the old entry meanwhile.
        if !isReconciled { await self.forget(changes.filter { !$0.value.isRepeated }.map(\.key)) }
        self.state.withLock { state in
            for (key, change) in changes where state.ended[key]?.number == change.number {
                state.ended[key]?.written = nil
                state.ended[key]?.isRepeated = true
                if isReconciled { state.ended[key] = nil }
                if state.queue.pending(key) == nil { state.entryVersions[key] = nil }
            }
        }
        self.forgetQueuedReads(of: changes.map(\.key))
        self.releaseIdleHolds(of: changes.map(\.key))
        self.holdQueuedKeys(changes.map(\.key))
        for (key, change) in changes where isReconciled && change.isFinal {
            self.journal?.mark(key, version: change.version, as: .settled)
        }
        return isReconciled
    }

    /// Gives keys a new version, so that no value survives that was loaded from the source before.
    ///
    /// The entry of the last change is written again while it is needed, which saves a load. Another written
    /// entry stays until the source has the change, since it may be one from before a restart. All others are removed.
    private func renewOrRemove(_ keys: [Key], in cache: CacheCore, tierClient: TierClient)
        async throws
    {
        var change = TierChange(cache, tierClient: tierClient)
        change.onFailure = .ignore
        let own = self.state.withLock { state in
            keys.compactMap { key -> (key: Key, version: UInt64?, isQueued: Bool)? in
                guard state.queue.pending(key) == nil else { return (key, state.entryVersions[key], true) }
                // That of a removal is needed only until the source has it.
                guard case .set? = state.ended[key]?.written else { return nil }
                return state.entryVersions[key].map { (key, $0, false) }
            }
        }
        .filter { self.memory.box($0.key).fitsTier }
        var entries: [TierChange.Entry] = []
        var spared: Set<Key> = []
        for ((key, version, isQueued), lookup) in zip(
            own,
            await tierClient.lookUp(own.map { self.memory.box($0.key).name })
        ) {
            if case .unavailable(let error) = lookup { throw error }
            guard case .found(let found) = lookup, found.isFreshAndWritten else { continue }
            guard let version, found.keyState.version == version else {
                if isQueued { spared.insert(key) }
                continue
            }
            let boxed = self.memory.box(key)
            var metadata = found.metadata.remaining(at: found.age)
            if !isQueued { metadata = metadata.afterQueue(in: cache.options, isNegative: found.content.isNegative) }
            var update = cache.update(
                from: found.rewritten(with: metadata),
                options: cache.options,
                since: change.generation
            )
            update.origin = .set
            guard
                let write = try? tierClient.write(
                    encoded: found.encoded,
                    for: boxed.name,
                    metadata: metadata,
                    generation: found.generation,
                    if: .version(version)
                )
            else { continue }
            var entry = TierChange.Entry(key: boxed, write: write)
            entry.update = update
            entries.append(entry)
        }
        // A tier that takes no writes may still take removals.
        let versions = zip(entries, (try? await change.write(entries)) ?? []).compactMap { entry, version in
            version.map { (entry.key.unboxed(as: Key.self), $0) }
        }
        let renewed = Dictionary(uniqueKeysWithValues: versions)
        self.state.withLock { $0.entryVersions.merge(renewed) { $1 } }
        // A journal can have keys that are too long for a tier.
        try await change.remove(
            keys.filter { renewed[$0] == nil && !spared.contains($0) }.map { self.memory.box($0) }.filter {
                $0.fitsTier
            }
        )
    }

    /// Runs the write of a queued change to the tier, which returns the version of its entry.
    ///
    /// An entry whose write has lacked the lock that it needs is removed in the end, as the source may ignore its change.
    func storeEntry(of key: Key, needsHold: Bool, _ write: () async throws -> UInt64) async throws {
        try await self.entryLocks.withLock(for: [key]) {
            let version = try await write()
            self.state.withLock { state in
                let isNeeded = state.queue.pending(key) != nil || state.ended[key] != nil
                let isOrdered = !needsHold || state.validHold(of: key) != nil
                state.entryVersions[key] = isNeeded && isOrdered ? version : nil
                state.staleKeys.remove(key)
            }
        }
    }

    /// Removes the entries that reads have made of queued changes, which lack the tags of the write and the loader.
    func forgetQueuedReads(of keys: [Key]) {
        let read = self.state.withLock { state in keys.filter { state.readKeys.remove($0) != nil } }
        self.removeFromMemory(read)
    }

    func removeFromMemory(_ keys: [Key]) {
        guard !keys.isEmpty, let cache = self.cache else { return }
        for key in keys { cache.remove(self.memory.box(key)) }
    }

    /// Removes keys from the cache of all processes.
    func forget(_ keys: [Key]) async {
        if !keys.isEmpty { await self.state.withLock { $0.forget }?(keys) }
    }
}
