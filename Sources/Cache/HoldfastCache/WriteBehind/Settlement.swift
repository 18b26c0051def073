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

// Settling changes after a call of the writer.
//
// While a change waits, any process can load the old value from the source and store it. The key therefore gets a new
// version in the tier afterwards, and only then does the journal give the change up: after a crash in between, the next
// run does both again. One task repeats these steps until they succeed.
extension WriteBehind {
    /// How often to check whether the journal has to be encrypted with another key.
    private static var checkInterval: Duration { .seconds(1) }
    /// The longest pause between two attempts to decode unreadable changes.
    private static var longestReadPause: Duration { .seconds(60) }

    /// Settles changes and keeps the journal readable, until the task is cancelled.
    func keepSettling() async {
        var pauses = RetrySchedule(base: .milliseconds(50), cap: .seconds(1))
        var readPause = Self.checkInterval
        var nextRead = self.service.clock.now.after(readPause)
        while !Task.isCancelled {
            let hasUnreadable = self.journal?.unreadableCount ?? 0 > 0
            if hasUnreadable, self.service.clock.now >= nextRead {
                // A dictionary or a key may have arrived.
                await self.forget(self.restore())
                readPause = min(readPause * 2, Self.longestReadPause)
                nextRead = self.service.clock.now.after(readPause)
            }
            let requests = self.state.withLock { $0.settlements.requested }
            guard (try? await self.settle()) == true else {
                let pause = self.state.withLock { pauses.next(using: &$0.generator) }
                await self.sleep(until: self.service.clock.now.after(pause), or: Wakeup())
                continue
            }
            pauses.reset()
            self.state.withLock { $0.settlements.done = requests }
            self.tellIfDrained()
            let check = self.journal?.isEncrypted == true ? self.service.clock.now.after(Self.checkInterval) : nil
            await self.sleep(until: check ?? (hasUnreadable ? nextRead : nil), or: self.settlementDue)
        }
    }

    /// Makes the task settle soon; the service does not count as drained before.
    func requestSettlement() {
        self.state.withLock { $0.settlements.requested += 1 }
        self.settlementDue.wake(.signal)
    }

    /// Displaces other values of the keys whose changes have ended, and then updates the journal.
    ///
    /// - Returns: Whether nothing is left to do.
    /// - Throws: The error of the journal, or `CancellationError`.
    func settle() async throws -> Bool {
        try await self.settlementLock.withLock(for: 0) {
            var isDone = true
            for batch in Array(self.state.withLock { $0.ended }).batches {
                if await !self.displace(Array(batch)) { isDone = false }
            }
            try await self.journal?.flush()
            return isDone
        }
    }

    /// - Returns: Whether nothing is left to do for the changes.
    private func displace(_ changes: [(key: Key, value: EndedChange<Value>)]) async -> Bool {
        guard let cache = self.cache, let tierClient = cache.tierClient else { return true }
        let current = self.state.withLock { state in
            changes.reduce(into: [Key: [CacheAction<Value>]]()) { current, change in
                // The entry of a later change stays; that of a removal is needed no longer.
                current[change.key] = state.queue.pending(change.key).map { [$0] } ?? []
                if case .set(let value)? = change.value.written { current[change.key]?.append(.set(value)) }
            }
        }
        var isDisplaced = true
        do {
            try await TierChange(cache, tierClient: tierClient).displace(current)
        } catch let error as CacheError where error.isOutageOfOneServer && changes.count > 1 {
            // The keys on other servers must not be displaced again and again.
            var isDone = true
            for change in changes where await !self.displace([change]) { isDone = false }
            return isDone
        } catch {
            isDisplaced = false
        }
        // The cache reports a removal that fails, repeats it, and does not read the old entry meanwhile.
        if !isDisplaced { await self.forget(changes.filter { !$0.value.isRepeated }.map(\.key)) }
        let isDone = isDisplaced || self.journal == nil
        self.state.withLock { state in
            for (key, change) in changes where state.ended[key]?.number == change.number {
                state.ended[key]?.written = nil
                state.ended[key]?.isRepeated = true
                if isDone { state.ended[key] = nil }
            }
        }
        self.forgetQueuedReads(of: changes.map(\.key))
        for (key, change) in changes where isDone && change.isFinal {
            self.journal?.mark(key, version: change.version, as: .settled)
        }
        return isDone
    }

    /// Removes the entries that reads have made of queued changes, which lack the tags of the write and the loader.
    func forgetQueuedReads(of keys: [Key]) {
        let read = self.state.withLock { state in keys.filter { state.readKeys.remove($0) != nil } }
        self.removeFromMemory(read)
    }

    func removeFromMemory(_ keys: [Key]) {
        guard !keys.isEmpty, let cache = self.cache else { return }
        for key in keys { cache.remove(key) }
    }

    /// Removes keys from the cache of all processes.
    func forget(_ keys: [Key]) async {
        if !keys.isEmpty { await self.state.withLock { $0.forget }?(keys) }
    }
}
