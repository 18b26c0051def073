// SPDX-License-Identifier: Apache-2.0

/// A read-through cache: a local or shared cache together with its loader.
///
/// ```swift
/// let products = try caches.cache("products", of: Product.self, keyedBy: Int.self)
///     .withLoader { id in try await database.product(id) }
/// let product = try await products.value(for: 42)
/// ```
///
/// Each call is the call of the same name of the ``Cache`` or ``SharedCache``, with its guarantees and errors. For the
/// calls that this type lacks, keep that cache too.
public final class LoadingCache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    /// The loader as the user has given it.
    enum Loader: Sendable {
        case one(@Sendable (Key, LoadContext<Value>) async throws -> Value)
        case batch(@Sendable ([Key]) async throws -> [Key: Value])
    }

    /// The number of keys of one call that a loader of one key loads at the same time.
    private static var concurrentLoads: Int { 8 }

    @usableFromInline
    let memory: Cache<Key, Value>
    let base: any ChangeableCache<Key, Value>
    let loader: Loader

    init(_ base: any ChangeableCache<Key, Value>, memory: Cache<Key, Value>, loader: Loader) {
        self.base = base
        self.memory = memory
        self.loader = loader
    }

    /// The name of the cache.
    public var name: String { self.memory.name }

    /// Options of entries whose call or loader sets none.
    public var options: CacheOptions { self.memory.options }

    /// Returns the statistics of this process since the cache was created.
    ///
    /// - Returns: The statistics.
    public func statistics() -> CacheStatistics { self.memory.statistics() }

    // MARK: - Reading

    /// Returns the value of a key, and loads it if it is missing.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options.
    /// - Returns: The value.
    /// - Throws: As ``Cache/value(for:options:loader:)-(_,_,Cache<Key,Value>.Loader)``.
    @inlinable
    @inline(__always)
    public func value(for key: Key, options: CacheOptions? = nil) async throws -> Value {
        let hash = Cache<Key, Value>.hash(key)
        let found = self.memory.fastRead(key, hash: hash, at: options?.consistency, tags: options?.tags)
        if case .hit(let value) = found { return value }
        return try await self.valueOnSlowPath(for: key, hash: hash, options: options)
    }

    @usableFromInline
    func valueOnSlowPath(for key: Key, hash: UInt64, options: CacheOptions?) async throws -> Value {
        try await self.memory.valueOnSlowPath(for: key, hash: hash, options: options) { context in
            guard let value = try await self.load([key], context: context)[key] else { throw NotFound() }
            return value
        }
    }

    /// Returns the values of several keys, and loads the missing ones: together, or eight at a time with a loader of
    /// one key.
    ///
    /// - Parameters:
    ///   - keys: The keys, in any order and any number.
    ///   - options: Options of the entries; `nil` for the cache's options.
    /// - Returns: The values of the keys that have one.
    /// - Throws: As ``Cache/values(for:options:loader:)-(_,_,Cache<Key,Value>.BatchLoader)``.
    public func values(for keys: some Sequence<Key>, options: CacheOptions? = nil) async throws -> [Key: Value] {
        guard case .one = self.loader else { return try await self.readTogether(keys, options: options) }
        return try await withThrowingTaskGroup(of: [Key: Value].self) { group in
            var values: [Key: Value] = [:]
            var running = 0
            for key in Set(keys) {
                if let value = self.hit(key, options: options) {
                    values.updateValue(value, forKey: key)
                    continue
                }
                if running == Self.concurrentLoads, let loaded = try await group.next() {
                    values.merge(loaded) { $1 }
                    running -= 1
                }
                group.addTask { try await self.readTogether([key], options: options) }
                running += 1
            }
            for try await loaded in group { values.merge(loaded) { $1 } }
            return values
        }
    }

    private func hit(_ key: Key, options: CacheOptions?) -> Value? {
        // A fast read would count a prefetch as a use.
        guard !self.memory.isPrefetching else { return nil }
        let hash = Cache<Key, Value>.hash(key)
        let found = self.memory.fastRead(key, hash: hash, at: options?.consistency, tags: options?.tags)
        return if case .hit(let value) = found { value } else { nil }
    }

    private func readTogether(_ keys: some Sequence<Key>, options: CacheOptions?) async throws -> [Key: Value] {
        try await self.memory.values(for: keys, options: options) { keys, context in
            try await self.load(keys, context: context)
        }
    }

    /// Calls the loader; a loader of one key gets only the first.
    private func load(_ keys: [Key], context: LoadContext<Value>) async throws -> [Key: Value] {
        RunningLoader.noteUsualLoader()
        switch self.loader {
        case .one(let loader): return [keys[0]: try await loader(keys[0], context)]
        case .batch(let loader): return try await loader(keys)
        }
    }

    // MARK: - Changing

    /// Writes a value to the source and to the cache, as configured by ``CacheConfiguration/writing``.
    ///
    /// - Parameters:
    ///   - value: The value.
    ///   - key: The key.
    ///   - options: Options of the entry in the cache; `nil` for the cache's options.
    /// - Throws: As ``Cache/writeToSource(_:for:options:)`` or ``SharedCache/writeToSource(_:for:options:)``.
    public func writeToSource(_ value: Value, for key: Key, options: CacheOptions? = nil) async throws {
        try await self.base.writeToSource(value, for: key, options: options)
    }

    /// Removes a key from the source and from the cache, as configured by ``CacheConfiguration/writing``.
    ///
    /// - Parameter key: The key.
    /// - Throws: As ``writeToSource(_:for:options:)``.
    public func removeFromSource(_ key: Key) async throws { try await self.base.removeFromSource(key) }

    /// Removes a key from the cache only, so that the next read loads it.
    ///
    /// - Parameter key: The key.
    /// - Throws: For a shared cache, as ``SharedCache/remove(_:)-(Key)``.
    public func remove(_ key: Key) async throws { try await self.base.remove(key) }

    /// Invalidates all entries that carry a tag.
    ///
    /// - Parameter tag: The tag.
    /// - Throws: As ``remove(_:)``.
    public func invalidate(tag: String) async throws { try await self.base.invalidate(tag: tag) }

    /// Removes all entries.
    ///
    /// - Throws: As ``remove(_:)``.
    public func invalidateAll() async throws { try await self.base.invalidateAll() }
}

