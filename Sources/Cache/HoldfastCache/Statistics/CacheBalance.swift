// SPDX-License-Identifier: Apache-2.0

/// What a cache has saved and what it has cost, as the time that callers wait.
public struct CacheBalance: Sendable, Hashable {
    /// The number of loads from which the figures are more than those of a start.
    private static let minimumLoads: UInt64 = 1000

    /// An estimate of the time of the loads that were not needed, from the mean of those that were.
    public let saved: Duration
    /// The time of all calls of the shared tier and of all claims, without waits for the loads of other processes.
    ///
    /// Zero for a local cache, whose work takes microseconds.
    public let cost: Duration
    let loads: UInt64
    let loadTime: Duration

    /// What to change if the cache has cost more than it has saved in at least 1,000 loads; otherwise `nil`.
    ///
    /// A cost below a tenth of the time of the loads gets no advice.
    public var advice: String? {
        guard self.loads >= Self.minimumLoads, self.cost > max(self.saved, self.loadTime / 10) else { return nil }
        return "sharing costs more than the cache saves; use a local cache that follows the database"
    }
}

extension CacheStatistics {
    /// What the cache has saved and cost in this process.
    public var balance: CacheBalance {
        let loaded = Double(self.loads) + Double(self.loadFailures)
        // A refresh in the background is a load that no read has spared.
        let spared = max(0, Double(self.hits &+ self.negativeHits &+ self.staleServes &+ self.misses) - loaded)
        let meanLoad = loaded > 0 ? self.loaderTimes.total / loaded : self.loadTimeOfTierHits / max(1, self.tierHits)
        return CacheBalance(
            saved: .seconds(min(meanLoad / .seconds(1) * spared, 1e15)),
            cost: self.tierReadTimes.total + self.tierWriteTimes.total + self.claimTime,
            loads: self.loads,
            loadTime: self.loadTimes.total
        )
    }
}
