// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// The write lock of a key, which a process keeps while its journal is ahead of the source.
struct KeyHold: Sendable {
    let lease: Lease
    /// The number below the versions of its changes.
    let rank: UInt64?
    /// Whether another process waits for the key, or may, so that its change is written at once.
    var isWanted: Bool
    /// Whether a caller is about to add a change.
    var isInUse = true
    /// Whether a change was added under this lock, which is then the last one of all processes.
    var hasChange = false

    var isValid: Bool { self.lease.isValid }
}

// The order of journalled changes among processes.
//
// A process holds the write lock of a key from its first change until the source has the last one, and the tier has no
// other value or is marked as stale (`StaleTier.swift`). So a free lock says that no living process has a newer value than the source. Whoever needs a key that is
// held asks for its release, and the holder then writes its change without waiting for more.
extension WriteBehind {
    /// After how long a waiter asks again, because the lock may have passed to another holder.
    private static var requestInterval: Duration { .seconds(1) }

    /// Takes or keeps the lock of a key for a change; call ``leaveKey(_:)`` afterwards.
    ///
    /// Calls for one key must not overlap.
    ///
    /// - Returns: The least version of the change, from a moment at which the lock was held; `nil` without one.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict`` or ``CacheError/Code/lockUnavailable``, or
    ///   `CancellationError`.
    func holdKey(_ key: Key, options: CacheOptions, isRequired: Bool) async throws -> UInt64? {
        try await self.service.awaitStart()
        guard let cache = self.cache, let locks = cache.writeLocks(for: options, isRequired: isRequired) else {
            return nil
        }
        let deadline = cache.now.after(options.hardTimeout)
        try await self.awaitSource(until: deadline) { $0.holds[key]?.isWanted == true }
        if self.state.withLock({ $0.validHold(of: key) != nil }) { await self.versions.readClock() }
        let time = self.versions.leastTimeOfStore
        let kept = self.state.withLock { state in
            if state.validHold(of: key) != nil { state.holds[key]?.isInUse = true }
            return state.validHold(of: key)
        }
        if let kept { return kept.rank.map { max($0, time) } }
        do {
            // A caller under a lock has just got an answer of the store. Others do not wait for one that may not come.
            if let outage = locks.outage as? LockError, !isRequired, !HeldLocks.isAnyHeld { throw outage }
            await self.dropHold(of: key)
            let hold = try await self.acquire(self.memory.box(key), from: locks, in: cache, until: deadline)
            self.keep(hold, of: key)
            return hold.rank
        } catch let error as LockError {
            guard !isRequired, options.lockOutage == .proceedLocally else {
                throw CacheError.noLock(forWriteIn: self.name, because: error)
            }
            cache.countMissingLock(error)
            return nil
        }
    }

    /// Whether a key had a lock, and has lost it.
    func hasLostHold(of key: Key) -> Bool { self.state.withLock { $0.holds[key]?.isValid == false } }

    /// Takes the free locks of keys whose changes have none, as after a restart or an outage of the lock store.
    func holdQueuedKeys(_ keys: [Key]) {
        guard let cache = self.cache, let locks = cache.writeLocks(for: cache.options, isRequired: false),
            locks.outage == nil
        else { return }
        @Sendable func isUnlocked(_ key: Key) -> Bool {
            self.state.withLock { $0.queue.pending(key) != nil && $0.validHold(of: key) == nil }
        }
        for key in keys where isUnlocked(key) {
            self.service.tasks.add {
                do {
                    try await (cache.source as? SourceAccess<Key, Value>)?.keyLocks.withLock(for: [key]) {
                        guard isUnlocked(key) else { return }
                        await self.dropHold(of: key)
                        guard let lease = try await self.tryAcquire(self.memory.box(key), from: locks, in: cache) else {
                            return
                        }
                        self.keep(try await self.hold(with: lease, from: locks, isWanted: false), of: key)
                        self.leaveKey(key)
                    }
                } catch {
                    if !Task.isCancelled { cache.countMissingLock(error) }
                }
            }
        }
    }

    private func keep(_ hold: KeyHold, of key: Key) {
        if let rank = hold.rank { self.versions.note(rank: rank) }
        self.state.withLock { $0.holds[key] = hold }
        self.hurryOnRequest(key, events: hold.lease.events)
    }

    private func dropHold(of key: Key) async {
        await self.state.withLock { $0.holds.removeValue(forKey: key) }?.lease.release()
    }

