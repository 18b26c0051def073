// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

// A tier that has missed a journalled change.
//
// A change is accepted while its process cannot reach the tier, but other processes may still read the old entry there.
// The process therefore holds a shared lock until it has replaced all such entries. While anybody has that lock, a
// confirmed read takes its value from the source.
extension WriteBehind {
    /// Tells all processes that the tier may have other values of keys than their last changes.
    func noteStaleEntries(of keys: [Key]) async {
        self.state.withLock { $0.staleKeys.formUnion(keys) }
        self.requestFinalization()
        await self.updateStaleTierLock()
    }

    /// Removes the stale entries from the tier, and then releases the lock.
    ///
    /// - Returns: Whether none is left.
    func removeStaleEntries() async -> Bool {
        guard let cache = self.cache, let tierClient = cache.tierClient else { return true }
        var change = TierChange(cache, tierClient: tierClient)
        change.onFailure = .ignore
        // The breaker of the tier reports an error, and the next finalization tries again.
        for batch in Array(self.state.withLock { $0.staleKeys }).batches {
            let isRemoved: Void? = try? await self.entryLocks.withLock(for: Array(batch)) {
                let keys = self.state.withLock { $0.staleKeys.intersection(batch) }
                try await change.remove(
                    keys.map { self.memory.box($0) }.filter { $0.fitsTier }
                )
                self.state.withLock { $0.staleKeys.subtract(keys) }
            }
            if isRemoved == nil { break }
        }
        await self.updateStaleTierLock()
        return self.state.withLock { $0.staleKeys.isEmpty }
    }

    /// Takes the lock if there are stale entries, and releases it otherwise.
    private func updateStaleTierLock() async {
        guard let cache = self.cache, let locks = cache.writeLocks(for: cache.options, isRequired: false) else {
            return
        }
        do {
            try await self.staleTierTurn.withLock(for: [0]) {
                let isNeeded = self.state.withLock { !$0.staleKeys.isEmpty }
                if isNeeded, self.state.withLock({ $0.staleTierLease?.isValid == true }) { return }
                await self.state.withLock { $0.staleTierLease.take() }?.release()
                // The next finalization tries again.
                guard isNeeded, locks.outage == nil else { return }
                let lease = try await HeldLocks.outside {
                    let resource = Resource(staleTierOf: self.name)
                    return try await locks.tryAcquire(resource, mode: .shared, options: Self.lockOptions(in: cache))
                }
                self.state.withLock { $0.staleTierLease = lease }
            }
        } catch {
            if !Task.isCancelled { cache.countMissingLock(error) }
        }
    }

    /// Whether the tier may have older values than the journal of a process.
    ///
    /// - Throws: `CancellationError`.
    func isTierStale() async throws -> Bool {
        // Only the locks of the keys tell when the source has all changes.
        guard let cache = self.cache, let locks = cache.writeLocks(for: cache.options, isRequired: false) else {
            return false
        }
        do {
            return try await !locks.status(of: Resource(staleTierOf: self.name)).holders.isEmpty
        } catch is LockError {
            // The breaker reports the outage, in which no lock passes to another holder.
            return false
        }
    }
}
