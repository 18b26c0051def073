// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache

extension Cache {
    /// Reads keys with a loader that only this call of a test uses.
    package func values(
        for keys: some Sequence<Key>,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> [Key: Value] {
        try await self.withBatchLoader(loader).values(for: keys, options: options)
    }

    /// Reads keys with a loader that only this call of a test uses, and that may set how its values are cached.
    package func values(for keys: some Sequence<Key>, options: CacheOptions? = nil, loader: @escaping BatchLoader)
        async throws -> [Key: Value]
    {
        try await self.withBatchLoader(loader).values(for: keys, options: options)
    }
}

extension AsyncCache {
    /// Reads keys with a loader that only this call of a test uses.
    package func values(
        for keys: some Sequence<Key>,
        options: CacheOptions? = nil,
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> [Key: Value] {
        try await self.withBatchLoader(loader).values(for: keys, options: options)
    }

    /// Reads keys with a loader that only this call of a test uses, and that may set how its values are cached.
    package func values(
        for keys: some Sequence<Key>,
        options: CacheOptions? = nil,
        loader: @escaping Cache<Key, Value>.BatchLoader
    ) async throws -> [Key: Value] {
        try await self.withBatchLoader(loader).values(for: keys, options: options)
    }
}
