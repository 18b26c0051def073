// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

// Reads that must not miss a change in the journal of any process; `KeyHolds.swift` has the rule of the locks.
extension WriteBehind {
    /// The queued change of a key as the content of an entry.
    func queuedWrite(of key: BoxedKey) -> BoxedContent? {
        switch self.pending(key.unboxed()) {
        case .set(let value)?: self.memory.box(value: value)
        case .remove?: .notFound
        case nil: nil
        }
    }

    /// Returns the last change of a key if only a journal has it.
    ///
    /// Where that cannot be told, it waits until the source has the change.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict``, or `CancellationError`.
    func lastChange(of key: BoxedKey, until deadline: Int64) async throws -> BoxedContent? {
        guard let cache = self.cache else { return self.queuedWrite(of: key) }
        let own: Key = key.unboxed()
        func hasLastChange(_ state: State) -> Bool { state.validHold(of: own)?.hasChange == true }
        try await self.awaitSource(until: deadline) { if case .starting = $0.phase { true } else { false } }
        let hold = self.state.withLock { $0.validHold(of: own) }
        guard hold?.hasChange != true, let locks = cache.writeLocks(for: cache.options, isRequired: hold != nil) else {
            return self.queuedWrite(of: key)
        }
        do {
            if hold == nil, try await !locks.status(of: Resource(writeOf: key.name, in: self.name)).holders.isEmpty {
                if let written = try await self.writtenEntry(of: key, in: cache) { return written }
                // This process may have got the lock meanwhile.
                if self.state.withLock({ $0.validHold(of: own) == nil }) {
                    try await self.acquire(key, from: locks, in: cache, until: deadline).lease.release()
                }
            }
        } catch is LockError {
            return self.queuedWrite(of: key)
        }
        // A change from before the lock, as after a restart, may be older than that of another process. The source knows.
        self.hurry(own)
        try await self.awaitSource(until: deadline) { $0.isAhead(in: own) && !hasLastChange($0) }
        let isInDoubt = self.state.withLock { $0.isAhead(in: own) && !hasLastChange($0) }
        if isInDoubt, let written = try await self.writtenEntry(of: key, in: cache) { return written }
        return self.queuedWrite(of: key)
    }

    /// Returns the fresh entry of a key in the tier, unless a load has stored it, which may have overtaken a change.
    private func writtenEntry(of key: BoxedKey, in cache: CacheCore) async throws -> BoxedContent? {
        guard let tierClient = cache.tierClient, try await !self.isTierStale() else { return nil }
        let options = cache.options
        let lookups = try? await cache.fetch([key], from: tierClient, options: options, level: .confirmed) { _ in [] }
        guard case .found(let found)? = lookups?.first, found.isFreshAndWritten else { return nil }
        return found.content
    }
}

extension TierValue {
    /// Whether the entry is fresh and no load has stored it, in a cache with a journal.
    var isFreshAndWritten: Bool { self.freshness == .fresh && self.metadata.loadTime == 0 }
}
