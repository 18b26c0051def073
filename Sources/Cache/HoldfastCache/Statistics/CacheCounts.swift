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
        /// Abandoned loads whose loaders still run, with the number of their keys.
        var lingering: [LoadID: Int] = [:]

        /// Removes the load of a key that has ended from the abandoned ones.
        mutating func ended(_ load: InFlightLoad, wasAbandoned: Bool) {
            if wasAbandoned, load.isLingering { self.count(load.id, by: -1) }
        }

        /// Adds or removes keys of an abandoned load.
        mutating func count(_ id: LoadID, by change: Int) {
            let keys = (self.lingering[id] ?? 0) + change
            self.lingering[id] = keys == 0 ? nil : keys
        }
    }

    private let counts = Mutex(Counts())

    /// Reads or changes the counts.
    func withLock<Result: Sendable>(_ body: (inout Counts) -> Result) -> Result { self.counts.withLock { body(&$0) } }

    /// The number of abandoned loaders that still run.
    var lingeringLoaders: Int { self.withLock { $0.lingering.count } }
}

extension Cache {
    /// Returns the statistics since the cache was created.
    ///
    /// - Returns: The statistics. The shards of the memory are read one after the other.
    public func statistics() -> CacheStatistics {
        var memory = MemoryCounts()
        var statistics = CacheStatistics()
        statistics.capacity = self.capacity
        var slots = 0
        self.changeAll { shard, _ in
            memory.add(shard.counts)
            slots += shard.entries.count
            statistics.count += shard.count
            statistics.weight += shard.weight
        }
        statistics.unit = self.sizer.capacity.unit
        statistics.bytes =
            self.sizer.capacity.isBytes ? statistics.weight : self.bytes(ofEntries: statistics.count, inSlots: slots)
        let counts = self.counts.withLock { $0 }
        statistics.hits = memory.hits
        statistics.negativeHits = memory.negativeHits
        statistics.misses = memory.misses
        statistics.joins = memory.joins
        statistics.evictions = memory.evictions
        statistics.tooHeavy = memory.tooHeavy
        statistics.expirations = memory.expirations
        statistics.invalidations = memory.invalidations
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
        self.countWrites(&statistics)
        return statistics
    }

    /// Adds the counts of writes to the source.
    func countWrites(_ statistics: inout CacheStatistics) {
        let through = self.counts.withLock { ($0.writes, $0.writeFailures) }
        (statistics.writes, statistics.writeFailures) = through
        guard let behind = self.source?.behind else { return }
        let (counts, pending, dead) = behind.state.withLock {
            ($0.queue.counts, $0.queue.count + $0.reserved, $0.queue.letters.count)
        }
        statistics.writes &+= counts.written
        statistics.writeFailures &+= counts.failures
        statistics.writeRetries = counts.retries
        statistics.coalescedWrites = counts.coalesced
        statistics.parkedWrites = behind.journal == nil ? 0 : counts.parked
        statistics.pendingWrites = pending
        statistics.deadLetters = dead
    }
}

// Counting events.
extension ErasedCache {
    /// Counts a failed write to the tier.
    func noteTierFailure(_ error: any Error) {
        self.counts.withLock { $0.tierFailures &+= 1 }
        self.service.observe(.tierFailed(cache: self.name, error: error))
    }

    /// Records the duration of a loader.
    func countLoader(since start: Int64, result: Result<[BoxedContent], any Error>) {
        let duration = Duration.nanoseconds(self.now - start)
        self.counts.withLock { counts in
            counts.loaderTimes.record(duration)
            guard case .success = result else { return }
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
