// SPDX-License-Identifier: Apache-2.0

extension LoadingCache where Key: CacheKey {
    /// Reads or loads entries before they are asked for, for example before a service reports that it is ready.
    ///
    /// ```swift
    /// try await products.warm(.range(1...5000), keysPerSecond: 1000)
    /// ```
    ///
    /// Keys are read in batches of 100. Entries in a shared tier are copied to memory, and the other keys are loaded with
    /// the tags and the lifetime that a read gives them. That a key has no value is not stored.
    ///
    /// A key that cannot be loaded is counted, and the work goes on. If a whole batch fails, or all of several keys, the source
    /// is probably down, and the call throws. It does so too when no load has ended during a whole `hardTimeout`.
    ///
    /// Change feeds invalidate entries when they begin, so the call first waits for those that
    /// the cache follows, at most for ``CacheServiceConfiguration/startupTimeout``.
    ///
    /// - Parameters:
    ///   - source: The keys; a local cache takes a list, a range or a pattern.
    ///   - keysPerSecond: The highest rate, to spare the source; `nil` for no limit.
    ///   - onProgress: Called after each batch.
    /// - Returns: The numbers at the end.
    /// - Throws: ``CacheError`` if the source is not valid or the tier does not return the keys; the error of a key when
    ///   a whole batch has failed; or `CancellationError`.
    @discardableResult
    public func warm(
        _ source: WarmingSource<Key>,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in }
    ) async throws -> WarmingProgress {
        try await WarmOperation(for: self.memory, keysPerSecond: keysPerSecond, loader: self.loader)
            .run(source, onProgress: onProgress)
    }
}
