// SPDX-License-Identifier: Apache-2.0

/// How the keys of a cache are used, as observed for some time.
///
/// ```swift
/// let patterns = try await products.observeAccess(for: .seconds(60))
/// for estimate in patterns.hitRatios { print("\(estimate.factor) of the memory: \(estimate.hitRatio)") }
/// ```
public struct AccessPatterns<Key: Hashable & Sendable>: Sendable {
    /// A key that is read often.
    public struct HotKey: Sendable, Hashable {
        /// The key.
        public let key: Key
        /// Its share of all reads, 0 to 1.
        public let share: Double
    }

    /// The hit ratio that a cache of another size would have.
    public struct Estimate: Sendable, Hashable {
        /// The capacity, as a multiple of the present one.
        public let factor: Double
        /// The fraction of reads that would hit, 0 to 1.
        public let hitRatio: Double
    }

    /// The number of reads.
    public let reads: Int
    /// The estimated number of different keys that were read: the working set.
    public let keys: Int
    /// The fraction of these keys that were read only once, 0 to 1.
    ///
    /// They gain nothing from the cache.
    public let singleReads: Double
    /// The keys with more than a hundredth of all reads, at most ten, the most frequent one first.
    public let hotKeys: [HotKey]
    /// The hit ratios for capacities from a quarter to eight times the present one.
    ///
    /// They apply to the eviction policy of the cache. Entries that expire or are invalidated are not taken into account,
    /// so they show what memory can bring at most.
    public let hitRatios: [Estimate]
}

extension Cache {
    /// Observes for some time which keys are read.
    ///
    /// Reads take slightly longer meanwhile. The estimates come from a sample of the keys, and need some thousand reads.
    ///
    /// - Parameter duration: How long to observe. A cache that was just filled needs as long as its entries live.
    /// - Returns: What was observed.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the cache is being observed already, or
    ///   `CancellationError`.
    public func observeAccess(for duration: Duration) async throws -> AccessPatterns<Key> {
        let present = self.statistics()
        let weight = present.count > 0 ? max(1, present.weight / present.count) : 1
        let sample = AccessSample<Key>(capacity: max(1, present.capacity / weight), eviction: self.typed.eviction)
        guard self.typed.observation.begin(sample) else {
            throw CacheError(.invalidArgument, "the reads of cache '\(self.name)' are being observed already")
        }
        defer { self.typed.observation.end() }
        try await self.core.clock.sleep(for: duration)
        return sample.patterns
    }
}

extension AsyncCache {
    /// Observes for some time which keys this process reads; see ``Cache/observeAccess(for:)``.
    ///
    /// - Parameter duration: How long to observe.
    /// - Returns: What was observed. The hit ratios are those of the memory of this process.
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument`` if the cache is being observed already, or
    ///   `CancellationError`.
    public func observeAccess(for duration: Duration) async throws -> AccessPatterns<Key> {
        try await self.memory.observeAccess(for: duration)
    }
}
