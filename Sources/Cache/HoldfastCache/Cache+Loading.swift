// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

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
    ///     apply to the entry. ``CacheOptions/softTimeout``, ``CacheOptions/abandonment`` and, once the load has timed
    ///     out, ``CacheOptions/hardTimeout`` apply to each caller.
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
        let hash = Self.hash(key)
        if case .hit(let value) = self.fastRead(key, hash: hash, at: options?.consistency, tags: options?.tags) {
            return value
        }
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options, loader: loader)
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
    ) -> Shard.FastRead {
        guard level ?? self.options.consistency == .memory, !(self.hasTier && self.isReadUnderLock) else {
            self.observe(key, hash: hash)
            return .slowPath
        }
        let reader = FastReader(countsMisses: false, function: function, tags: tags)
        return self.fastRead(key, hash: hash, revalidateBelow: self.generations.revalidateBelow, by: reader)
    }

    @usableFromInline
    func valueOnSlowPath(
        for key: Key,
        hash: UInt64,
        options: CacheOptions?,
        loader: @escaping Loader
    ) async throws -> Value {
        let read = self.read(key, hash: hash, options: options ?? self.options, loader: loader)
        if options != nil || !read.ownTags.isEmpty { try read.options.validate() }
        return try await read.content().get(as: Value.self)
    }

    /// Prepares the read of a key, from where on nothing is generic.
    func read(_ key: Key, hash: UInt64, options: CacheOptions, loader: @escaping Loader) -> KeyRead {
        var read = KeyRead(cache: self, key: self.box(key, hash: hash), options: options) { running in
            [self.box(value: try await loader(LoadContext(running)))]
        }
        if !self.keyTags.isEmpty { read.ownTags = self.keyTags(key) }
        return read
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
        let hash = Self.hash(key)
        let required = tags.map { options?.tags.union($0) ?? $0 } ?? options?.tags
        if case .hit(let value) = self.fastRead(key, hash: hash, at: options?.consistency, tags: required) {
            return value
        }
        let options = self.merged(options, tags: tags, timeToLive: timeToLive)
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options) { _ in try await loader() }
    }

    /// Returns the options of a call with its other arguments; `nil` if it has none.
    @usableFromInline
    func merged(_ given: CacheOptions?, tags: Set<String>?, timeToLive: Duration?) -> CacheOptions? {
        guard tags != nil || timeToLive != nil else { return given }
        return (given ?? self.options).with { options in
            options.tags.formUnion(tags ?? [])
            options.timeToLive = timeToLive ?? options.timeToLive
        }
    }

    /// Returns the value of a key, with a loader that is told the key.
    @inlinable
    @inline(__always)
    func value(for key: Key, options: CacheOptions?, using loader: @autoclosure () -> KeyLoader<Key, Value>)
        async throws
        -> Value
    {
        let hash = Self.hash(key)
        if case .hit(let value) = self.fastRead(key, hash: hash, at: options?.consistency, tags: options?.tags) {
            return value
        }
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options, using: loader())
    }

    @usableFromInline
    func valueOnSlowPath(for key: Key, hash: UInt64, options: CacheOptions?, using loader: KeyLoader<Key, Value>)
        async throws -> Value
    {
        try await self.valueOnSlowPath(for: key, hash: hash, options: options) {
            try await loader.value(of: key, context: $0)
        }
    }

    // MARK: - Several keys

    /// Takes the fresh values from memory, and passes only the other keys on.
    @inlinable
    func readValues(
        for keys: some Sequence<Key>,
        options: CacheOptions?,
        loader: KeyLoader<Key, Value>
    ) async throws -> [Key: Value] {
        try options?.validate()
        var values = [Key: Value](minimumCapacity: keys.underestimatedCount)
        var others: Set<Key> = []
        let level = options?.consistency
        let tags = options?.tags
        for key in keys {
            if case .hit(let value) = self.fastRead(key, hash: Self.hash(key), at: level, tags: tags) {
                values.updateValue(value, forKey: key)
            } else {
                others.insert(key)
            }
        }
        if others.isEmpty {
            if !loader.takesOneKey { self.batchSurplus.count(hits: values.count) }
            return values
        }
        try await self.addValues(for: others, to: &values, options: options ?? self.options, loader: loader)
        return values
    }

    @usableFromInline
    func addValues(
        for keys: Set<Key>,
        to values: inout [Key: Value],
        options: CacheOptions,
        loader: KeyLoader<Key, Value>
    ) async throws {
        let contents = try await self.readBatch(of: keys, beside: values.count, options: options, loader: loader) {
            try await $0.contents(of: $1, tags: self.tags(of:))
        }
        for (key, content) in contents where content.hasValue {
            values.updateValue(try content.get(as: Value.self), forKey: key.unboxed())
        }
    }

    /// Reads or loads keys before they are asked for, which is not observed as their use and stores no absence.
    ///
    /// - Returns: For each key, whether it has a value, or its error.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/notRunning``, or `CancellationError`.
    func loadAhead(_ keys: Set<Key>, options: CacheOptions, isWarming: Bool, loader: KeyLoader<Key, Value>) async throws
        -> [Key: Result<Bool, any Error>]
    {
        // Whatever later reads ask for, a value that is there needs no load, and a stale one is of no use.
        let options = options.with {
            $0.consistency = .memory
            $0.softTimeout = nil
        }
        return try await self.readBatch(of: keys, beside: 0, options: options, loader: loader) { read, keys in
            read.isPrefetch = true
            read.isWarming = isWarming
            let contents = try await read.contents(of: keys, tags: self.tags(of:))
            var results: [Key: Result<Bool, any Error>] = [:]
            for (key, content) in contents { results[key.unboxed()] = .success(content.hasValue) }
            for (key, error) in read.failures { results[key.unboxed()] = .failure(error) }
            return results
        }
    }

    /// Prepares the read of keys beside the hits of a call, runs it, and counts which calls of the loader it has spared.
    private func readBatch<Answer>(
        of keys: Set<Key>,
        beside hits: Int,
        options: CacheOptions,
        loader: KeyLoader<Key, Value>,
        run: (inout BatchRead, [BoxedKey]) async throws -> Answer
    ) async throws -> Answer {
        let loaded = Atomic(0)
        defer {
            let loaded = loaded.load(ordering: .relaxed)
            if !loader.takesOneKey { self.batchSurplus.count(hits: hits, others: keys.count, loaded: loaded) }
        }
        var read = BatchRead(cache: self, options: options) { running in
            loaded.add(running.loads.count, ordering: .relaxed)
            return try await loader.contents(of: running, in: self)
        }
        read.takesOneKey = loader.takesOneKey
        return try await run(&read, keys.map { self.box($0) })
    }
}
