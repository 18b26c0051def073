// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

// Reading through the cache: missing values are loaded.
extension Cache {
    /// Loads a value, and may set how it is cached.
    public typealias Loader = @Sendable (LoadContext<Value>) async throws -> Value

    /// Loads the values of several keys.
    ///
    /// Keys that are missing in the result have no value. ``NotFound`` from a call with several keys fails them all.
    public typealias BatchLoader = @Sendable ([Key], LoadContext<Value>) async throws -> [Key: Value]

    // MARK: - One key

    /// Returns the value of a key, and loads it if it is missing.
    ///
    /// Callers that ask for the same key during the load get the same value or the same error. The load runs in a task
    /// of the service. When a caller's task is cancelled, the caller leaves; the load is cancelled when its last caller
    /// has left (``CacheOptions/Abandonment``). The task may begin on the thread of the caller, who then cannot leave
    /// before the loader first suspends.
    ///
    /// A caller does not get the value of a load that began before an invalidation that concerns it, but that of a new
    /// load. If the loader sets the tag only later, the caller waits for both loads.
    ///
    /// An entry that lacks one of the ``CacheOptions/tags`` of the call is loaded again, and then has its own tags and
    /// those of the call.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options. The options of the caller that begins the load
    ///     apply to the entry. ``CacheOptions/softTimeout``, ``CacheOptions/hardTimeout`` and
    ///     ``CacheOptions/abandonment`` apply to each caller.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none. The closure can do without its context.
    /// - Returns: The value: a fresh one, or a stale one where the options allow it.
    /// - Throws: The error of the loader; ``NotFound``; ``CacheError`` with code ``CacheError/Code/deadline``,
    ///   ``CacheError/Code/recursive``, ``CacheError/Code/bulkheadFull`` or ``CacheError/Code/notRunning``; or
    ///   `CancellationError` when the caller's task is cancelled.
    @inlinable
    @inline(__always)
    public func value(
        for key: Key,
        options: CacheOptions? = nil,
        loader: @escaping Loader
    ) async throws -> Value {
        let hash = BoxedKey.hash(of: key)
        if case .hit(let value) = self.fastRead(key, hash: hash, at: options?.assignedConsistency, tags: options?.tags)
        {
            return value
        }
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options, loader: self.typed.box(loader))
    }

    /// Reads a key from memory if a consistency level, by default that of the cache, allows it.
    @inlinable
    @inline(__always)
    func fastRead(
        _ key: Key,
        hash: UInt64,
        at level: CacheOptions.Consistency?,
        tags: Set<String>? = nil,
        of function: FunctionFingerprint? = nil
    ) -> MemoryShard<Key, Value>.FastRead {
        guard level ?? self.options.consistency == .memory, !self.isReadUnderLock else {
            self.typed.observe(key, hash: hash)
            return .slowPath
        }
        let reader = FastReader(
            revalidateBelow: self.core.generations.revalidateBelow,
            countsMisses: false,
            function: function,
            tags: tags
        )
        return self.fastRead(key, hash: hash, by: reader)
    }

    /// Boxes a key, from where on nothing is generic.
    @inlinable
    @inline(never)
    func valueOnSlowPath(for key: Key, hash: UInt64, options: CacheOptions?, loader: BoxedLoader) async throws -> Value
    {
        try await self.core.content(
            of: self.typed.box(key, hash: hash),
            ownTags: self.typed.keyTags.isEmpty ? [] : self.typed.keyTags(key),
            policy: self.core.policy(for: options),
            loader: loader
        )
        .get(as: Value.self)
    }

    /// Returns the value of a key, and loads it if it is missing.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - tags: Tags of the entry, in addition to those of the options. An entry that lacks one counts as missing.
    ///   - timeToLive: How long the entry is fresh; `nil` for the setting of the options.
    ///   - options: Options of the entry; `nil` for the cache's options.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none.
    /// - Returns: The value.
    /// - Throws: As ``value(for:options:loader:)``.
    @inlinable
    @inline(__always)
    public func value(
        for key: Key,
        tags: Set<String>? = nil,
        timeToLive: Duration? = nil,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let hash = BoxedKey.hash(of: key)
        let required = tags.map { options?.tags.union($0) ?? $0 } ?? options?.tags
        if case .hit(let value) = self.fastRead(key, hash: hash, at: options?.assignedConsistency, tags: required) {
            return value
        }
        let options = self.merged(options, tags: tags, timeToLive: timeToLive)
        let isOptional = self.typed.isOptional
        let boxed = BoxedLoader.one { _ in BoxedContent(try await loader(), isOptional: isOptional) }
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options, loader: boxed)
    }

    /// Returns the options of a call with its other arguments; `nil` if it has none.
    @usableFromInline
    func merged(_ given: CacheOptions?, tags: Set<String>?, timeToLive: Duration?) -> CacheOptions? {
        guard tags != nil || timeToLive != nil else { return given }
        return (given ?? self.options).with { options in
            options.tags.formUnion(tags ?? [])
            if let timeToLive { options.timeToLive = timeToLive }
        }
    }

    /// Returns the value of a key, with a loader that is told the key.
    @inlinable
    @inline(__always)
    func value(for key: Key, options: CacheOptions?, using loader: @autoclosure () -> BoxedLoader) async throws -> Value
    {
        let hash = BoxedKey.hash(of: key)
        if case .hit(let value) = self.fastRead(key, hash: hash, at: options?.assignedConsistency, tags: options?.tags)
        {
            return value
        }
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options, loader: loader())
    }

    // MARK: - Several keys

    /// Takes the fresh values from memory, and passes only the other keys on.
    @inlinable
    func readValues(
        for keys: some Sequence<Key>,
        options: CacheOptions?,
        loader: BoxedLoader
    ) async throws -> [Key: Value] {
        let policy = try self.core.policy(for: options)
        var values = [Key: Value](minimumCapacity: keys.underestimatedCount)
        var others: Set<Key> = []
        let level = options?.assignedConsistency
        let tags = options?.tags
        for key in keys {
            if case .hit(let value) = self.fastRead(key, hash: BoxedKey.hash(of: key), at: level, tags: tags) {
                values.updateValue(value, forKey: key)
            } else {
                others.insert(key)
            }
        }
        if others.isEmpty {
            if !loader.takesOneKey { self.core.batchSurplus.count(hits: values.count) }
            return values
        }
        let boxed = others.map { self.typed.box($0) }
        let contents = try await self.core.contents(of: boxed, beside: values.count, policy: policy, loader: loader)
        for (key, content) in zip(others, contents) where content.hasValue {
            values.updateValue(try content.get(as: Value.self), forKey: key)
        }
        return values
    }
}

// Loaders without their types, which are specialised in the module that gives them.
extension TypedMemory {
    @inlinable
    func box(_ loader: @escaping Cache<Key, Value>.Loader) -> BoxedLoader {
        .one { [isOptional] in BoxedContent(try await loader(LoadContext($0)), isOptional: isOptional) }
    }

    @inlinable
    func box(loaderOfKey loader: @escaping @Sendable (Key, LoadContext<Value>) async throws -> Value) -> BoxedLoader {
        .one { [isOptional] in BoxedContent(try await loader($0.key.unboxed(), LoadContext($0)), isOptional: isOptional)
        }
    }

    @inlinable
    func box(loaderOfBatches loader: @escaping Cache<Key, Value>.BatchLoader) -> BoxedLoader {
        .batch { [isOptional] running in
            let keys = running.keys.map { $0.unboxed(as: Key.self) }
            let values = try await loader(keys, LoadContext(running))
            return keys.map { key in values[key].map { BoxedContent($0, isOptional: isOptional) } ?? .notFound }
        }
    }
}
