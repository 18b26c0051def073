// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSystem
import Synchronization

/// The entry of a shared cache during a write-through: locks the key, begins its ``HoldOff``, and stores the change.
final class SharedWriteThrough: WriteThroughEntry {
    private enum Lock {
        /// The cache takes no locks.
        case unused
        /// Another process writes the key.
        case busy
        case held
        /// The lock service has failed, so a process with the lock may write the key at the same time.
        case missing
    }

    private struct State {
        /// `nil` until the lock is requested.
        var lock: Lock?
        var lease: Lease?
        /// The rank of the lease among those of all processes.
        var rank: UInt64?
        /// The change that begins with the hold-off.
        var change: TierChange?
        /// The key as it was first read, with the hold-off of earlier writers and the version of the last own hold-off.
        ///
        /// It is `nil` if the hold-off has not begun as a change of what was read.
        var heldOff: KeyState?
        /// Whether a renewal has found another entry than that of this write, and whether that was a change.
        var wasReplaced = false
        var wasChanged = false
    }

    /// How often the entry is read and written conditionally before it is removed instead.
    private static var attempts: Int { 2 }

    private let cache: SharedEntries
    private let key: BoxedKey
    private let options: CacheOptions
    private let needsLock: Bool
    private let watch: KeyWatch
    private let state = Mutex(State())

    /// Begins to watch a key; call ``end()`` afterwards.
    init(_ key: BoxedKey, in cache: SharedEntries, options: CacheOptions, needsLock: Bool) {
        self.cache = cache
        self.key = key
        self.options = options
        self.needsLock = needsLock
        self.watch = cache.tierClient.watches.begin(self.key.name)
    }

    private var tierClient: TierClient { self.cache.tierClient }
    /// The name of the key in the tier.
    private var name: String { self.key.name }

    /// Takes the steps before the writer is called: the lock, unless it is held already, and the hold-off.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/lockUnavailable``, or `CancellationError`.
    func beginHoldOff() async throws {
        let tierClient = self.tierClient
        let limiter = self.cache.core.service.beginningWrites
        try await limiter.run {
            let change = self.cache.beginChange()
            // The read takes no time beside the lock, and the hold-off is written on the condition that it is still true.
            async let lookup = tierClient.lookUp(self.name)
            try await self.tryLock()
            if !self.isLockBusy { try await self.beginHoldOff(after: lookup, by: change) }
        }
        if self.isLockBusy {
            // The wait for another writer takes no slot from other keys.
            try await self.lock()
            try await limiter.run {
                let change = self.cache.beginChange()
                try await self.beginHoldOff(after: tierClient.lookUp(self.name), by: change)
            }
        }
        // A message that is only queued would die with this process, and the others would keep the old value.
        guard await tierClient.bus?.awaitRemovals(of: tierClient.namespace, for: tierClient.tier.timeout) == false
        else {
            return
        }
        try self.refuse(because: CacheError(.tierUnavailable, "the bus has not taken a message in time"))
    }

    private func beginHoldOff(after lookup: TierClient.Finding, by change: TierChange) async throws {
        do {
            let written = try await self.writeHoldOff(after: lookup, by: change)
            self.state.withLock { state in
                state.heldOff = written?.keyState
                state.change = change
            }
        } catch let error as CacheError where error.code == .tierRefused && self.options.lockOutage == .proceedLocally {
            // A full tier has no room for a hold-off, but none for an old value either once that is removed.
            do { try await self.cache.beginChange().remove([self.key]) } catch { try self.refuse(because: error) }
            self.cache.core.noteTierFailure(error)
        } catch {
            try self.refuse(because: error)
        }
    }

    private func refuse(because error: any Error) throws -> Never {
        try Task.checkCancellation()
        throw CacheError(
            .lockUnavailable,
            "the tier of \(self.cache.core.name) cannot be told of a write, so the source was not changed",
            underlying: error
        )
    }

    var renewalInterval: Duration { self.tierClient.holdOff?.renewalInterval ?? self.tierClient.loadLease }

    func renewHoldOff() async {
        do {
            try await self.cache.core.service.endingWrites.run(isUrgent: true, self.writeNextHoldOff)
        } catch {
            self.cache.core.noteTierFailure(error)
        }
    }

    func expire() async { await self.cache.endWrite(of: self.key) { try await self.writeExpiry() } }

    func commit(_ change: CheckedChange) async {
        // When the lock is lost, before or during the change of the cache, its new holder may have written a newer value.
        let limiter = self.cache.core.service.endingWrites
        let isStored = self.hasLostLock ? false : (try? await limiter.run { try await self.store(change) }) != nil
        guard !isStored || self.hasLostLock else { return }
        await self.cache.endWrite(of: self.key) { try await self.cache.remove([self.key]) }
    }

