// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSupport
import Synchronization

/// The entry of a shared cache during a write-through: locks the key, begins its ``HoldOff``, and stores the change.
final class SharedWriteThrough<Key: Hashable & Sendable, Value: Sendable>: Sendable {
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
        var lock = Lock.unused
        /// Whether the tier has got the hold-off, in the entry or with a removal.
        var hasBegun = false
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

    private let cache: SharedEntries<Key, Value>
    private let key: Key
    private let boxedKey: BoxedKey
    private let options: CacheOptions
    private let change: TierChange
    private let watch: KeyWatch
    private let state = Mutex(State())

    /// Begins to watch a key; call ``end()`` afterwards.
    init(_ key: Key, in cache: SharedEntries<Key, Value>, options: CacheOptions) {
        self.cache = cache
        self.key = key
        self.boxedKey = cache.memory.box(key)
        self.options = options
        self.change = cache.beginChange()
        self.watch = cache.tierClient.watches.begin(self.boxedKey.name)
    }

    private var tierClient: TierClient { self.cache.tierClient }
    /// The name of the key in the tier.
    private var name: String { self.boxedKey.name }

    /// Takes the steps before the writer is called.
    ///
    /// - Returns: The lock of the key; `nil` without one.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/lockUnavailable``, or `CancellationError`.
    func prepare() async throws -> Lease? {
        let tierClient = self.tierClient
        var lease = try await self.cache.memory.service.beginningWrites.run {
            // The read takes no time beside the lock, and the hold-off is written on the condition that it is still true.
            async let lookup = tierClient.lookUp(self.name)
            let lease = try await self.lock { try await $0.tryAcquire($1, options: $2) }
            if !self.isLockBusy { try await self.beginHoldOff(after: lookup, under: lease) }
            return lease
        }
        if self.isLockBusy {
            // The wait for another writer takes no slot from other keys.
            lease = try await self.lock { try await $0.wait(for: $1, options: $2) }
            try await self.beginHoldOff(after: tierClient.lookUp(self.name), under: lease)
        }
        guard self.state.withLock({ $0.hasBegun }) else { return lease }
        // A message that is only queued would die with this process, and the others would keep the old value.
        await tierClient.bus?.awaitRemovals(of: tierClient.namespace, for: tierClient.tier.timeout)
        return lease
    }

    private func beginHoldOff(after lookup: TierClient.Lookup, under lease: Lease?) async throws {
        do {
            let written = try await self.writeHoldOff(after: lookup, by: self.change)
            self.state.withLock { state in
                state.heldOff = written?.keyState
                state.hasBegun = true
            }
        } catch  where Task.isCancelled || self.options.lockOutage != .proceedLocally {
            await lease?.release()
            try Task.checkCancellation()
            throw CacheError(
                .lockUnavailable,
                "the tier of \(self.cache.memory.name) cannot be told of a write, so the source was not changed",
                underlying: error
            )
        } catch {
            self.cache.memory.noteTierFailure(error)
        }
    }

