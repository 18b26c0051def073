// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

// A change whose caller waits for the source: write-through, and write-behind without a journal.
//
// The change goes to the source, and then to the cache. An error that leaves the source unknown ends the freshness of
// the entry, and the cache forgets a key whose change it cannot take. A ``HoldOff`` covers a slow writer, a late commit
// and the death of the process; a local cache ends the freshness after each `loadLease` instead.
extension SourceWrite {
    func writeAndWait(_ decide: Decision) async throws {
        guard let shared = self.shared else { return try await self.writeLocally(decide()) }
        let entry = SharedWriteThrough(self.key, in: shared, options: self.options, needsLock: self.isUpdate)
        defer { entry.end() }
        do {
            if self.isUpdate { try await entry.lock() }
            let change = try await decide()
            try await entry.prepare()
            try await self.write(change, through: entry)
        } catch {
            await entry.unlock()
            throw error
        }
        await entry.unlock()
    }

    private func write(_ change: SourceChange<Value>, through entry: SharedWriteThrough<Key, Value>) async throws {
        let service = self.cache.service
        let version = await self.version(ofRank: entry.rank)
        if self.isUpdate, entry.hasLostLock { throw CacheError.lostLock(ofUpdateIn: self.cache.name, isWritten: false) }
        do {
            try await self.callWriter(with: change, version: version) {
                do {
                    try await service.endingWrites.run(isUrgent: true) { try await entry.renewHoldOff() }
                } catch {
                    self.cache.noteTierFailure(error)
                }
            }
        } catch {
            // The source may have the change in spite of the error, or get it later.
            await self.endInTier { try await entry.expire() }
            throw error
        }
        // When the lock is lost, before or during the change of the cache, its new holder may have written a newer value.
        let wasLost = entry.hasLostLock
        let isStored = wasLost ? false : (try? await service.endingWrites.run { try await entry.store(change) }) != nil
        if !isStored || entry.hasLostLock { await self.forgetKey() }
        if self.isUpdate, wasLost { throw CacheError.lostLock(ofUpdateIn: self.cache.name, isWritten: true) }
    }

    private func writeLocally(_ change: SourceChange<Value>) async throws {
        let entry = LocalWriteThrough(self.key, in: self.cache, options: change.options)
        defer { entry.end() }
        do {
            try await self.callWriter(with: change, version: self.version(ofRank: nil)) {
                self.cache.endFreshness(of: self.key)
            }
        } catch {
            self.cache.endFreshness(of: self.key)
            for count in 1...HoldOff.leasesOfLateCommit {
                let time = self.cache.now.after(self.source.loadLease * count)
                _ = self.cache.service.timers.schedule(at: time) { [weak cache, key] in cache?.endFreshness(of: key) }
            }
            throw error
        }
        if let value = change.value { entry.store(value) } else { self.cache.remove(self.key) }
    }

    private func version(ofRank rank: UInt64?) async -> UInt64 {
        if let rank { return self.source.versions.version(ofRank: rank) }
        await self.source.versions.readClock()
        return self.source.versions.next()
    }

    /// Waits for the source, and keeps the values of the key short-lived meanwhile, because the commit may come at any time.
    private func callWriter(
        with change: SourceChange<Value>,
        version: UInt64,
        whileSlow renew: @escaping CacheService.Job
    )
        async throws
    {
        let interval = self.shared?.tierClient.holdOff?.renewalInterval ?? self.source.loadLease
        let renewals = RepeatedJob(every: interval, in: self.cache.service, job: renew)
        defer { renewals.stop() }
        let change = CacheChange(key: self.key, action: change.action, version: version)
        if let queue = self.source.behind { return try await queue.writeInBatch(change, calledAt: self.start) }
        do {
            try await self.source.writer.write([change])
            self.cache.counts.withLock { $0.writes &+= 1 }
        } catch {
            self.cache.counts.withLock { $0.writeFailures &+= 1 }
            throw (error as? PartialWriteFailure<Key>)?.failures[self.key] ?? error
        }
    }
}

extension CacheError {
    /// The error of a write that has not begun, because it has got no lock.
    static func noLock(forWriteIn cache: String, because error: any Error) -> CacheError {
        let message = "the lock for a write of \(cache) is unavailable, so the source was not changed"
        return CacheError(.lockUnavailable, message, underlying: error)
    }

    /// The error of an update that would change the cache and not its source.
    static func updateWithoutLoader(in cache: String) -> CacheError {
        CacheError(
            .invalidArgument,
            "the cache \(cache) has a writer, so `update` needs a loader; call it after `withLoader`"
        )
    }

    /// The error of an update beside which another process may have changed the key.
    static func lostLock(ofUpdateIn cache: String, isWritten: Bool) -> CacheError {
        let effect = isWritten ? "the source may have ignored its change" : "the source was not changed"
        return CacheError(.conflict, "an update of \(cache) has lost the lock of its key, so \(effect)")
    }
}
