// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// One call of `warm`: reads keys in batches, at a limited rate.
struct WarmOperation<Key: CacheKey, Value: Sendable> {
    /// How missing values are loaded.
    enum Loader {
        /// All keys of a batch at once. Their tags are unknown.
        case batch(@Sendable ([Key]) async throws -> [Key: Value])
        /// One key at a time, as a read does.
        case each(@Sendable (Key, LoadContext<Value>) async throws -> Value, CacheOptions?)
    }

    /// The number of keys that are loaded together, and after which progress is reported.
    private static var batchLength: Int { 100 }
    /// The number of loaders of single keys that run at the same time.
    private static var concurrentLoads: Int { 8 }

    private let cache: Cache<Key, Value>
    private let loader: Loader
    private let keysPerSecond: Int?
    private(set) var progress = WarmingProgress()

    init(for cache: Cache<Key, Value>, keysPerSecond: Int?, loader: Loader) throws(CacheError) {
        guard keysPerSecond ?? 1 > 0 else {
            throw CacheError(.invalidArgument, "keysPerSecond is \(keysPerSecond ?? 0); it must be 1 or more")
        }
        if case .each(_, let options) = loader { try options?.validate() }
        self.cache = cache
        self.loader = loader
        self.keysPerSecond = keysPerSecond
    }

    /// Warms the keys of a source that needs no tier.
    mutating func run(_ source: WarmingSource<Key>, onProgress: (WarmingProgress) -> Void) async throws {
        switch source.kind {
        case .keys(let keys):
            try await self.run(count: keys.count, key: { keys[$0] }, onProgress: onProgress)
        case .range(let count, let limit, let key):
            try Self.check(count, against: limit)
            try await self.run(count: count, key: key, onProgress: onProgress)
        case .pattern(let text, let limit):
            let pattern = try KeyPattern(text)
            try Self.check(pattern.count, against: limit)
            try await Self.checkKeys(of: pattern)
            try await self.run(count: pattern.count, key: { Key(cacheKey: pattern[$0]) }, onProgress: onProgress)
        case .prefix, .lastRun, .mostUsed:
            throw CacheError(
                .invalidArgument,
                "cache '\(self.cache.name)' has no tier that could name keys; warm it by .keys, .range or .pattern"
            )
        }
    }

    /// Warms some of an unknown number of keys.
    mutating func run(page keys: [Key], onProgress: (WarmingProgress) -> Void) async throws {
        for batch in keys.chunked(by: Self.batchLength) { try await self.warm(batch, onProgress: onProgress) }
    }

    private static func check(_ count: Int, against limit: Int) throws(CacheError) {
        guard count <= limit, count < .max else {
            let number = count == .max ? "too many" : "\(count)"
            throw CacheError(.invalidArgument, "there are \(number) keys to warm, and the limit is \(limit)")
        }
    }

    /// Checks that a pattern makes only valid keys, so that it is warmed whole or not at all.
    private static func checkKeys(of pattern: KeyPattern) async throws {
        guard Key.self != String.self else { return }
        for index in 0..<pattern.count {
            guard Key(cacheKey: pattern[index]) != nil else {
                throw CacheError(.invalidArgument, "'\(pattern[index])' is no key of type \(Key.self)")
            }
            guard index.isMultiple(of: Self.batchLength) else { continue }
            try Task.checkCancellation()
            await Task.yield()
        }
    }

    private mutating func run(count: Int, key: (Int) -> Key?, onProgress: (WarmingProgress) -> Void) async throws {
        self.progress.total = count
        // A broadcast cache is emptied when its bus connects.
        let service = self.cache.service
        if self.cache.peers != nil { await service.bus?.awaitListening(for: service.configuration.startupTimeout) }
        for start in stride(from: 0, to: count, by: Self.batchLength) {
            let batch = (start..<start + min(Self.batchLength, count - start)).compactMap(key)
            try await self.warm(batch, onProgress: onProgress)
        }
    }

    private mutating func warm(_ keys: [Key], onProgress: (WarmingProgress) -> Void) async throws {
        try Task.checkCancellation()
        let clock = self.cache.service.clock.sleeper
        let start = clock.now
        let result =
            switch self.loader {
            case .batch(let loader): try await self.readTogether(keys, loader: loader)
            case .each(let loader, let options): try await self.readEach(keys, options: options, loader: loader)
            }
        self.progress.keys += keys.count
        self.progress.values += result.values
        self.progress.failures += result.failures
        onProgress(self.progress)
        guard let keysPerSecond else { return }
        try await clock.sleep(until: start.advanced(by: .seconds(keys.count) / keysPerSecond), tolerance: nil)
    }

    private func readTogether(
        _ keys: [Key],
        loader: @escaping @Sendable ([Key]) async throws -> [Key: Value]
    ) async throws -> WarmingProgress {
        do {
            let values = try await AccessContext.$isPrefetch.withValue(true) {
                try await self.cache.values(for: keys, loader: loader)
            }
            return WarmingProgress(values: values.count)
        } catch {
            return try Self.failure(of: keys.count, by: error)
        }
    }

    private func readEach(
        _ keys: [Key],
        options: CacheOptions?,
        loader: @escaping @Sendable (Key, LoadContext<Value>) async throws -> Value
    ) async throws -> WarmingProgress {
        // A value that is there needs no warming, whatever the level of later reads.
        let (cache, options) = (self.cache, (options ?? self.cache.options).with { $0.consistency = .memory })
        return try await withThrowingTaskGroup(of: WarmingProgress.self) { group in
            var results: [WarmingProgress] = []
            for (index, key) in keys.enumerated() {
                if index >= Self.concurrentLoads, let result = try await group.next() { results.append(result) }
                group.addTask {
                    try await WarmOperation.read(key, of: cache, options: options, loader: loader)
                }
            }
            for try await result in group { results.append(result) }
            return WarmingProgress(values: results.count { $0.values > 0 }, failures: results.count { $0.failures > 0 })
        }
    }

    /// Reads a key as a caller does, but without counting it among the keys that are used or storing its absence.
    private static func read(
        _ key: Key,
        of cache: Cache<Key, Value>,
        options: CacheOptions,
        loader: @escaping @Sendable (Key, LoadContext<Value>) async throws -> Value
    ) async throws -> WarmingProgress {
        var read = cache.read(key, hash: Cache<Key, Value>.hash(key), options: options) { context in
            RunningLoader.noteUsualLoader()
            return try await loader(key, context)
        }
        read.isPrefetch = true
        do {
            return WarmingProgress(values: try await read.content().hasValue ? 1 : 0)
        } catch {
            return try Self.failure(of: 1, by: error)
        }
    }

    /// Counts keys as failed, unless the caller was cancelled.
    private static func failure(of count: Int, by error: any Error) throws -> WarmingProgress {
        if error is CancellationError || Task.isCancelled { throw error }
        return WarmingProgress(failures: count)
    }
}
