// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore

// Changing entries without the source. `TierChange` has what follows each change.
extension SharedCache {
    /// Stores a value in the tier and in memory, and notifies the other processes.
    ///
    /// The source does not change. To write the value there too, use ``writeToSource(_:for:options:)``.
    ///
    /// Needs two round trips, and two more if the tier switches to another store meanwhile. Loads of the key in
    /// progress, in any process, do not replace the value, nor follow it when it has expired, unless they take longer
    /// than the ``CacheOptions/hardTimeout`` of both the cache and the entry.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, and nothing has changed; or with a code
    ///   of the tier. In that case the key is removed, as after an error of ``remove(_:)-(Key)``.
    public func set(_ value: Value, for key: Key, options: CacheOptions? = nil) async throws {
        let options = try self.checked(options, for: key)
        try await self.withRecovery {
            try await self.store(.value(value), for: key, options: options, purpose: .change)
        }
    }

    /// Stores the state of a key, whatever the tier has.
    ///
    /// - Returns: The new version.
    @discardableResult
    func store(_ content: Content<Value>, for key: Key, options: CacheOptions, purpose: TierWrite.Purpose) async throws
        -> UInt64
    {
        let boxed = self.memory.box(key)
        // A tier that has switched to another store refuses the write, because that one does not know the generation.
        for _ in 0..<CacheLimits.maximumSwitchAttempts {
            let change = self.beginChange()
            let reading = try await change.step(for: [boxed]) { try await self.tierClient.read([boxed.name]) }
            var seen = KeyState(version: 0, generation: reading.marks.current)
            if self.tierClient.holdOff != nil {
                seen.holdOffEnd = reading.entries.first.flatMap { self.tierClient.holdOffEnd(of: $0, for: boxed.name) }
            }
            var entry = try self.entry(content, for: key, options: options, after: seen, by: change)
            entry.write.purpose = purpose
            if case let version?? = try await change.write([entry]).first { return version }
        }
        return try await self.beginChange().step(for: [boxed]) {
            throw CacheError(.tierUnavailable, "the shared tier switched to another store during each attempt")
        }
    }

