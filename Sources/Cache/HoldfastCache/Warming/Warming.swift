// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

extension SharedCache {
    /// The number of keys that are loaded together.
    private static var warmingBatch: Int { 100 }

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
    /// - Throws: ``CacheError`` if the tier does not return the keys, or `CancellationError`.
    @discardableResult
    public func warm(
        _ source: WarmingSource<Key>,
        keysPerSecond: Int? = nil,
        onProgress: (WarmingProgress) -> Void = { _ in },
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> WarmingProgress {
        guard keysPerSecond ?? 1 > 0 else {
            throw CacheError(.invalidArgument, "keysPerSecond is \(keysPerSecond ?? 0); it must be 1 or more")
        }
        var progress = WarmingProgress()
        func load(_ keys: [Key]) async throws {
            let clock = self.memory.service.clock.sleeper
            let start = clock.now
            do {
                progress.values += try await AccessContext.$isAhead.withValue(true) {
                    try await self.values(for: keys, loader: loader).count
                }
            } catch {
                if error is CancellationError || Task.isCancelled { throw error }
                progress.failures += keys.count
            }
            progress.keys += keys.count
            onProgress(progress)
            guard let keysPerSecond else { return }
            try await clock.sleep(until: start.advanced(by: .seconds(keys.count) / keysPerSecond), tolerance: nil)
        }
        func loadAll(_ keys: [Key]) async throws {
            progress.total = keys.count
            for batch in keys.chunked(by: Self.warmingBatch) { try await load(batch) }
        }
        switch source.kind {
        case .keys(let keys): try await loadAll(keys)
        case .lastRun: try await loadAll(self.savedKeys())
        case .mostUsed(let limit): try await loadAll(self.mostUsedKeys(limit: limit))
        case .prefix(let prefix):
            var cursor: String?
            repeat {
                let (name, last) = (self.name, cursor)
                let page = try await self.tierClient.tier.ask(.read) {
                    try await $0.keys(in: name, prefix: prefix, after: last)
                }
                let keys = page.keys.compactMap { self.tierClient.keyNamed($0) }
                for batch in keys.chunked(by: Self.warmingBatch) { try await load(batch) }
                cursor = page.next
            } while cursor != nil
            progress.total = progress.keys
        }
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
            let name = self.tierClient.keyName(key)
            size += name.utf8.count + 3
            guard size <= CacheLimits.defaultMaximumValue else { break }
            names.append(name)
        }
        let payload = try JSONCacheCodec<[String]>().encode(names)
        let write = TierWrite(key: "last-run", payload: payload, timeToLive: CacheLimits.longestLife)
        let name = self.savedKeysName
        _ = try await self.tierClient.tier.ask(.write) { try await $0.write([write], in: name) }
        return names.count
    }

    private func savedKeys() async throws -> [Key] {
        let name = self.savedKeysName
        let entry = try await self.tierClient.tier.ask(.read) { try await $0.read(["last-run"], in: name) }.entries
            .first
        guard let payload = entry?.payload, let names = try? JSONCacheCodec<[String]>().decode(payload[...]) else {
            return []
        }
        return names.compactMap { self.tierClient.keyNamed($0) }
    }
}
