// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSupport
import Synchronization

/// The write lock of a key, which a process keeps while its journal is ahead of the source.
struct KeyHold: Sendable {
    let lease: Lease
    /// The number from which the versions of its changes are made.
    let rank: UInt64?
    /// Whether another process waits for the key, or may, so that its change is written at once.
    var isWanted: Bool
    /// Whether a caller is about to add a change.
    var isInUse = true
    /// Whether a change was added under this lock, which is then the last one of all processes.
    var hasChange = false

    var isValid: Bool { (try? self.lease.checkValid()) != nil }
}

// The order of journalled changes among processes.
//
// A process holds the write lock of a key from its first change until the source has the last one, and the tier has no
// other value. So a free lock says that no living process has a newer value than the source. Whoever needs a key that is
// held asks for its release, and the holder then writes its change without waiting for more.
extension WriteBehind {
    /// After how long a waiter asks again, because the lock may have passed to another holder.
    private static var requestInterval: Duration { .seconds(1) }

    /// Takes or keeps the lock of a key for a change; call ``leaveKey(_:)`` afterwards.
    ///
    /// Calls for one key must not overlap.
    ///
    /// - Returns: The rank of the lock; `nil` without one.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict`` or ``CacheError/Code/lockUnavailable``, or
    ///   `CancellationError`.
    func holdKey(_ key: Key, options: CacheOptions, isRequired: Bool) async throws -> UInt64? {
        try await self.service.awaitStart()
        guard let cache = self.cache, let locks = cache.writeLocks(for: options, isRequired: isRequired) else {
            return nil
        }
        let deadline = cache.now.after(options.hardTimeout)
        try await self.awaitSource(until: deadline) { $0.holds[key]?.isWanted == true }
        let (kept, lost) = self.state.withLock { state -> (KeyHold?, KeyHold?) in
            guard state.holds[key]?.isValid == true else { return (nil, state.holds.removeValue(forKey: key)) }
            state.holds[key]?.isInUse = true
            return (state.holds[key], nil)
        }
        if let kept { return kept.rank }
        await lost?.lease.release()
        do {
            let hold = try await self.acquire(cache.box(key), from: locks, in: cache, until: deadline)
            if let rank = hold.rank { self.versions.note(rank: rank) }
            self.state.withLock { $0.holds[key] = hold }
            self.hurryOnRequest(key, events: hold.lease.events)
            return hold.rank
        } catch let error as LockError {
            guard !isRequired, options.lockOutage == .proceedLocally else {
                throw CacheError.noLock(forWriteIn: self.name, because: error)
            }
            cache.countWriteWithoutLock(error)
            return nil
        }
    }

    /// Throws unless the lock of a key is still held.
    func checkHold(of key: Key) throws(CacheError) {
        if self.state.withLock({ $0.holds[key]?.isValid == false }) {
            throw .lostLock(ofUpdateIn: self.name, isWritten: false)
        }
    }

    /// Ends the use of a key by a caller; its lock stays as long as a change needs it.
    func leaveKey(_ key: Key) {
        self.state.withLock { $0.holds[key]?.isInUse = false }
        self.releaseIdleHolds(of: [key])
    }

    /// Releases the locks of those keys that have no change left, and wakes all who wait for the source.
    func releaseIdleHolds(of keys: [Key]) {
        let (idle, observers) = self.state.withLock { state in
            let idle = keys.compactMap { key in
                state.holds[key]?.isInUse == false && !state.isAhead(in: key)
                    ? state.holds.removeValue(forKey: key) : nil
            }
            return (idle, exchange(&state.observers, with: []))
        }
        for hold in idle { self.service.tasks.add { await hold.lease.release() } }
        for observer in observers { observer.wake(.signal) }
    }

    /// Releases all locks at the end of the service; the versions in the journal keep later changes in front.
    func releaseAllHolds() async {
        let holds = self.state.withLock { exchange(&$0.holds, with: [:]) }
        await withDiscardingTaskGroup { group in
            for hold in holds.values { group.addTask { await hold.lease.release() } }
        }
        self.releaseIdleHolds(of: [])
    }

    // MARK: - Reading