    /// Begins the hold-off anew, for a writer that is slow.
    private func writeNextHoldOff() async throws {
        let change = self.cache.beginChange()
        let lookup = await self.tierClient.lookUp(self.name)
        let isChanged = self.hasSeenChange
        let written = try await self.writeHoldOff(after: lookup, by: change)
        self.state.withLock { state in
            guard let written else {
                state.heldOff = nil
                return
            }
            state.wasChanged = state.wasChanged || isChanged
            state.wasReplaced = state.wasReplaced || written.replaced != state.heldOff?.version
            state.heldOff?.version = written.keyState.version
        }
    }

    /// Ends the freshness of the entry after an error of the writer, and begins the hold-off anew for a late commit.
    private func writeExpiry() async throws {
        var change = self.cache.beginChange()
        change.onFailure = .ignore
        let lookup = await self.tierClient.lookUp(self.name)
        do {
            _ = try await self.writeHoldOff(after: lookup, by: change, isExpiry: true)
        } catch {
            try await self.cache.remove([self.key])
        }
    }

    /// Stores the state that the source has got.
    ///
    /// If the entry was replaced meanwhile or another write may be under way, only the source knows which value is newer.
    private func store(_ written: CheckedChange) async throws {
        let state = self.state.withLock { $0 }
        guard var seen = state.heldOff, let change = state.change else {
            return try await self.cache.remove([self.key])
        }
        let isOnlyWrite = seen.holdOffEnd == nil
        // A write with the lock can still follow with a lower version, and has to learn of this one.
        if state.lock == .missing { seen.holdOffEnd = self.endOfWholeHoldOff }
        // The tier accepts the write if it has dropped the entry of another writer.
        if !state.wasReplaced, self.watch.admits(seen.version) {
            let version = try await self.cache.replace(
                .nothing(seen),
                of: self.key,
                with: isOnlyWrite ? written.content : nil,
                options: written.options,
                by: change
            )
            if version != nil { return }
        }
        try await self.removeAfterCommit(keepingHoldOffOf: seen)
    }

    func end() async {
        await self.state.withLock { $0.lease.take() }?.release()
        self.tierClient.watches.end(self.watch, of: self.name)
    }

    /// Whether a change of the key by another call is known; a load is none.
    private var hasSeenChange: Bool {
        let state = self.state.withLock { $0 }
        guard let version = state.heldOff?.version, !state.wasChanged else { return true }
        let change = self.watch.highestChange.load(ordering: .relaxed)
        return change > version
    }

    private var endOfWholeHoldOff: Int64? { self.tierClient.holdOff.map { self.cache.core.now.after($0.duration) } }

    /// Removes an entry that has replaced that of this write, and begins no new hold-off.
    ///
    /// Under the lock, and without a change by others, the hold-off in that entry is the one of this write, and ends.
    private func removeAfterCommit(keepingHoldOffOf earlier: KeyState) async throws {
        for _ in 0..<Self.attempts {
            var change = self.cache.beginChange()
            change.onFailure = .ignore
            guard var found = await self.tierClient.lookUp(self.name).keyState else { break }
            if self.state.withLock({ $0.lock == .held }), !self.hasSeenChange { found.holdOffEnd = earlier.holdOffEnd }
            let removal = TierChange.Entry(
                key: self.key,
                write: self.tierClient.removal(of: self.name, at: found)
            )
            guard let versions = try? await change.write([removal]) else { break }
            if versions != [nil] { return }
        }
        try await self.cache.remove([self.key])
    }

    // MARK: - The hold-off

    /// The result of the write of a hold-off.
    private struct WrittenHoldOff {
        /// The key as it was read, with its new version.
        var keyState: KeyState
        /// The version that was read.
        let replaced: UInt64
    }

    /// Gives the entry a whole hold-off, or removes it and returns `nil` if others keep changing it.
    private func writeHoldOff(after first: TierClient.Finding, by change: TierChange, isExpiry: Bool = false)
        async throws
        -> WrittenHoldOff?
    {
        for attempt in 0..<Self.attempts {
            let lookup = attempt == 0 ? first : await self.tierClient.lookUp(self.name)
            if case .unavailable(let error) = lookup { throw error }
            guard let seen = lookup.keyState else { break }
            let write = self.holdOff(over: lookup, at: seen, isExpiry: isExpiry)
            let entry = TierChange.Entry(key: self.key, write: isExpiry ? write : write.expendable)
            guard case let version?? = try await change.write([entry]).first else { continue }
            var written = WrittenHoldOff(keyState: seen, replaced: seen.version)
            written.keyState.version = version
            return written
        }
        try await self.cache.beginChange().remove([self.key])
        return nil
    }