    /// Replaces a value by a new one that is computed from it, or removes it, also when other processes change it at
    /// the same time.
    ///
    /// Needs two round trips for each attempt, and two more when the old value had tags that the new one does not have.
    /// Loads of the key in progress, in any process, do not replace the value.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the new entry; `nil` for the cache's options.
    ///   - makeValue: Computes the new value from the present fresh value, if there is one; `nil` removes the entry.
    ///     Called again when the entry was changed meanwhile.
    /// - Returns: The new value.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/conflict`` after a hundred attempts,
    ///   ``CacheError/Code/invalidArgument``, or the error of `makeValue`, and nothing has changed; or ``CacheError`` with
    ///   a code of the tier, and it is unknown whether the entry has changed.
    @discardableResult
    public func update(
        _ key: Key,
        options: CacheOptions? = nil,
        _ makeValue: (Value?) throws -> Value?
    ) async throws -> Value? {
        let options = try self.checked(options, for: key)
        try await self.memory.service.awaitBus()
        let outer = RunningLoader.reading(self.memory.dependents)
        return try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.memory.service.clock.sleeper) {
            () -> Value?? in
            var change = self.beginChange()
            let lookup = self.tierClient.lookup(
                await self.tierClient.lookUp(key.name),
                requiring: self.memory.keyTags(key)
            )
            if case .unavailable(let error) = lookup { throw error }
            guard self.tierClient.mayReplace(lookup) else {
                throw CacheError(
                    .invalidArgument,
                    "the entry is not of type \(Value.self); set or remove it to replace it"
                )
            }
            var old: (entry: TierValue, value: Value)?
            if case .found(let entry) = lookup, entry.freshness == .fresh,
                case .value(let value) = Content<Value>(entry.content)
            {
                old = (entry, value)
                outer?.inherit(entry.metadata.tags, from: self.memory)
            }
            let new = try makeValue(old?.value)
            change.onFailure = .revalidate
            // The old value may be invalidated before the write, so the new one has its tags until that is ruled out.
            var settings = LoaderSettings(options: options)
            settings.inherit(Set(old?.entry.metadata.tags ?? []).subtracting(options.tags))
            let guarded = options.with { $0.tags = settings.allTags }
            guard let version = try await self.replace(lookup, of: key, with: new, options: guarded, by: change) else {
                return nil
            }
            guard let old, guarded.tags != options.tags else { return .some(new) }
            let isInvalid = try await change.step(for: [self.memory.box(key)]) {
                try await self.tierClient.isInvalid(old.entry, besides: options.tags)
            }
            guard !isInvalid else { return nil }
            if let new {
                let seen = old.entry.keyState
                var entry = try self.entry(.value(new), for: key, options: options, after: seen, by: change)
                entry.write.condition = .version(version)
                // The update has taken effect, whatever becomes of this write.
                do { _ = try await change.write([entry]) } catch { self.memory.noteTierFailure(error) }
            }
            return .some(new)
        }
    }

    /// Writes a value in place of what was read, or removes that, if it is still there.
    ///
    /// - Returns: The new version, or `nil` if it was not.
    func replace(
        _ lookup: TierClient.Lookup,
        of key: Key,
        with value: Value?,
        options: CacheOptions,
        by change: TierChange
    ) async throws -> UInt64? {
        if case .unavailable(let error) = lookup { throw error }
        let seen = lookup.keyState ?? .empty
        var entry =
            try value.map { try self.entry(.value($0), for: key, options: options, after: seen, by: change) }
            ?? .init(key: self.memory.box(key), write: self.tierClient.removal(of: key.name, at: seen))
        entry.write.condition = .version(seen.version)
        return try await change.write([entry]).first ?? nil
    }

    /// Encodes the state of a key that is made now, with the generation and the hold-off that a read has found.
    ///
    /// - Throws: When the value is not valid or too large, or cannot be encoded or encrypted.
    func entry(
        _ content: Content<Value>,
        for key: Key,
        options: CacheOptions,
        after seen: KeyState,
        by change: TierChange
    ) throws -> TierChange.Entry {
        let (key, now, content) = (
            self.memory.box(key), self.memory.now, content.boxed(isOptional: self.memory.isOptional)
        )
        var lifetime = Lifetime(options, isNegative: content.isNegative, now: now)
        let metadata = EntryMetadata(lifetime, now: now, tags: options.tags).holdingOff(
            for: seen.holdOff(at: now),
            freshForAtMost: self.tierClient.loadLease
        )
        if metadata.holdOff > 0 { lifetime = Lifetime(metadata, age: 0, options: options, now: now) }
        guard
            let write = try self.tierClient.write(
                encoded: self.tierClient.encode(self.memory.validated(content)),
                for: key.name,
                metadata: metadata,
                generation: seen.generation,
                if: .always
            )
        else {
            throw CacheError(
                .invalidArgument,
                "the value has more than \(self.tierClient.maximumValue) bytes (maximumSharedValue)"
            )
        }
        let inMemory = lifetime.limited(to: options.memoryTimeToLive, from: now)
        let update = TierUpdate(content: content, lifetime: inMemory, tags: options.tags, generation: change.generation)
        return .init(key: key, write: write, update: update, loadTimeout: options.hardTimeout)
    }

    func beginChange() -> TierChange { TierChange(self.memory, tierClient: self.tierClient) }

    /// Makes a caller's change, which the service completes as a removal if it fails.
    private func withRecovery(_ change: () async throws -> Void) async throws {
        try await self.memory.service.awaitBus()
        do {
            try await self.memory.calls.counting(.change, call: change)
        } catch var error as CacheError where [.tierUnavailable, .tierRefused, .conflict].contains(error.code) {
            error.followsEffect = true
            guard RecordedWork.isRunning else { throw error }
            self.memory.invalidationFailed(error)
        } catch let error as CancellationError where RecordedWork.isRunning {
            self.memory.invalidationFailed(error)
        }
    }

    /// Validates the options of a new entry, and passes its tags to the loader that makes it.
    func checked(_ options: CacheOptions?, for key: Key) throws(CacheError) -> CacheOptions {
        let options = try self.memory.options(for: key, given: options)
        self.memory.passUpwards(options.tags)
        return options
    }

    /// Removes a key from the cache of all processes.
    ///
    /// To remove it from the source too, use ``removeFromSource(_:)``.
    ///
    /// Needs one round trip. Loads of the key in progress, in any process, are not stored. In a cache with write-through
    /// it needs two, and for four times ``CacheConfiguration/loadLease`` each value of the key is fresh for one such lease.
    ///
    /// - Parameter key: The key.
    /// - Throws: ``CacheError`` with a code of the tier, or `CancellationError`. The service then repeats the removal
    ///   until the tier has it. This process does not get the old value meanwhile; others may. Like every change, it
    ///   throws ``CacheError/Code/notRunning`` and does nothing if the service has a bus and does not run.
    ///   In a request with an idempotency key, a failure that the service repeats is logged instead of thrown.
    public func remove(_ key: Key) async throws { try await self.remove([key]) }

    /// Removes keys from the cache of all processes.
    ///
    /// Needs one round trip for ``CacheLimits/maximumBatch`` keys. The tier keeps a small tombstone for each key,
    /// whether it was there or not, for an hour and a minute: longer than any load (``CacheLimits/longestLoad``).
    ///
    /// - Parameter keys: The keys.
    /// - Throws: As ``remove(_:)-(Key)``.
    public func remove(_ keys: some Sequence<Key>) async throws {
        try await self.withRecovery { try await self.beginChange().remove(keys.map { self.memory.box($0) }) }
    }

    /// Makes a value stale in all processes: the next read loads the key, and returns the old value if the load fails
    /// and the options allow it.
    ///
    /// Needs two round trips, and two more for each change by others meanwhile. Loads of the key in progress, in any
    /// process, are not stored. If the key has no entry, this leaves a tombstone as ``remove(_:)-(Key)`` does.
    ///
    /// - Parameter key: The key.
    /// - Throws: ``CacheError`` with a code of the tier, or ``CacheError/Code/conflict``. In that case the value is
    ///   stale in this process, and the service removes the key from the tier as soon as it can.
    public func expire(_ key: Key) async throws {
        try await self.withRecovery { try await self.expire(self.memory.box(key), by: self.beginChange()) }
    }

    private func expire(_ key: BoxedKey, by change: TierChange) async throws {
        _ = try await change.step(for: [key], isExpiry: true) {
            try await CacheLimits.pausesBetweenAttempts.untilWritten(on: self.memory.service.clock.sleeper) {
                () -> UInt64? in
                let lookup = await self.tierClient.lookUp(key.name)
                if case .unavailable(let error) = lookup, (error as? CacheError)?.code != .invalidArgument {
                    throw error
                }
                // Without a usable entry another process may be loading the key, or only this one hides the entry.
                guard case .found(let found) = lookup, let metadata = found.metadata.expired(at: found.age),
                    let write = try? self.tierClient.write(
                        encoded: found.encoded,
                        for: key.name,
                        metadata: metadata,
                        generation: found.generation,
                        if: .version(found.keyState.version)
                    )
                else { return try await change.remove([key]).first }
                return try await change.write([.init(key: key, write: write, isExpiry: true)]).first
                    ?? nil
            }
        }
    }

    // MARK: - Invalidation

    /// Invalidates all entries that carry a tag, in all processes.
    ///
    /// Needs one round trip for any number of entries. Values with the tag that are being loaded in any process are not
    /// stored. New callers do not get them, as described for ``Cache/invalidate(tag:)``.
    ///
    /// - Parameter tag: The tag.
    /// - Throws: As ``remove(_:)-(Key)``.
    public func invalidate(tag: String) async throws { try await self.invalidate(batch: [.tag(tag)]) }

    /// Removes all entries whose key starts with a prefix, in all processes.
    ///
    /// Needs one round trip for any number of entries.
    ///
    /// - Parameter prefix: The prefix, compared by bytes after Unicode normalization.
    /// - Throws: As ``remove(_:)-(Key)``.
    public func invalidate(prefix: String) async throws { try await self.invalidate(batch: [.prefix(prefix)]) }

    /// Removes all entries, in all processes.
    ///
    /// Needs one round trip.
    ///
    /// - Throws: As ``remove(_:)-(Key)``.
    public func invalidateAll() async throws { try await self.invalidate(batch: [.all]) }

    func invalidate(batch: [InvalidationScope]) async throws {
        try await self.withRecovery { try await self.beginChange().invalidate(batch) }
    }
}
