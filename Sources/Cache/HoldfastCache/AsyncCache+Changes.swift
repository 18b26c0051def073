// SPDX-License-Identifier: Apache-2.0

// Changing entries without the source.
extension AsyncCache {
    /// Stores a value in the tier and in memory, and notifies the other processes.
    ///
    /// The source does not change. To write the value there too, use ``writeToSource(_:for:options:)``.
    ///
    /// Needs two round trips, and two more if the tier switches to another store meanwhile. Loads of the key in
    /// progress, in any process, do not replace the value, nor follow it when it has expired.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, and nothing has changed; or with a code
    ///   of the tier. In that case the key is removed, as after an error of ``remove(_:)-(Self.Key)``.
    public func set(_ value: Value, for key: Key, options: CacheOptions? = nil) async throws {
        guard let shared = self.shared else { return try self.memory.set(value, for: key, options: options) }
        let options = try self.memory.optionsOfWrite(of: key, given: options)
        try await shared.set(self.memory.typed.box(value: value), for: self.box(key), options: options)
    }

    /// Replaces a value by a new one that is computed from it, or removes it, also when other processes change it at
    /// the same time.
    ///
    /// **In a cache with a loader and ``CacheConfiguration/writing``**, it changes the source too. Under the lock with
    /// which all processes write the key, it reads the old value, calls `makeValue` once, and goes on as
    /// ``writeToSource(_:for:options:)`` does, with the same errors. It never does without that lock, and throws
    /// ``CacheError/Code/conflict`` if it loses it. A cache with a writer but no loader refuses the call.
    ///
    /// Otherwise it needs two round trips for each attempt. The new entry keeps the tags of the old one, and its time to live,
    /// which begins anew, unless the options assign another. Loads of the key in progress, in any process, do not replace the value.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the new entry.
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
        if self.memory.source != nil {
            guard let loader = self.storage.loader else { throw CacheError.updateWithoutLoader(in: self.name) }
            return try await SourceWrite(of: key, in: self.memory, options: options).update(
                loadingWith: loader,
                makeValue
            )
        }
        guard let shared = self.shared else { return try self.memory.update(key, options: options, makeValue) }
        let options = try self.memory.options(for: key, given: options)
        return try await shared.update(self.box(key), of: Value.self, options: options) { old in
            try makeValue(old?.get(as: Value.self)).map(self.memory.typed.box(value:))
        }?.get(as: Value.self)
    }

    /// Removes a key from the cache of all processes.
    ///
    /// To remove it from the source too, use ``removeFromSource(_:)``.
    ///
    /// Needs one round trip, and like every change one more to the bus, unless that is down. Loads of the key in progress, in any
    /// process, are not stored. In a cache with write-through, for four times ``CacheConfiguration/loadLease`` each value of the key is fresh for one such lease.
    ///
    /// - Parameter key: The key.
    /// - Throws: ``CacheError`` with a code of the tier, or `CancellationError`. The service then repeats the removal
    ///   until the tier has it. This process does not get the old value meanwhile; others may. Like every change, it
    ///   throws ``CacheError/Code/notRunning`` and does nothing if the service has a bus and does not run.
    ///   In a request with an idempotency key, a failure that the service repeats is logged instead of thrown.
    public func remove(_ key: Key) async throws {
        try await self.remove([key])
    }

    /// Removes keys from the cache of all processes.
    ///
    /// Needs one round trip for ``CacheLimits/maximumBatch`` keys. The tier keeps a small tombstone for each key,
    /// whether it was there or not, for an hour and a minute: longer than any load (`CacheLimits.longestLoad`).
    ///
    /// - Parameter keys: The keys.
    /// - Throws: As ``remove(_:)-(Self.Key)``.
    public func remove(_ keys: some Sequence<Key>) async throws {
        if let shared = self.shared { return try await shared.remove(keys.map(self.box)) }
        for key in keys { self.memory.remove(key) }
    }

    /// Makes a value stale in all processes: the next read loads the key, and returns the old value if the load fails
    /// and the options allow it.
    ///
    /// Needs two round trips, and two more for each change by others meanwhile. Loads of the key in progress, in any
    /// process, are not stored. If the key has no entry, this leaves a tombstone as ``remove(_:)-(Self.Key)`` does.
    ///
    /// - Parameter key: The key.
    /// - Throws: ``CacheError`` with a code of the tier, or ``CacheError/Code/conflict``. In that case the value is
    ///   stale in this process, and the service removes the key from the tier as soon as it can.
    public func expire(_ key: Key) async throws {
        guard let shared = self.shared else { return self.memory.expire(key) }
        try await shared.expire(self.box(key))
    }

    /// Invalidates all entries that carry a tag, in all processes.
    ///
    /// Needs one round trip for any number of entries. Values with the tag that are being loaded in any process are not
    /// stored. New callers do not get them, as described for ``Cache/invalidate(tag:)``.
    ///
    /// - Parameter tag: The tag.
    /// - Throws: As ``remove(_:)-(Self.Key)``.
    public func invalidate(tag: String) async throws {
        guard let shared = self.shared else { return self.memory.invalidate(tag: tag) }
        try await shared.invalidate(.tag(tag))
    }

    /// Removes all entries whose key starts with a prefix, in all processes.
    ///
    /// Needs one round trip for any number of entries.
    ///
    /// - Parameter prefix: The prefix, compared by bytes after Unicode normalization.
    /// - Throws: As ``remove(_:)-(Self.Key)``, or ``CacheError/Code/invalidArgument`` in a shared cache that encrypts.
    public func invalidate(prefix: String) async throws where Key: CacheKey {
        guard let shared = self.shared else { return self.memory.invalidate(prefix: prefix) }
        try await shared.invalidate(.prefix(prefix))
    }

    /// Removes all entries, in all processes.
    ///
    /// Needs one round trip.
    ///
    /// - Throws: As ``remove(_:)-(Self.Key)``.
    public func invalidateAll() async throws {
        guard let shared = self.shared else { return self.memory.invalidateAll() }
        try await shared.invalidate(.all)
    }
}