extension LoadingCache where Key: CacheKey {
    /// Loads entries before they are asked for, with the tags and the lifetime that a read gives them.
    ///
    /// A key that cannot be loaded is counted, and does not end the work.
    ///
    /// - Parameters:
    ///   - source: The keys; a local cache takes a list, a range or a pattern.
    ///   - keysPerSecond: The highest rate, to spare the source; `nil` for no limit.
    ///   - onProgress: Called after each 100 keys.
    /// - Returns: The numbers at the end.
    /// - Throws: ``CacheError`` if the source is not valid or the tier does not return the keys, or `CancellationError`.
    @discardableResult
    public func warm(
        _ source: WarmingSource<Key>,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in }
    ) async throws -> WarmingProgress {
        let loader: WarmOperation<Key, Value>.Loader =
            switch self.loader {
            case .one(let loader): .each(loader, nil)
            case .batch(let loader):
                .batch { keys in
                    RunningLoader.noteUsualLoader()
                    return try await loader(keys)
                }
            }
        if let shared = self.base as? SharedCache<Key, Value> {
            return try await shared.warm(source, keysPerSecond: keysPerSecond, onProgress: onProgress, using: loader)
        }
        var operation = try WarmOperation(for: self.memory, keysPerSecond: keysPerSecond, loader: loader)
        try await operation.run(source, onProgress: onProgress)
        return operation.progress
    }
}

/// The changes that ``Cache`` and ``SharedCache`` have in common.
protocol ChangeableCache<Key, Value>: TaggedCache {
    associatedtype Key
    associatedtype Value

    func writeToSource(_ value: Value, for key: Key, options: CacheOptions?) async throws
    func removeFromSource(_ key: Key) async throws
    func remove(_ key: Key) async throws
    func invalidate(tag: String) async throws
    func invalidateAll() async throws
}

extension Cache: ChangeableCache {}
extension SharedCache: ChangeableCache {}