    /// Ends the use of a key by a caller; its lock stays as long as a change needs it.
    func leaveKey(_ key: Key) {
        self.state.withLock { $0.holds[key]?.isInUse = false }
        self.releaseIdleHolds(of: [key])
    }

    /// Releases the locks of those keys that have no change left, and wakes all who wait for the source.
    func releaseIdleHolds(of keys: [Key]) {
        let idle = self.state.withLock { state in
            keys.compactMap { key in
                state.holds[key]?.isInUse == false && !state.isAhead(in: key)
                    ? state.holds.removeValue(forKey: key) : nil
            }
        }
        for hold in idle { self.service.tasks.add { await hold.lease.release() } }
        self.wakeObservers()
    }

    func wakeObservers() {
        for observer in self.state.withLock({ exchange(&$0.observers, with: []) }) { observer.wake(.signal) }
    }

    /// Releases all locks at the end of the service; the versions in the journal keep later changes in front.
    func releaseAllHolds() async {
        let leases = self.state.withLock { state in
            exchange(&state.holds, with: [:]).values.map(\.lease) + [state.staleTierLease.take()].compactMap(\.self)
        }
        await withDiscardingTaskGroup { group in
            for lease in leases { group.addTask { await lease.release() } }
        }
        self.wakeObservers()
    }

    // MARK: - Waiting

    /// Waits for the lock of a key, and asks each holder to release it.
    ///
    /// - Throws: `LockError`, ``CacheError`` with code ``CacheError/Code/conflict``, or `CancellationError`.
    func acquire(_ key: BoxedKey, from locks: LocksWithBreaker, in cache: CacheCore, until deadline: Int64)
        async throws -> KeyHold
    {
        if let lease = try await self.tryAcquire(key, from: locks, in: cache) {
            return try await self.hold(with: lease, from: locks, isWanted: false)
        }
        let resource = Resource(writeOf: key.name, in: self.name)
        guard cache.now < deadline else { throw self.conflict }
        try await locks.revoke(resource)
        var options = Self.lockOptions(in: cache)
        options.waitLimit = .nanoseconds(max(1, deadline - cache.now))
        do {
            // One request for the whole time: a short wait limit would take a slow store for one that is down.
            let lease = try await withThrowingTaskGroup(of: Void.self) { [clock = self.service.clock] requests in
                requests.addTask {
                    while true {
                        try await clock.sleep(for: Self.requestInterval)
                        // The breaker records a failure, and the wait below throws if the outage lasts.
                        try? await locks.revoke(resource)
                    }
                }
                defer { requests.cancelAll() }
                return try await HeldLocks.outside { try await locks.wait(for: resource, options: options) }
            }
            return try await self.hold(with: lease, from: locks, isWanted: true)
        } catch let error as LockError where error.code == .timeout {
            throw self.conflict
        }
    }

    private var conflict: CacheError {
        CacheError(.conflict, "another process has a change of this key of \(self.name), and cannot write it now")
    }

    private func tryAcquire(_ key: BoxedKey, from locks: LocksWithBreaker, in cache: CacheCore) async throws
        -> Lease?
    {
        // The lock outlasts any scope of the caller.
        try await HeldLocks.outside {
            try await self.service.beginningWrites.run {
                try await locks.tryAcquire(
                    Resource(writeOf: key.name, in: self.name),
                    options: Self.lockOptions(in: cache)
                )
            }
        }
    }

    static func lockOptions(in cache: CacheCore) -> LockOptions {
        cache.tierClient?.lockOptions(label: TierClient.writeLabel) ?? LockOptions()
    }

    private func hold(with lease: Lease, from locks: LocksWithBreaker, isWanted: Bool) async throws -> KeyHold {
        do {
            return KeyHold(lease: lease, rank: try await locks.rank(of: lease), isWanted: isWanted)
        } catch {
            await lease.release()
            throw error
        }
    }

    /// Waits while a condition holds and the source works, until a time.
    func awaitSource(until deadline: Int64, while condition: (State) -> Bool) async throws {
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

    func hurry(_ key: Key) {
        self.state.withLock { $0.queue.hurry(key) }
        self.wake.wake(.signal)
    }
}

extension Lease {
    var isValid: Bool { (try? self.checkValid()) != nil }
}

extension WriteBehind.State {
    func validHold(of key: Key) -> KeyHold? { self.holds[key].flatMap { $0.isValid ? $0 : nil } }

    /// Whether the source lacks a change of a key, or the tier has not been asked to drop other values yet.
    func isAhead(in key: Key) -> Bool {
        self.queue.pending(key) != nil || self.ended[key]?.isRepeated == false
    }
}