    /// Begins the hold-off anew, for a writer that is slow.
    func renewHoldOff() async throws {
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
    func expire() async throws {
        var change = self.cache.beginChange()
        change.onFailure = .ignore
        let lookup = await self.tierClient.lookUp(self.name)
        do {
            _ = try await self.writeHoldOff(after: lookup, by: change, isExpiry: true)
        } catch {
            try await self.cache.remove(self.key)
        }
    }

    /// Stores the state that the source has got; `nil` for a removal.
    ///
    /// If the entry was replaced meanwhile or another write may be under way, only the source knows which value is newer.
    func store(_ value: Value?) async throws {
        let state = self.state.withLock { $0 }
        guard var seen = state.heldOff else { return try await self.cache.remove(self.key) }
        let isOnlyWrite = seen.holdOffEnd == nil
        // A write with the lock can still follow with a lower version, and has to learn of this one.
        if state.lock == .missing { seen.holdOffEnd = self.endOfWholeHoldOff }
        // The tier accepts the write if it has dropped the entry of another writer.
        if !state.wasReplaced, self.watch.admits(seen.version, hasFallback: self.tierClient.tier.traits.hasFallback) {
            let version = try await self.cache.replace(
                .nothing(seen),
                of: self.key,
                with: isOnlyWrite ? value : nil,
                options: self.options,
                by: self.change
            )
            if version != nil { return }
        }
        try await self.removeAfterCommit(keepingHoldOffOf: seen)
    }

    func end() { self.tierClient.watches.end(self.watch, of: self.name) }

    /// Whether a change of the key by another call is known; a load is none.
    private var hasSeenChange: Bool {
        let state = self.state.withLock { $0 }
        guard let version = state.heldOff?.version, !state.wasChanged else { return true }
        let change = self.watch.highestChange.load(ordering: .relaxed)
        return change > version || !self.tierClient.areComparable(change, to: version)
    }

    private var endOfWholeHoldOff: Int64? { self.tierClient.holdOff.map { self.cache.memory.now.after($0.duration) } }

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
                key: self.boxedKey,
                write: self.tierClient.removal(of: self.name, at: found)
            )
            guard let versions = try? await change.write([removal]) else { break }
            if versions != [nil] { return }
        }
        try await self.cache.remove(self.key)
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
    private func writeHoldOff(after first: TierClient.Lookup, by change: TierChange, isExpiry: Bool = false)
        async throws
        -> WrittenHoldOff?
    {
        for attempt in 0..<Self.attempts {
            let lookup = attempt == 0 ? first : await self.tierClient.lookUp(self.name)
            if case .unavailable(let error) = lookup { throw error }
            guard let seen = lookup.keyState else { break }
            let write = self.holdOff(over: lookup, at: seen, isExpiry: isExpiry)
            let entry = TierChange.Entry(key: self.boxedKey, write: isExpiry ? write : write.expendable)
            guard case let version?? = try await change.write([entry]).first else { continue }
            var written = WrittenHoldOff(keyState: seen, replaced: seen.version)
            written.keyState.version = version
            return written
        }
        try await self.cache.beginChange().remove([self.boxedKey])
        return nil
    }

    /// The write of an entry with a whole hold-off; its value stays, so that readers neither wait nor fail.
    private func holdOff(over lookup: TierClient.Lookup, at seen: KeyState, isExpiry: Bool) -> TierWrite {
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

    private var isLockBusy: Bool { self.state.withLock { $0.lock == .busy } }

    /// Acquires the lock under which all processes write the key.
    ///
    /// Loads have another lock, because they may take long.
    private func lock(by acquire: (GuardedLocks, Resource, LockOptions) async throws -> Lease?) async throws -> Lease? {
        let memory = self.cache.memory
        guard let locks = memory.service.locks else { return nil }
        // One call cannot do without the lock, because its version has to fit among the tokens of the others.
        guard self.options.coordination == .distributed || memory.options.coordination == .distributed else {
            return nil
        }
        do {
            let resource = Resource(writeOf: self.name, in: memory.name)
            let lease = try await acquire(locks, resource, self.tierClient.lockOptions(label: "cache write"))
            self.state.withLock { $0.lock = lease == nil ? .busy : .held }
            return lease
        } catch let error as CancellationError {
            throw error
        } catch {
            let canReplaceToken =
                !locks.hasLastingTokens
                || memory.source?.versions.canReplaceToken(isKnownToUseTimes: locks.hasTimesAsTokens) == true
            guard self.options.lockOutage == .proceedLocally, canReplaceToken else {
                throw CacheError(
                    .lockUnavailable,
                    "the lock for a write of \(memory.name) is unavailable, so the source was not changed",
                    underlying: error
                )
            }
            self.state.withLock { $0.lock = .missing }
            memory.counts.withLock { $0.unlockedFills &+= 1 }
            memory.service.observe(.unlockedFill(cache: memory.name, error: error))
            return nil
        }
    }
}
