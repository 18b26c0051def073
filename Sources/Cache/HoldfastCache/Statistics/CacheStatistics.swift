// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The statistics of a cache since it was created.
///
/// Unless the capacity is in bytes, `bytes` is estimated from up to 1,000 entries. The cache keeps that sample for 10
/// s, or until the number of entries has changed by an eighth of its highest value.
public struct CacheStatistics: Sendable, Hashable {
    /// Reads that found a fresh value.
    public var hits: UInt64 = 0
    /// Reads that found that the key has no value.
    public var negativeHits: UInt64 = 0
    /// Reads that got a stale value.
    public var staleServes: UInt64 = 0
    /// Reads that found nothing.
    public var misses: UInt64 = 0
    /// Misses that joined a load in progress.
    public var joins: UInt64 = 0
    /// Loads that returned a value.
    public var loads: UInt64 = 0
    /// Loads that failed.
    ///
    /// A load that was cancelled counts only if it took a second, or if such loads took a second together and no
    /// loader returned in between.
    public var loadFailures: UInt64 = 0
    /// Loads that were abandoned.
    public var abandonedLoads: UInt64 = 0
    /// Loads whose value was invalidated during the load.
    public var supersededLoads: UInt64 = 0
    /// Loads whose value could not be cached as the loader set it.
    ///
    /// Their time to live was zero or less, or another setting was out of range. The value was cached with valid
    /// settings, or not at all.
    public var adjustedLoads: UInt64 = 0
    /// Loads without the lock that one process should have.
    public var unlockedFills: UInt64 = 0
    /// Reads of the shared tier that found an entry.
    public var tierHits: UInt64 = 0
    /// Reads of the shared tier that found nothing; the further reads of one load do not count.
    public var tierMisses: UInt64 = 0
    /// Calls of the shared tier that failed.
    public var tierFailures: UInt64 = 0
    /// Reads of the shared tier that found an entry which this program cannot read.
    public var unreadable: UInt64 = 0
    /// How many of these were rejected for each reason; entries of other codecs or formats have none.
    public var rejections: [ValueRejection: UInt64] = [:]
    /// How many values of the shared tier each key has decrypted, by the id of the key.
    ///
    /// After a new key writes, the share of the old one shows how far the rotation is.
    public var encryptedReads: [UInt32: UInt64] = [:]
    /// Values that were not written to the shared tier, because they are too large, cannot be encoded, or have invalid
    /// tags.
    public var unshared: UInt64 = 0
    /// Invalidations that did not reach the shared tier.
    public var invalidationFailures: UInt64 = 0
    /// Changes that were written to the source.
    public var writes: UInt64 = 0
    /// Failed attempts to write a change.
    public var writeFailures: UInt64 = 0
    /// Retries of changes.
    public var writeRetries: UInt64 = 0
    /// Changes that were replaced by a later one before they were written.
    public var coalescedWrites: UInt64 = 0
    /// Changes that became dead letters.
    public var parkedWrites: UInt64 = 0
    /// Keys with changes that are not written yet.
    public var pendingWrites = 0
    /// Dead letters.
    public var deadLetters = 0
    /// Durations of loads, including waits for the lock and the tier.
    public var loadTimes = LatencyHistogram()
    /// Durations of loaders, failures included.
    public var loaderTimes = LatencyHistogram()
    /// Durations of reads of the shared tier, failures included.
    public var tierReadTimes = LatencyHistogram()
    /// Durations of writes, removals and invalidations in the shared tier, failures included.
    public var tierWriteTimes = LatencyHistogram()
    /// Durations of waits for the lock of a load.
    public var lockWaitTimes = LatencyHistogram()
    /// The time of all attempts to get the lock of a load.
    var claimTime = Duration.zero
    var spared = SparedLoads()
    /// Statistics by groups of keys; empty without ``CacheConfiguration/group``.
    public var groups: [String: CacheGroupStatistics] = [:]
    /// Entries that were evicted.
    public var evictions: UInt64 = 0
    /// Evicted entries that were too heavy for a shard of the memory (``CacheConfiguration/shards``), and were never
    /// stored.
    public var tooHeavy: UInt64 = 0
    /// Entries that expired.
    public var expirations: UInt64 = 0
    /// Entries that were removed or invalidated.
    public var invalidations: UInt64 = 0
    /// Entries in memory.
    public var count = 0
    /// The total weight of the entries in memory.
    public var weight = 0
    /// The largest weight that the memory holds; each entry weighs 1 unless the cache has a weigher or a capacity in bytes.
    public var capacity = 0
    /// The estimated memory of the entries.
    ///
    /// With a capacity in bytes, the sum of all entries. Otherwise it comes from a sample of about 1,000 entries, which is
    /// taken again after 10 s, or when the number of entries has changed by an eighth of its highest value.
    public var bytes = 0
    /// What ``capacity`` counts.
    var unit = CacheCapacity.Unit.entries

