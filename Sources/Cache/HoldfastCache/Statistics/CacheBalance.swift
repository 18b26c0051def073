// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// What a cache has saved and what it has cost, as the time that callers wait.
public struct CacheBalance: Sendable, Hashable {
    /// The number of loaded keys from which the figures are more than those of a start.
    private static let minimumLoads: UInt64 = 1000

    /// An estimate of the time of the calls of the loader that were not needed, from the mean of those that were.
    ///
    /// A read of several keys has saved one call if it needed none.
    public let saved: Duration
    /// The time of all calls of the shared tier and of all claims, without waits for the loads of other processes.
    ///
    /// Zero for a local cache, whose work takes microseconds.
    public let cost: Duration
    /// The part of ``saved`` that a local cache would not have saved.
    let savedBySharing: Duration
    let loads: UInt64
    let loadTime: Duration

    /// What to change if a local cache would have been faster in at least 1,000 loads; otherwise `nil`.
    ///
    /// A local cache has the same hits in memory, so only the values from the tier count against the cost. A cost below a
    /// tenth of the time of the loads gets no advice.
    public var advice: String? {
        guard self.loads >= Self.minimumLoads, self.cost > max(self.savedBySharing, self.loadTime / 10) else {
            return nil
        }
        return "sharing costs more than it saves; use a local cache that follows the database"
    }
}

/// The counts from which the time is estimated that a cache has saved.
struct SparedLoads: Sendable, Hashable {
    /// The callers of loads beyond one for each, less the loads in the background.
    var furtherCallers: Int64 = 0
    /// The calls of loaders that have returned values, and their time.
    var loaderCalls: Int64 = 0
    var loaderTime = Duration.zero
    /// The fresh entries that were found in the tier, and the time that their loads took.
    var tierHits: Int64 = 0
    var timeOfTierHits = Duration.zero
    /// See ``BatchSurplus``.
    var surplus = 0
    var surplusOfTier = 0
}

/// The keys that reads of several keys have got without a load, and that have spared no call of the loader.
///
/// Hits count keys. But without a cache, such a read would be one call.
@usableFromInline
final class BatchSurplus: Sendable {
    let all = Atomic(0)
    /// Those that memory did not have.
    let ofTier = Atomic(0)

    /// Counts a read.
    ///
    /// - Parameters:
    ///   - hits: The number of keys that a fast read has found.
    ///   - others: The number of other keys.
    ///   - loaded: How many of those the loader of the read was called for.
    @usableFromInline
    func count(hits: Int, others: Int = 0, loaded: Int = 0) {
        let sparedCalls = loaded == 0 ? 1 : 0
        let surplus = hits + others - loaded - sparedCalls
        if surplus > 0 { self.all.add(surplus, ordering: .relaxed) }
        if others - loaded > sparedCalls { self.ofTier.add(others - loaded - sparedCalls, ordering: .relaxed) }
    }
}

extension CacheStatistics {
    /// What the cache has saved and cost in this process.
    public var balance: CacheBalance {
        let spared = self.spared
        let meanCall =
            spared.loaderCalls > 0
            ? spared.loaderTime / spared.loaderCalls : spared.timeOfTierHits / max(1, spared.tierHits)
        func time(of calls: Double) -> Duration { .seconds(min(meanCall / .seconds(1) * max(0, calls), 1e15)) }
        // A caller that has waited for two loads was spared one.
        let joins = min(Double(spared.furtherCallers), Double(self.joins))
        let keys = Double(self.hits &+ self.negativeHits &+ self.staleServes) + Double(spared.tierHits) + joins
        return CacheBalance(
            saved: time(of: keys - Double(spared.surplus)),
            cost: self.tierReadTimes.total + self.tierWriteTimes.total + self.claimTime,
            savedBySharing: time(of: Double(spared.tierHits) - Double(spared.surplusOfTier)),
            loads: self.loads,
            loadTime: spared.loaderTime
        )
    }
}
