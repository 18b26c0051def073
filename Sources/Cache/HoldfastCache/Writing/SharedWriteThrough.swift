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
        let lease = try await self.lock()
        do {
            self.heldOff = try await self.beginHoldOff()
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

    /// Stores the state that the source has got; `nil` for a removal.
    ///
    /// If another process has changed the entry meanwhile, only the source knows which value is newer.
    func store(_ value: Value?) async throws {
        // The tier accepts the write if it has dropped the entry of another writer.
        guard let seen = self.heldOff,
            self.watch.admits(seen.version, hasFallback: self.tierClient.tier.traits.hasFallback),
            try await self.cache.replace(
                .nothing(seen),
                of: self.key,
                with: value,
                options: self.options,
                by: self.change
            )
                != nil
        else { return try await self.cache.remove(self.key) }
    }

    func end() { self.tierClient.watches.end(self.watch, of: self.key.name) }

    /// Gives the entry a hold-off; a fresh value stays, so that its readers neither wait nor load.
    ///
    /// - Returns: The state of the key, with the hold-off that earlier writers have left.
    private func beginHoldOff() async throws -> KeyState? {
        let key = self.cache.memory.box(self.key)
        let lookup = await self.tierClient.lookUp(key.name)
        if case .unavailable(let error) = lookup { throw error }
        var seen = lookup.keyState ?? .empty
        var next = seen
        next.holdOffEnd = self.cache.memory.now.after(self.tierClient.loadLease)
        var write = self.tierClient.removal(of: key.name, at: next)
        if case .found(let found) = lookup, found.freshness == .fresh {
            let shortened = try? self.tierClient.write(
                encoded: found.encoded,
                for: key.name,
                metadata: found.metadata.remaining(at: found.age).holdingOff(for: self.tierClient.loadLease),
                generation: found.generation,
                if: .version(seen.version)
            )
            write = shortened ?? write
        }
        guard case let version?? = try await self.change.write([.init(key: key, write: write.expendable)]).first else {
            try await self.cache.beginChange().remove([key])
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
        guard let locks = memory.service.writeLocks else { return nil }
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
                    "the lock for a write of \(memory.name) is unavailable",
                    underlying: error
                )
            }
            memory.counts.withLock { $0.unlockedFills &+= 1 }
            memory.service.observe(.unlockedFill(cache: memory.name, error: error))
            return nil
        }
    }
}