    /// The write of an entry with a whole hold-off; its value stays, so that readers neither wait nor fail.
    private func holdOff(over lookup: TierClient.Finding, at seen: KeyState, isExpiry: Bool) -> TierWrite {
        var next = seen
        next.holdOffEnd = self.endOfWholeHoldOff
        let removal = self.tierClient.removal(of: self.name, at: next)
        guard case .found(let found) = lookup else { return removal }
        let metadata = found.metadata.remaining(at: found.age).holdingOff(
            for: self.tierClient.holdOff?.duration,
            freshForAtMost: isExpiry ? .zero : self.tierClient.loadLease
        )
        guard metadata.keptFor > 0 else { return removal }
        let write = try? self.tierClient.write(
            encoded: found.encoded,
            for: self.name,
            metadata: metadata,
            generation: found.generation,
            if: .version(seen.version)
        )
        return write ?? removal
    }

    // MARK: - The lock

    /// The number from which the version of the change is made; `nil` without a lock that outlasts the process.
    var rank: UInt64? { self.state.withLock { $0.rank } }

    var hasLostLock: Bool { self.state.withLock { $0.lease }?.isValid == false }

    private var isLockBusy: Bool { self.state.withLock { $0.lock == .busy } }

    /// Waits for the lock under which all processes write the key.
    ///
    /// Loads have another lock, because they may take long.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/lockUnavailable``, or `CancellationError`.
    func lock() async throws {
        try await self.tryLock()
        if self.isLockBusy { try await self.lock { try await $0.wait(for: $1, options: $2) } }
    }

    private func tryLock() async throws {
        guard self.state.withLock({ $0.lock == nil }) else { return }
        try await self.lock { try await $0.tryAcquire($1, options: $2) }
    }

    private func lock(by acquire: (LocksWithBreaker, Resource, LockOptions) async throws -> Lease?) async throws {
        let core = self.cache.core
        guard let locks = core.writeLocks(for: self.options, isRequired: self.needsLock) else {
            return self.state.withLock { $0.lock = .unused }
        }
        do {
            let resource = Resource(writeOf: self.name, in: core.name)
            guard
                let lease = try await acquire(
                    locks,
                    resource,
                    self.tierClient.lockOptions(label: TierClient.writeLabel)
                )
            else { return self.state.withLock { $0.lock = .busy } }
            self.state.withLock { $0.lease = lease }
            let rank = try await locks.rank(of: lease)
            if let rank { core.source?.versions.note(rank: rank) }
            self.state.withLock { state in
                state.lock = .held
                state.rank = rank
            }
        } catch {
            // A store that is full still tells the time.
            await core.source?.versions.readClock()
            try Task.checkCancellation()
            let mayGoOn = !self.needsLock && self.state.withLock { $0.lease == nil }
            guard mayGoOn, self.options.lockOutage == .proceedLocally, core.source?.versions.fitsBetweenRanks == true
            else { throw CacheError.noLock(forWriteIn: core.name, because: error) }
            self.state.withLock { $0.lock = .missing }
            core.countMissingLock(error)
        }
    }
}

extension CacheCore {
    /// The service with the locks under which keys are written; `nil` if a write takes none.
    ///
    /// One call cannot do without the lock, because its version has to fit among those of the others.
    func writeLocks(for options: CacheOptions, isRequired: Bool) -> LocksWithBreaker? {
        let isCoordinated = options.coordination == .distributed || self.options.coordination == .distributed
        return self.isShared && (isCoordinated || isRequired) ? self.service.locks : nil
    }
}

extension SharedEntries {
    /// Takes the last step of a write in the tier, and reports its error.
    ///
    /// For a cancelled caller, it runs in a task of the service, and is waited for one timeout at most.
    func endWrite(of key: BoxedKey, by step: @escaping @Sendable () async throws -> Void) async {
        let service = self.core.service
        @Sendable func stepOrReport() async {
            do { try await service.endingWrites.run(step) } catch { self.core.invalidationFailed(error) }
        }
        if !Task.isCancelled {
            do {
                return try await service.endingWrites.run(step)
            } catch {
                guard Task.isCancelled else { return self.core.invalidationFailed(error) }
            }
        }
        self.core.remove(key)
        let ended = Wakeup()
        let isAdded = service.tasks.add {
            await stepOrReport()
            ended.wake(.finished)
        }
        guard isAdded else { return await stepOrReport() }
        guard service.isRunning else { return }
        let timer = service.timers.schedule(at: self.core.now.after(self.tierClient.tier.timeout)) {
            ended.wake(.timer)
        }
        _ = await ended.waitUncancelled()
        service.timers.cancel(timer)
    }
}
