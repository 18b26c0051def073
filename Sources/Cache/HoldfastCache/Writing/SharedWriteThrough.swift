// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastSupport

/// The entry of a shared cache during a write-through: locks the key, begins its ``HoldOff``, and stores the change.
struct SharedWriteThrough<Key: CacheKey, Value: Sendable> {
    private let cache: SharedCache<Key, Value>
    private let key: Key
    private let options: CacheOptions
    private let change: TierChange
    private let watch: KeyWatch
    /// The key with the hold-off of this write; `nil` if that has not begun as a change of what was read.
    private var heldOff: KeyState?

    /// Begins to watch a key; call ``end()`` afterwards.
    init(_ key: Key, in cache: SharedCache<Key, Value>, options: CacheOptions) {
        self.cache = cache
        self.key = key
        self.options = options
        self.change = cache.beginChange()
        self.watch = cache.tierClient.watches.begin(key.name)
    }

    private var tierClient: TierClient { self.cache.tierClient }

    /// Takes the steps before the writer is called.
    ///
    /// - Returns: The lock of the key; `nil` without one.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/lockUnavailable``, or `CancellationError`.
    mutating func prepare() async throws -> Lease? {
        let tierClient = self.tierClient
        let name = self.key.name
        // The read takes no time beside the lock, and the hold-off is written on the condition that it is still true.
        async let lookup = tierClient.lookUp(name)
        let lease = try await self.lock()
        do {
            self.heldOff = try await self.beginHoldOff(after: lookup)
            // A message that is only queued would die with this process, and the others would keep the old value.
            await tierClient.bus?.awaitRemovals(of: tierClient.namespace, for: tierClient.tier.timeout)
        } catch  where Task.isCancelled || self.options.lockOutage != .proceedLocally {
            await lease?.release()
            try Task.checkCancellation()
            throw CacheError(
                .lockUnavailable,
                "the tier of \(self.cache.name) cannot be told of a write, so the source was not changed",
                underlying: error
            )
        } catch {
            self.cache.memory.noteTierFailure(error)
        }
        return lease
    }

    /// Begins the hold-off of a key anew, for a writer that is slow.
    static func renewHoldOff(of key: Key, in cache: SharedCache<Key, Value>) async throws {
        let renewal = SharedWriteThrough(key, in: cache, options: cache.options)
        defer { renewal.end() }
        _ = try await renewal.beginHoldOff(after: cache.tierClient.lookUp(key.name))
    }

    /// Stores the state that the source has got; `nil` for a removal.
    ///
    /// If another process has changed the entry meanwhile, only the source knows which value is newer.
    func store(_ value: Value?) async throws {
        let hasFallback = self.tierClient.tier.traits.hasFallback
        // The tier accepts the write if it has dropped the entry of another writer.
        if let seen = self.heldOff, self.watch.admits(seen.version, hasFallback: hasFallback) {
            let version = try await self.cache.replace(
                .nothing(seen),
                of: self.key,
                with: value,
                options: self.options,
                by: self.change
            )
            if version != nil { return }
        }
        try await self.cache.remove(self.key)
    }

    func end() { self.tierClient.watches.end(self.watch, of: self.key.name) }

    /// Gives the entry a hold-off, or removes it if others keep changing it.
    ///
    /// - Returns: The state of the key, with the hold-off that earlier writers have left; `nil` after a removal.
    private func beginHoldOff(after lookup: TierClient.Lookup) async throws -> KeyState? {
        if let seen = try await self.writeHoldOff(over: lookup) { return seen }
        if let seen = try await self.writeHoldOff(over: self.tierClient.lookUp(self.key.name)) { return seen }
        try await self.cache.beginChange().remove([self.cache.memory.box(self.key)])
        return nil
    }

    /// Writes an entry again with a whole hold-off; a fresh value stays, so that its readers neither wait nor load.
    ///
    /// - Returns: The state of the key as it was read, with its new version; `nil` if the entry has changed since.
    private func writeHoldOff(over lookup: TierClient.Lookup) async throws -> KeyState? {
        if case .unavailable(let error) = lookup { throw error }
        guard let holdOff = self.tierClient.holdOff, var seen = lookup.keyState else { return nil }
        let key = self.cache.memory.box(self.key)
        var next = seen
        next.holdOffEnd = self.cache.memory.now.after(holdOff.duration)
        var write = self.tierClient.removal(of: key.name, at: next)
        if case .found(let found) = lookup, found.freshness == .fresh {
            let metadata = found.metadata.remaining(at: found.age)
            let shortened = try? self.tierClient.write(
                encoded: found.encoded,
                for: key.name,
                metadata: metadata.holdingOff(for: holdOff.duration, loadLease: holdOff.loadLease),
                generation: found.generation,
                if: .version(seen.version)
            )
            write = shortened ?? write
        }
        guard case let version?? = try await self.change.write([.init(key: key, write: write.expendable)]).first else {
            return nil
        }
        seen.version = version
        return seen
    }

    /// Acquires the lock under which all processes write the key.
    ///
    /// Loads have another lock, because they may take long.
    private func lock() async throws -> Lease? {
        let memory = self.cache.memory
        guard let locks = memory.service.locks else { return nil }
        // One call cannot do without the lock, because its version has to fit among the tokens of the others.
        guard self.options.coordination == .distributed || memory.options.coordination == .distributed else {
            return nil
        }
        do {
            let resource = Resource(writeOf: self.key.name, in: memory.name)
            return try await locks.acquire(resource, options: self.tierClient.lockOptions)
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
            memory.counts.withLock { $0.unlockedFills &+= 1 }
            memory.service.observe(.unlockedFill(cache: memory.name, error: error))
            return nil
        }
    }
}
