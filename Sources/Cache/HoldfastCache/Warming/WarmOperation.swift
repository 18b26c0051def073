// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// One call of `warm`: reads keys in batches, at a limited rate.
struct WarmOperation<Key: CacheKey, Value: Sendable> {
    /// The number of keys that are read together, and after which progress is reported.
    private static var batchLength: Int { 100 }

    private let cache: Cache<Key, Value>
    private let loader: BoxedLoader
    private let keysPerSecond: Int?
    private var progress = WarmingProgress()
    /// The keys whose loads have timed out since a load last succeeded.
    private var timeoutsInARow = 0

    init(for cache: Cache<Key, Value>, keysPerSecond: Int?, loader: BoxedLoader)
        throws(CacheError)
    {
        guard keysPerSecond ?? 1 > 0 else {
            throw CacheError(.invalidArgument, "keysPerSecond is \(keysPerSecond ?? 0); it must be 1 or more")
        }
        self.cache = cache
        self.loader = loader
        self.keysPerSecond = keysPerSecond
    }

    /// Warms the keys of a source, and returns the numbers at the end.
    consuming func run(_ source: WarmingSource<Key>, onProgress: (WarmingProgress) -> Void) async throws
        -> WarmingProgress
    {
        switch source.kind {
        case .keys(let keys):
            try await self.run(keys, onProgress: onProgress)
        case .range(let count, let limit, let key):
            try Self.check(count, against: limit)
            try await self.run(count: count, key: key, onProgress: onProgress)
        case .pattern(let text, let limit):
            let pattern = try KeyPattern(text)
            try Self.check(pattern.count, against: limit)
            try await Self.checkKeys(of: pattern)
            try await self.run(count: pattern.count, key: { Key(cacheKey: pattern[$0]) }, onProgress: onProgress)
        case .lastRun:
            try await self.run(self.tierThatNamesKeys().savedKeys(), onProgress: onProgress)
        case .mostUsed(let limit):
            try await self.run(self.tierThatNamesKeys().mostUsedKeys(limit: limit), onProgress: onProgress)
        case .prefix(let prefix):
            try await self.run(prefix: prefix, in: self.tierThatNamesKeys().tierClient, onProgress: onProgress)
        }
        self.progress.total = self.progress.keys
        return self.progress
    }

    private func tierThatNamesKeys() throws(CacheError) -> KeyRecords<Key, Value> {
        try KeyRecords(of: self.cache, for: "that could name keys; warm it by .keys, .range or .pattern")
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

    private mutating func run(_ keys: [Key], onProgress: (WarmingProgress) -> Void) async throws {
        try await self.run(count: keys.count, key: { keys[$0] }, onProgress: onProgress)
    }

    private mutating func run(count: Int, key: (Int) -> Key?, onProgress: (WarmingProgress) -> Void) async throws {
        self.progress.total = count
        for start in stride(from: 0, to: count, by: Self.batchLength) {
            let batch = (start..<start + min(Self.batchLength, count - start)).compactMap(key)
            try await self.warm(batch, onProgress: onProgress)
        }
    }

    private mutating func run(prefix: String, in tierClient: TierClient, onProgress: (WarmingProgress) -> Void)
        async throws
    {
        guard tierClient.names == nil else {
            throw CacheError(
                .invalidArgument,
                "cache '\(tierClient.namespace)' is encrypted, so its tier cannot list its keys; warm it by .lastRun or .mostUsed"
            )
        }
        var cursor: String?
        repeat {
            let page = try await tierClient.tier.request(.read) { [cursor] in
                try await $0.keys(in: tierClient.namespace, prefix: prefix, after: cursor)
            }
            for batch in page.keys.compactMap(Key.init(cacheKey:)).chunked(by: Self.batchLength) {
                try await self.warm(batch, onProgress: onProgress)
            }
            cursor = page.next
        } while cursor != nil
    }

    private mutating func warm(_ keys: [Key], onProgress: (WarmingProgress) -> Void) async throws {
        if self.progress.keys == 0 { await self.awaitFirstInvalidations() }
        try Task.checkCancellation()
        let clock = self.cache.core.service.clock.sleeper
        let start = clock.now
        let loads = self.cache.statistics().loads
        let results = try await self.cache.core.loadAhead(
            Set(keys).map { self.cache.typed.box($0) },
            options: self.cache.options,
            isWarming: true,
            loader: self.loader
        )
        let errors = results.compactMap(\.failure)
        let timeouts = errors.filter { ($0 as? CacheError)?.code == .deadline }
        self.timeoutsInARow = self.cache.statistics().loads > loads ? 0 : self.timeoutsInARow + timeouts.count
        self.progress.keys += keys.count
        self.progress.values += results.count { (try? $0.get())?.hasValue == true }
        self.progress.failures += errors.count
        onProgress(self.progress)
        // The few keys that are left at the end, or a single key, may be bad rows.
        let isTelling = keys.count == Self.batchLength || self.progress.failures == self.progress.keys
        if isTelling, errors.count == results.count, errors.count > 1 { throw errors[0] }
        // Keys that were cached do not show that the source answers.
        if self.timeoutsInARow > 1, let timeout = timeouts.first { throw timeout }
        guard let keysPerSecond else { return }
        try await clock.sleep(until: start.advanced(by: .seconds(keys.count) / keysPerSecond), tolerance: nil)
    }

    /// Waits for the bus of a broadcast cache and for change feeds, which invalidate what is older than their start.
    private func awaitFirstInvalidations() async {
        let service = self.cache.core.service
        let timeout = service.configuration.startupTimeout
        if self.cache.isBroadcast { await service.bus?.awaitListening(for: timeout) }
        await self.cache.core.feeds.starting.wait(atMost: timeout, on: service.clock.sleeper)
    }
}

extension Result {
    fileprivate var failure: Failure? { if case .failure(let error) = self { error } else { nil } }
}
