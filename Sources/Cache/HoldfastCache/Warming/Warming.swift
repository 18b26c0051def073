// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension SharedCache {
    /// Reads or loads entries before they are asked for, for example before a service reports that it is ready.
    ///
    /// ```swift
    /// try await products.warm(.lastRun, keysPerSecond: 1000) { ids in try await database.products(ids) }
    /// ```
    ///
    /// Entries in the shared tier are copied to memory without calling the loader; only the other keys are loaded. A
    /// key that cannot be loaded is counted, and does not end the work. Negative entries are not stored. The tags that
    /// the usual loader of a key would set are unknown, so the invalidation of any tag makes the loaded entries
    /// invalid.
    ///
    /// - Parameters:
    ///   - source: The keys.
    ///   - keysPerSecond: The highest rate, to spare the source; `nil` for no limit.
    ///   - onProgress: Called after each 100 keys.
    ///   - loader: Loads the missing values. Keys that are missing in the result have no value.
    /// - Returns: The numbers at the end.
    /// - Throws: ``CacheError`` if the source is not valid or the tier does not return the keys, or `CancellationError`.
    @discardableResult
    public func warm(
        _ source: WarmingSource<Key>,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in },
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> WarmingProgress {
        try await self.warm(source, keysPerSecond: keysPerSecond, onProgress: onProgress, using: .batch(loader))
    }

    /// Reads entries, or loads them with their usual loader, before they are asked for, eight at a time.
    ///
    /// ```swift
    /// try await products.warm(.range(1...5000)) { id, context in
    ///     let product = try await database.product(id)
    ///     context.tags = ["brand/\(product.brand)"]
    ///     return product
    /// }
    /// ```
    ///
    /// Each entry is the one that a read with this loader and these options makes, with its tags and lifetime. A key that
    /// cannot be loaded is counted, and does not end the work.
    ///
    /// - Parameters:
    ///   - source: The keys.
    ///   - options: The options that reads of these keys pass; `nil` for the cache's options.
    ///   - keysPerSecond: The highest rate, to spare the source; `nil` for no limit.
    ///   - onProgress: Called after each 100 keys.
    ///   - loader: Loads the value of one key; throws ``NotFound`` when there is none.
    /// - Returns: The numbers at the end.
    /// - Throws: ``CacheError`` if the source is not valid or the tier does not return the keys, or `CancellationError`.
    @discardableResult
    public func warm(
        _ source: WarmingSource<Key>,
        options: CacheOptions? = nil,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in },
        loader: @escaping @Sendable (Key, LoadContext<Value>) async throws -> Value
    ) async throws -> WarmingProgress {
        try await self.warm(source, keysPerSecond: keysPerSecond, onProgress: onProgress, using: .each(loader, options))
    }

    func warm(
        _ source: WarmingSource<Key>,
        keysPerSecond: Int?,
        onProgress: (WarmingProgress) -> Void,
        using loader: WarmOperation<Key, Value>.Loader
    ) async throws -> WarmingProgress {
        var operation = try WarmOperation(for: self.memory, keysPerSecond: keysPerSecond, loader: loader)
        switch source.kind {
        case .keys, .range, .pattern: try await operation.run(source, onProgress: onProgress)
        case .lastRun: try await operation.run(.keys(self.savedKeys()), onProgress: onProgress)
        case .mostUsed(let limit):
            try await operation.run(.keys(self.mostUsedKeys(limit: limit)), onProgress: onProgress)
        case .prefix(let prefix):
            var cursor: String?
            repeat {
                let (name, last) = (self.name, cursor)
                let page = try await self.tierClient.tier.ask(.read) {
                    try await $0.keys(in: name, prefix: prefix, after: last)
                }
                let keys = page.keys.compactMap { Key(cacheKey: $0) }
                try await operation.run(page: keys, onProgress: onProgress)
                cursor = page.next
            } while cursor != nil
        }
        var progress = operation.progress
        progress.total = progress.keys
        return progress
    }

    // MARK: - The keys of the last run

    /// The cache in the tier that has the keys of the last run, and the usage of keys.
    var savedKeysName: String { self.name + "#keys" }

    /// Saves the keys in the memory of this process, for ``WarmingSource/lastRun`` of the next one.
    ///
    /// Call it from time to time, or when a service stops. The last call counts, of whichever process.
    ///
    /// - Parameter limit: The largest number of keys. Beyond it, or beyond 1 MiB of text, some keys are left out.
    /// - Returns: The number of saved keys.
    /// - Throws: ``CacheError``.
    @discardableResult
    public func saveKeys(limit: Int = 10_000) async throws -> Int {
        var names: [String] = []
        var size = 0
        let keys = self.memory.shards.lazy.flatMap { shard in shard.withLock { $0.keys } }
        for key in keys.prefix(max(0, limit)) {
            let name = key.name
            size += name.utf8.count + 3
            guard size <= CacheLimits.defaultMaximumValue else { break }
            names.append(name)
        }
        let payload = try JSONCacheCodec<[String]>().encode(names)
        let write = TierWrite(key: "last-run", payload: payload, timeToLive: CacheLimits.longestLife)
        let name = self.savedKeysName
        _ = try await self.tierClient.tier.ask(.write) { try await $0.write([write.expendable], in: name) }
        return names.count
    }

    private func savedKeys() async throws -> [Key] {
        let name = self.savedKeysName
        let entry = try await self.tierClient.tier.ask(.read) { try await $0.read(["last-run"], in: name) }.entries
            .first
        guard let payload = entry?.payload, let names = try? JSONCacheCodec<[String]>().decode(payload[...]) else {
            return []
        }
        return names.compactMap { Key(cacheKey: $0) }
    }
}
