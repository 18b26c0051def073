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

/// The counts from which the time is estimated that a cache has saved.
struct SparedLoads: Sendable, Hashable {
    /// The callers of loads beyond one for each, less the loads in the background.
    var furtherCallers: Int64 = 0
    /// The time of the loaders that have returned values.
    var loaderTime = Duration.zero
    /// The fresh entries that were found in the tier, and the time that their loads took.
    var tierHits: Int64 = 0
    var timeOfTierHits = Duration.zero
}

extension CacheStatistics {
    /// What the cache has saved and cost in this process.
    public var balance: CacheBalance {
        let spared = self.spared
        let meanLoad = self.loads > 0 ? spared.loaderTime / self.loads : spared.timeOfTierHits / max(1, spared.tierHits)
        // A caller that has waited for two loads was spared one.
        let joins = min(Double(spared.furtherCallers), Double(self.joins))
        let reads = Double(self.hits &+ self.negativeHits &+ self.staleServes) + Double(spared.tierHits) + joins
        return CacheBalance(
            saved: .seconds(min(meanLoad / .seconds(1) * max(0, reads), 1e15)),
            cost: self.tierReadTimes.total + self.tierWriteTimes.total + self.claimTime,
            loads: self.loads,
            loadTime: self.loadTimes.total
        )
    }
}
