// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Counts of a cache that the shards of its memory do not keep.
final class CacheCounts: Sendable {
    struct Counts: Sendable {
        var staleServes: UInt64 = 0
        var loads: UInt64 = 0
        var loadFailures: UInt64 = 0
        var abandoned: UInt64 = 0
        var superseded: UInt64 = 0
        var adjusted: UInt64 = 0
        var unlockedFills: UInt64 = 0
        var tierHits: UInt64 = 0
        var spared = SparedLoads()
        var tierMisses: UInt64 = 0
        var tierFailures: UInt64 = 0
        var unreadable: UInt64 = 0
        var unshared: UInt64 = 0
        var invalidationFailures: UInt64 = 0
        /// Changes that were written through.
        var writes: UInt64 = 0
        var writeFailures: UInt64 = 0
        var loadTimes = LatencyHistogram()
        var loaderTimes = LatencyHistogram()
    }

    /// The number of abandoned loaders that still run.
    let abandonedLoaders = Atomic(0)
    /// Those of them that have had time to notice their cancellation.
    let loadersPastGrace = Atomic(0)
    private let counts = Mutex(Counts())

    /// Reads or changes the counts.
    func withLock<Result: Sendable>(_ body: (inout Counts) -> Result) -> Result { self.counts.withLock { body(&$0) } }
}

extension Cache {
    /// Returns the statistics since the cache was created.
    ///
    /// - Returns: The statistics. The shards of the memory are read one after the other.
    public func statistics() -> CacheStatistics { self.core.statistics() }
}

extension TypedMemory {
    func addFigures(to statistics: inout CacheStatistics, at now: Int64) {
        var memory = MemoryCounts()
        var slots = 0
        self.changeAll { shard, _ in
            memory.add(shard.counts)
            slots += shard.entries.count
            statistics.count += shard.count
            statistics.weight += shard.weight
        }
        let capacity = self.sizer.capacity
        statistics.capacity = capacity.limit
        statistics.unit = capacity.unit
        statistics.bytes =
            capacity.isBytes ? statistics.weight : self.bytes(ofEntries: statistics.count, inSlots: slots, at: now)
        statistics.hits = memory.hits
        statistics.negativeHits = memory.negativeHits
        statistics.misses = memory.misses
        statistics.joins = memory.joins
        statistics.evictions = memory.evictions
        statistics.tooHeavy = memory.tooHeavy
        statistics.expirations = memory.expirations
        statistics.invalidations = memory.invalidations
    }
}

extension CacheCore {
    /// The statistics since the cache was created.
    func statistics() -> CacheStatistics {
        var statistics = CacheStatistics()
        self.memory.addFigures(to: &statistics, at: self.now)
        let counts = self.counts.withLock { $0 }
        statistics.staleServes = counts.staleServes
        statistics.loads = counts.loads
        statistics.loadFailures = counts.loadFailures
        statistics.abandonedLoads = counts.abandoned
        statistics.supersededLoads = counts.superseded
        statistics.adjustedLoads = counts.adjusted
        statistics.unlockedFills = counts.unlockedFills
        statistics.tierHits = counts.tierHits
        statistics.spared = counts.spared
        statistics.spared.surplus = self.batchSurplus.all.load(ordering: .relaxed)
        statistics.spared.surplusOfTier = self.batchSurplus.ofTier.load(ordering: .relaxed)
        statistics.tierMisses = counts.tierMisses
        statistics.tierFailures = counts.tierFailures
        statistics.unreadable = counts.unreadable
        statistics.unshared = counts.unshared
        statistics.invalidationFailures = counts.invalidationFailures
        statistics.loadTimes = counts.loadTimes
        statistics.loaderTimes = counts.loaderTimes
        if let times = self.tierClient?.meter.times {
            statistics.tierReadTimes = times.tierReads
            statistics.tierWriteTimes = times.tierWrites
            statistics.lockWaitTimes = times.lockWaits
            statistics.claimTime = times.claims
            statistics.encryptedReads = times.encryptedReads
            statistics.rejections = times.rejections
        }
        statistics.groups = self.groups?.all ?? [:]
        statistics.writes = counts.writes
        statistics.writeFailures = counts.writeFailures
        self.source?.addFigures(to: &statistics)
        return statistics
    }

    // MARK: - Counting events

    /// Records that keys could not be removed from the cache of all processes.
    func invalidationFailed(_ error: any Error, count: Int = 1) {
        self.recovery?.requireFlush()
        self.counts.withLock { $0.invalidationFailures &+= UInt64(count) }
        self.service.observe(.invalidationFailed(cache: self.name, error: error))
    }

    /// Counts a load or a write that goes on without its lock.
    func countMissingLock(_ error: any Error) {
        self.counts.withLock { $0.unlockedFills &+= 1 }
        self.service.observe(.unlockedFill(cache: self.name, error: error))
    }

    /// Counts a failed write to the tier.
    func noteTierFailure(_ error: any Error) {
        self.counts.withLock { $0.tierFailures &+= 1 }
        self.service.observe(.tierFailed(cache: self.name, error: error))
    }

    /// Records the duration of a loader.
    func countLoader(since start: Int64, hasFailed: Bool) {
        let duration = Duration.nanoseconds(self.now - start)
        self.counts.withLock { counts in
            counts.loaderTimes.record(duration)
            guard !hasFailed else { return }
            counts.spared.loaderCalls += 1
            counts.spared.loaderTime += duration
        }
    }

    /// Counts a stale value that was served.
    func countStale(_ reason: CacheEvent.StaleReason, of key: BoxedKey) {
        self.counts.withLock { $0.staleServes &+= 1 }
        self.groups?.count(key) { $0.staleServes &+= 1 }
        self.service.observe(.staleServed(cache: self.name, reason: reason))
    }
}