    /// Returns the last change of a key if only a journal has it, for a read that must not miss one.
    ///
    /// Where that cannot be told, it waits until the source has the change.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict``, or `CancellationError`.
    func lastChange(of key: BoxedKey, in cache: Cache<Key, Value>, until deadline: Int64) async throws -> BoxedContent?
    {
        let own: Key = key.unboxed()
        let hold = self.state.withLock { $0.holds[own] }.flatMap { $0.isValid ? $0 : nil }
        guard hold?.hasChange != true, let locks = cache.writeLocks(for: cache.options, isRequired: hold != nil) else {
            return cache.queuedWrite(of: key)
        }
        do {
            if hold == nil, try await !locks.status(of: Resource(writeOf: key.name, in: self.name)).holders.isEmpty {
                if let written = await self.writtenEntry(of: key, in: cache) { return written }
                // Another task of this process may have got the lock meanwhile.
                if self.state.withLock({ $0.holds[own]?.hasChange == true }) { return cache.queuedWrite(of: key) }
                await (try self.acquire(key, from: locks, in: cache, until: deadline)).lease.release()
            }
        } catch is LockError {
            return cache.queuedWrite(of: key)
        }
        // A change without a lock, as after a restart, may be older than that of another process. The source knows.
        self.hurry(own)
        try await self.awaitSource(until: deadline) { $0.isAhead(in: own) && $0.holds[own]?.hasChange != true }
        return cache.queuedWrite(of: key)
    }

    /// Returns the fresh entry of a key in the tier, unless a load has stored it, which may have overtaken a change.
    private func writtenEntry(of key: BoxedKey, in cache: Cache<Key, Value>) async -> BoxedContent? {
        guard let tierClient = cache.tierClient else { return nil }
        let lookups = try? await cache.fetch([key], from: tierClient, options: cache.options, level: .confirmed) { _ in
            []
        }
        guard case .found(let found)? = lookups?.first, found.freshness == .fresh, found.metadata.loadTime == 0
        else { return nil }
        return found.content
    }

    // MARK: - Waiting

    /// Waits for the lock of a key, and asks each holder to release it.
    ///
    /// - Throws: `LockError`, ``CacheError`` with code ``CacheError/Code/conflict``, or `CancellationError`.
    private func acquire(_ key: BoxedKey, from locks: GuardedLocks, in cache: Cache<Key, Value>, until deadline: Int64)
        async throws -> KeyHold
    {
        let resource = Resource(writeOf: key.name, in: self.name)
        let options = cache.tierClient?.lockOptions(label: TierClient.writeLabel) ?? LockOptions()
        // The lock outlasts any scope of the caller.
        let (lease, isWanted) = try await HeldLocks.outside { () -> (Lease, Bool) in
            if let lease = try await self.service.beginningWrites.run({
                try await locks.tryAcquire(resource, options: options)
            }) {
                return (lease, false)
            }
            while cache.now < deadline {
                try await locks.revoke(resource)
                var options = options
                options.waitLimit = min(Self.requestInterval, .nanoseconds(max(1, deadline - cache.now)))
                do { return (try await locks.wait(for: resource, options: options), true) } catch let error as LockError
                    where error.code == .timeout
                {
                    continue
                }
            }
            throw CacheError(
                .conflict,
                "another process has a change of this key of \(self.name), and cannot write it now"
            )
        }
        do {
            return KeyHold(lease: lease, rank: try await locks.rank(of: lease), isWanted: isWanted)
        } catch {
            await lease.release()
            throw error
        }
    }

    /// Waits while a condition holds and the source works, until a time.
    private func awaitSource(until deadline: Int64, while condition: (State) -> Bool) async throws {
        while self.service.clock.now < deadline {
            let progress = self.state.withLock { state -> Wakeup? in
                guard state.sourceError == nil, condition(state) else { return nil }
                state.observers.append(Wakeup())
                return state.observers.last
            }
            guard let progress, self.service.runsTasks else { return }
            if await self.service.timers.wait(for: progress, until: deadline).contains(.cancelled) {
                throw CancellationError()
            }
        }
    }

    private func hurryOnRequest(_ key: Key, events: AsyncStream<LeaseEvent>) {
        self.service.tasks.add {
            for await case .revokeRequested in events {
                self.state.withLock { $0.holds[key]?.isWanted = true }
                self.hurry(key)
            }
        }
    }

    private func hurry(_ key: Key) {
        self.state.withLock { $0.queue.hurry(key) }
        self.wake.wake(.signal)
    }
}

extension WriteBehind.State {
    /// Whether the source lacks a change of a key, or the tier has not been asked to drop other values yet.
    fileprivate func isAhead(in key: Key) -> Bool {
        self.queue.pending(key) != nil || self.ended[key]?.isRepeated == false
    }
}

extension Cache {
    func lastJournalledChange(of key: BoxedKey, until deadline: Int64) async throws -> BoxedContent? {
        try await self.source?.journalled?.lastChange(of: key, in: self, until: deadline)
    }
}
