// SPDX-License-Identifier: Apache-2.0

extension Cache {
    /// Gives the cache a loader of one key, so that reads need none.
    ///
    /// - Parameter loader: Loads the value of a key; throws ``NotFound`` when there is none.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withLoader(_ loader: @escaping @Sendable (Key) async throws -> Value) -> LoadingCache<Key, Value> {
        LoadingCache(self, loader: self.typed.box(loaderOfKey: { key, _ in try await loader(key) }))
    }

    /// Gives the cache a loader of one key that may set how its value is cached.
    ///
    /// - Parameter loader: Loads the value of a key; throws ``NotFound`` when there is none.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withLoader(_ loader: @escaping @Sendable (Key, LoadContext<Value>) async throws -> Value)
        -> LoadingCache<Key, Value>
    {
        LoadingCache(self, loader: self.typed.box(loaderOfKey: loader), setsTags: true)
    }

    /// Gives the cache a loader of several keys, so that reads need none.
    ///
    /// - Parameter loader: Loads the missing values of a read. Keys that are missing in the result have no value.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withBatchLoader(_ loader: @escaping @Sendable ([Key]) async throws -> [Key: Value])
        -> LoadingCache<Key, Value>
    {
        LoadingCache(self, loader: self.typed.box(loaderOfBatches: { keys, _ in try await loader(keys) }))
    }

    /// Gives the cache a loader of several keys that may set how each value is cached.
    ///
    /// - Parameter loader: Loads the missing values of a read; see ``LoadContext/set(timeToLive:tags:for:)``.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withBatchLoader(_ loader: @escaping BatchLoader) -> LoadingCache<Key, Value> {
        LoadingCache(self, loader: self.typed.box(loaderOfBatches: loader), setsTags: true)
    }
}

extension AsyncCache {
    /// Gives the cache a loader of one key, so that reads need none.
    ///
    /// - Parameter loader: Loads the value of a key; throws ``NotFound`` when there is none.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withLoader(_ loader: @escaping @Sendable (Key) async throws -> Value) -> LoadingCache<Key, Value> {
        self.memory.withLoader(loader)
    }

    /// Gives the cache a loader of one key that may set how its value is cached.
    ///
    /// - Parameter loader: Loads the value of a key; throws ``NotFound`` when there is none.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withLoader(_ loader: @escaping @Sendable (Key, LoadContext<Value>) async throws -> Value)
        -> LoadingCache<Key, Value>
    {
        self.memory.withLoader(loader)
    }

    /// Gives the cache a loader of several keys, so that reads need none.
    ///
    /// - Parameter loader: Loads the missing values of a read. Keys that are missing in the result have no value.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withBatchLoader(_ loader: @escaping @Sendable ([Key]) async throws -> [Key: Value])
        -> LoadingCache<Key, Value>
    {
        self.memory.withBatchLoader(loader)
    }

    /// Gives the cache a loader of several keys that may set how each value is cached.
    ///
    /// - Parameter loader: Loads the missing values of a read; see ``LoadContext/set(timeToLive:tags:for:)``.
    /// - Returns: This cache with its loader.
    @inlinable
    public func withBatchLoader(_ loader: @escaping Cache<Key, Value>.BatchLoader) -> LoadingCache<Key, Value> {
        self.memory.withBatchLoader(loader)
    }
}
