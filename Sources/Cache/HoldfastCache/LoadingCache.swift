// SPDX-License-Identifier: Apache-2.0

/// A read-through cache: a local or shared cache together with its loader.
///
/// ```swift
/// let products = try caches.sharedCache("products", of: Product.self, keyedBy: Int.self)
///     .withLoader { id in try await database.product(id) }
/// let product = try await products.value(for: 42)
/// try await products.expire(42)
/// ```
///
/// It has all calls of its cache, which ``AsyncCache`` lists, and the guarantees of that ``Cache`` or ``SharedCache``.
public final class LoadingCache<Key: Hashable & Sendable, Value: Sendable>: AsyncCache {
    /// The entries of the cache.
    @_documentation(visibility: internal)
    public let storage: CacheStorage<Key, Value>
    @usableFromInline
    let loader: BoxedLoader

    @usableFromInline
    init(_ memory: Cache<Key, Value>, loader: BoxedLoader, setsTags: Bool = false) {
        if setsTags { memory.typed.noteLoaderWithTags() }
        self.loader = loader
        self.storage = CacheStorage(memory: memory, loader: self.loader)
    }

    /// Returns the value of a key, and loads it if it is missing.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - options: Options of the entry; `nil` for the cache's options.
    /// - Returns: The value.
    /// - Throws: As ``Cache/value(for:options:loader:)``.
    @inlinable
    @inline(__always)
    public func value(for key: Key, options: CacheOptions? = nil) async throws -> Value {
        try await self.storage.memory.value(for: key, options: options, using: self.loader)
    }

    /// Returns the values of several keys, and loads the missing ones.
    ///
    /// A shared cache reads the tier once for all keys. A loader of batches then gets the keys that nobody else is loading,
    /// and a loader of one key gets them eight at a time. Each key still has a load of its own, which other callers join.
    ///
    /// One ``CacheOptions/softTimeout`` and one ``CacheOptions/hardTimeout`` cover the call. They end only its wait: a load
    /// that has begun has a `hardTimeout` of its own, and its value is stored.
    ///
    /// - Parameters:
    ///   - keys: The keys, in any order and any number.
    ///   - options: Options of the entries; `nil` for the cache's options.
    /// - Returns: The values of the keys that have one.
    /// - Throws: As ``value(for:options:)``, when any of the keys cannot be read.
    @inlinable
    public func values(for keys: some Sequence<Key>, options: CacheOptions? = nil) async throws -> [Key: Value] {
        try await self.storage.memory.readValues(for: keys, options: options, loader: self.loader)
    }

    /// Loads a key now, whether its entry is fresh or not, and replaces the entry.
    ///
    /// Other readers get the old value meanwhile, and it stays if the load fails. This is a read at the level
    /// ``CacheOptions/Consistency/source``.
    ///
    /// - Parameter key: The key.
    /// - Returns: The value of a load that began after the call.
    /// - Throws: As ``value(for:options:)``.
    @discardableResult
    public func refresh(_ key: Key) async throws -> Value {
        try await self.value(for: key, options: self.options.with { $0.consistency = .source })
    }
}
