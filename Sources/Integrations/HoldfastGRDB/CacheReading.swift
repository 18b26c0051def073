// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache

extension Cache {
    /// Returns the value of a key, and loads it from a database if it is missing.
    ///
    /// ```swift
    /// let product = try await products.value(for: 42, from: database) { db in
    ///     guard let product = try db.fetchOne(Product.filter(id: 42)) else { throw NotFound() }
    ///     return product
    /// }
    /// ```
    ///
    /// The entry is invalidated when a transaction is committed that changes a table from which the closure has read.
    /// See ``ObservedDatabase``.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - database: The database.
    ///   - options: The options of the entry, or `nil` for the options of the cache.
    ///   - fetch: Reads the value in one transaction. It throws `NotFound` if there is none.
    /// - Returns: The value.
    /// - Throws: The errors of `value(for:options:loader:)`, or `CacheError` with code `invalidArgument` if the
    ///   database does not invalidate this cache or does not observe a table that the closure reads.
    public func value(
        for key: Key,
        from database: ObservedDatabase,
        options: CacheOptions? = nil,
        fetch: @escaping @Sendable (TaggingReader) throws -> Value
    ) async throws -> Value {
        try await self.value(for: key, options: options) { try await database.load($0, fetch: fetch) }
    }
}

extension AsyncCache {
    /// Returns the value of a key from memory or the tier, and loads it from a database if it is missing.
    ///
    /// All processes that write to the database must observe it. The entry is invalidated in all processes soon after a
    /// transaction is committed that changes a table from which the closure has read. See ``ObservedDatabase``.
    ///
    /// - Parameters:
    ///   - key: The key.
    ///   - database: The database.
    ///   - options: The options of the entry, or `nil` for the options of the cache.
    ///   - fetch: Reads the value in one transaction. It throws `NotFound` if there is none.
    /// - Returns: The value.
    /// - Throws: The errors of `value(for:options:loader:)`, or `CacheError` with code `invalidArgument` if the
    ///   database does not invalidate this cache or does not observe a table that the closure reads.
    public func value(
        for key: Key,
        from database: ObservedDatabase,
        options: CacheOptions? = nil,
        fetch: @escaping @Sendable (TaggingReader) throws -> Value
    ) async throws -> Value {
        try await self.value(for: key, options: options) { try await database.load($0, fetch: fetch) }
    }
}
