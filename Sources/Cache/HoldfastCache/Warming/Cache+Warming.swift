// SPDX-License-Identifier: Apache-2.0

extension Cache where Key: CacheKey {
    /// Loads entries in batches before they are asked for, for example before a service reports that it is ready.
    ///
    /// A key that cannot be loaded is counted, and does not end the work. Negative entries are not stored. The tags that
    /// the usual loader of a key would set are unknown, so the invalidation of any tag makes the loaded entries invalid.
    ///
    /// - Parameters:
    ///   - source: A list, a range or a pattern of keys.
    ///   - keysPerSecond: The highest rate, to spare the source; `nil` for no limit.
    ///   - onProgress: Called after each 100 keys.
    ///   - loader: Loads the missing values. Keys that are missing in the result have no value.
    /// - Returns: The numbers at the end.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, and nothing was loaded; or
    ///   `CancellationError`.
    @discardableResult
    public func warm(
        _ source: WarmingSource<Key>,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in },
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> WarmingProgress {
        var operation = try WarmOperation(for: self, keysPerSecond: keysPerSecond, loader: .batch(loader))
        try await operation.run(source, onProgress: onProgress)
        return operation.progress
    }

    /// Loads entries with their usual loader before they are asked for, eight at a time.
    ///
    /// Each entry is the one that a read with this loader and these options makes, with its tags and lifetime. A key that
    /// cannot be loaded is counted, and does not end the work.
    ///
    /// - Parameters:
    ///   - source: A list, a range or a pattern of keys.
    ///   - options: The options that reads of these keys pass; `nil` for the cache's options.
    ///   - keysPerSecond: The highest rate, to spare the source; `nil` for no limit.
    ///   - onProgress: Called after each 100 keys.
    ///   - loader: Loads the value of one key; throws ``NotFound`` when there is none.
    /// - Returns: The numbers at the end.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``, and nothing was loaded; or
    ///   `CancellationError`.
    @discardableResult
    public func warm(
        _ source: WarmingSource<Key>,
        options: CacheOptions? = nil,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in },
        loader: @escaping @Sendable (Key, LoadContext<Value>) async throws -> Value
    ) async throws -> WarmingProgress {
        var operation = try WarmOperation(for: self, keysPerSecond: keysPerSecond, loader: .each(loader, options))
        try await operation.run(source, onProgress: onProgress)
        return operation.progress
    }
}