    /// The capacity, if it is in bytes.
    public var capacityBytes: Int? { self.unit == .bytes ? self.capacity : nil }

    /// The fraction of reads that got a fresh value, or learned that the key has none; 0 before the first read.
    public var hitRatio: Double {
        let found = Double(self.hits + self.negativeHits)
        let all = found + Double(self.misses) + Double(self.staleServes)
        return all == 0 ? 0 : found / all
    }

    /// The statistics of each layer: memory, the tier, and the loader.
    public var layers: [CacheLayerStatistics] {
        [
            CacheLayerStatistics(
                layer: .memory,
                hits: self.hits &+ self.negativeHits &+ self.staleServes,
                misses: self.misses
            ),
            CacheLayerStatistics(
                layer: .tier,
                hits: self.tierHits,
                misses: self.tierMisses,
                failures: self.tierFailures,
                times: self.tierReadTimes
            ),
            CacheLayerStatistics(
                layer: .loader,
                hits: self.loads,
                failures: self.loadFailures,
                times: self.loaderTimes
            ),
        ]
    }
}

/// The statistics of one layer of a cache.
public struct CacheLayerStatistics: Sendable, Hashable {
    /// A layer, in the order in which a read uses them.
    public enum Layer: String, Sendable, Hashable, CaseIterable {
        case memory, tier, loader
    }

    /// The layer.
    public var layer: Layer
    /// Requests that the layer answered.
    public var hits: UInt64 = 0
    /// Requests for which the layer had nothing.
    public var misses: UInt64 = 0
    /// Requests that failed.
    public var failures: UInt64 = 0
    /// Durations of requests; empty for memory, which is not measured.
    public var times = LatencyHistogram()
}

/// A histogram of durations.
///
/// Its buckets grow by a quarter, so a quantile is accurate within 12 %.
public struct LatencyHistogram: Sendable, Hashable {
    /// The buckets reach from 1 µs to more than an hour.
    private static let buckets = 100
    private var counts: [UInt64] = []
    /// The number of durations.
    public private(set) var count: UInt64 = 0
    /// The sum of all durations.
    public private(set) var total: Duration = .zero
    /// The longest duration.
    public private(set) var longest: Duration = .zero

    /// Creates an empty histogram.
    public init() {}

    /// Adds a duration.
    public mutating func record(_ duration: Duration) {
        if self.counts.isEmpty { self.counts = Array(repeating: 0, count: Self.buckets) }
        let microseconds = Double(duration.nanoseconds) / 1000
        var (bucket, bound) = (0, 1.0)
        while bound < microseconds, bucket < Self.buckets - 1 {
            bound *= 1.25
            bucket += 1
        }
        self.counts[bucket] += 1
        self.count += 1
        self.total += duration
        self.longest = max(self.longest, duration)
    }

    /// A bucket of a histogram.
    public struct Bucket: Sendable, Hashable {
        /// The upper bound.
        ///
        /// The last bucket may have longer durations.
        public let upTo: Duration
        /// The number of durations.
        public let count: UInt64
    }

    /// The buckets that are not empty, the shortest durations first.
    public var buckets: [Bucket] {
        var bound = 1.0
        return self.counts.compactMap { count in
            defer { bound *= 1.25 }
            return count == 0 ? nil : Bucket(upTo: .nanoseconds(Int64(bound * 1000)), count: count)
        }
    }

    /// Returns a quantile.
    ///
    /// - Parameter part: The fraction, 0 to 1: 0.99 for the 99th percentile.
    /// - Returns: The upper bound of its bucket; zero for an empty histogram.
    public func quantile(_ part: Double) -> Duration {
        let rank = UInt64((Double(self.count) * min(max(part, 0), 1)).rounded(.up))
        var (seen, bound) = (UInt64(0), 1.0)
        for count in self.counts {
            seen += count
            if seen >= rank, seen > 0 { return min(.nanoseconds(Int64(bound * 1000)), self.longest) }
            bound *= 1.25
        }
        return self.longest
    }
}
