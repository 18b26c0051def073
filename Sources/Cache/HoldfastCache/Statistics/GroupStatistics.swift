// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// The statistics of one group of keys since the cache was created.
public struct CacheGroupStatistics: Sendable, Hashable {
    /// Reads that found a fresh value.
    public var hits: UInt64 = 0
    /// Reads that found that the key has no value.
    public var negativeHits: UInt64 = 0
    /// Reads that found nothing.
    public var misses: UInt64 = 0
    /// Misses that joined a load in progress.
    public var joins: UInt64 = 0
    /// Reads that got a stale value.
    public var staleServes: UInt64 = 0
    /// Loads that returned a value.
    public var loads: UInt64 = 0
    /// Loads that failed.
    public var loadFailures: UInt64 = 0
    /// Durations of loads.
    public var loadTimes = LatencyHistogram()

    /// Creates empty statistics.
    public init() {}
}

/// The statistics by groups of keys; see ``CacheConfiguration/group``.
@usableFromInline
final class GroupTable: Sendable {
    private let group: @Sendable (BoxedKey) -> String
    private let groups = Mutex<[String: CacheGroupStatistics]>([:])

    init(_ group: @escaping @Sendable (BoxedKey) -> String) { self.group = group }

    /// Changes the statistics of a key's group.
    ///
    /// Determines the group without holding the lock.
    func count(_ key: BoxedKey, by change: (inout CacheGroupStatistics) -> Void) {
        let name = self.group(key)
        self.groups.withLock { groups in
            let isKnown = groups[name] != nil || groups.count < CacheLimits.maximumGroups
            change(&groups[isKnown ? name : CacheLimits.otherGroup, default: CacheGroupStatistics()])
        }
    }

    /// The statistics of all groups.
    var all: [String: CacheGroupStatistics] { self.groups.withLock { $0 } }
}
