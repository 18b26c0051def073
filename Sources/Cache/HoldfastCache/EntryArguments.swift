// SPDX-License-Identifier: Apache-2.0

// The two options that calls set most often, as arguments.
extension Cache {
    /// Returns the value of a key, and loads it with tags or a lifetime of its own if it is missing.
    ///
    /// An entry that lacks one of the tags counts as missing, so each hit computes them. ``CacheConfiguration/tags`` spares
    /// that work.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - tags: Tags of the entry, in addition to those of the cache.
    ///   - timeToLive: How long the entry is fresh; `nil` for the setting of the cache.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none.
    /// - Returns: The value.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    @_documentation(visibility: internal)
    @inlinable
    @_disfavoredOverload
    public func value(
        for key: Key,
        tags: @autoclosure () -> Set<String> = [],
        timeToLive: Duration? = nil,
        loader: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        let hash = Self.hash(key)
        let tags = tags()
        if case .hit(let value) = self.fastRead(key, hash: hash, at: nil, tags: tags) { return value }
        let options = self.options.with(tags: tags, timeToLive: timeToLive)
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options) { _ in try await loader() }
    }

    /// Returns the values of several keys, and loads the missing ones together, each with tags of its own.
    ///
    /// The tags that a loader sets in its context go to all keys of its call, so that each invalidates them all.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - tags: Returns the tags of the entry of a key, in addition to those of the options.
    ///   - options: Options of the entries; `nil` for the cache's options.
    ///   - loader: Loads the missing values.
    /// - Returns: The values of the keys that have one.
    /// - Throws: As ``LoadingCache/values(for:options:)``.
    @_documentation(visibility: internal)
    @inlinable
    public func values(
        for keys: some Sequence<Key>,
        tags: (Key) -> Set<String>,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> [Key: Value] {
        try await self.readValues(
            for: keys,
            options: options,
            tags: tags,
            loader: KeyLoader { keys, _ in try await loader(keys) }
        )
    }

    /// Stores a value with tags or a lifetime of its own, as ``set(_:for:options:)`` does.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - tags: Tags of the entry, in addition to those of the cache.
    ///   - timeToLive: How long the entry is fresh; `nil` for the setting of the cache.
    /// - Throws: As ``set(_:for:options:)``.
    @_documentation(visibility: internal)
    @_disfavoredOverload
    public func set(_ value: Value, for key: Key, tags: Set<String> = [], timeToLive: Duration? = nil)
        throws(CacheError)
    {
        try self.set(value, for: key, options: self.options.with(tags: tags, timeToLive: timeToLive))
    }
}

extension AsyncCache {
    /// Returns the value of a key, and loads it with tags or a lifetime of its own if it is missing.
    ///
    /// An entry that lacks one of the tags counts as missing, so each hit computes them. ``CacheConfiguration/tags`` spares
    /// that work.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - tags: Tags of the entry, in addition to those of the cache.
    ///   - timeToLive: How long the entry is fresh; `nil` for the setting of the cache.
    ///   - loader: Loads the value; throws ``NotFound`` when there is none.
    /// - Returns: The value.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    @_documentation(visibility: internal)
    @inlinable
    @_disfavoredOverload
    public func value(
        for key: Key,
        tags: @autoclosure () -> Set<String> = [],
        timeToLive: Duration? = nil,
        loader: @escaping @Sendable () async throws -> Value
    ) async throws -> Value {
        try await self.memory.value(for: key, tags: tags(), timeToLive: timeToLive, loader: loader)
    }

    /// Returns the values of several keys, and loads the missing ones together, each with tags of its own.
    ///
    /// The tags that a loader sets in its context go to all keys of its call, so that each invalidates them all.
    ///
    /// - Parameters:
    ///   - keys: The keys.
    ///   - tags: Returns the tags of the entry of a key, in addition to those of the options.
    ///   - options: Options of the entries; `nil` for the cache's options.
    ///   - loader: Loads the missing values.
    /// - Returns: The values of the keys that have one.
    /// - Throws: As ``LoadingCache/values(for:options:)``.
    @_documentation(visibility: internal)
    @inlinable
    public func values(
        for keys: some Sequence<Key>,
        tags: (Key) -> Set<String>,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> [Key: Value] {
        try await self.memory.values(for: keys, tags: tags, options: options, loader: loader)
    }

    /// Stores a value with tags or a lifetime of its own, as ``set(_:for:options:)`` does.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - tags: Tags of the entry, in addition to those of the cache.
    ///   - timeToLive: How long the entry is fresh; `nil` for the setting of the cache.
    /// - Throws: As ``set(_:for:options:)``.
    @_documentation(visibility: internal)
    @_disfavoredOverload
    public func set(_ value: Value, for key: Key, tags: Set<String> = [], timeToLive: Duration? = nil) async throws {
        try await self.set(value, for: key, options: self.options.with(tags: tags, timeToLive: timeToLive))
    }
}

extension CacheOptions {
    @usableFromInline
    func with(tags: Set<String>, timeToLive: Duration?) -> CacheOptions {
        self.with { options in
            options.tags.formUnion(tags)
            options.timeToLive = timeToLive ?? options.timeToLive
        }
    }
}
