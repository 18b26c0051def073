// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

/// Compares the last five to ten minutes of a cache with the time before, by the limits of the alerts.
///
/// A trend counts only while the last minute shows it too. One rush would otherwise be a problem for ten minutes.
struct CacheTrends {
    /// What all processes have done with the cache in a span of time.
    private struct Span {
        let reads: Double
        let hits: Double
        let loads: Double
        let loadMilliseconds: Double
        let evictions: Double

        init(from start: [CacheFigures], to end: [CacheFigures]) {
            func growth(of figure: CacheFigures.Name) -> Double {
                end.reduce(0) { $0 + Double($1[figure]) } - start.reduce(0) { $0 + Double($1[figure]) }
            }
            self.reads = growth(of: .reads)
            self.hits = self.reads - growth(of: .misses)
            self.loads = growth(of: .loads)
            self.loadMilliseconds = growth(of: .loadMilliseconds)
            self.evictions = growth(of: .evictions)
        }

        var millisecondsPerLoad: Double { self.loadMilliseconds / max(1, self.loads) }
    }

    // The time before can be the first seconds of a process, whose few calls say nothing.
    private static let minimumLoads = 10.0
    private static let minimumReads = 600.0

    private let before: Span
    private let recent: Span
    private let lastMinute: Span

    init(of name: String, in users: [HealthVerdict.User]) {
        let watched = users.filter { $0.process.earlier[name] != nil && $0.process.lately[name] != nil }
        let earlier = watched.compactMap { $0.process.earlier[name] }
        let now = watched.map(\.cache.figures)
        self.before = Span(from: [], to: earlier)
        self.recent = Span(from: earlier, to: now)
        self.lastMinute = Span(from: watched.compactMap { $0.process.lately[name] }, to: now)
    }

    /// Whether loads take over a second, and over twice as long as before.
    var areLoadsSlow: Bool {
        guard self.before.loads >= Self.minimumLoads else { return false }
        let limit = max(1000, 2 * self.before.millisecondsPerLoad)
        return self.recent.millisecondsPerLoad > limit && self.lastMinute.millisecondsPerLoad > limit
    }

    /// Whether over a fifth of the hit ratio is lost.
    var hasHitRatioFallen: Bool {
        guard self.before.reads >= Self.minimumReads, self.recent.reads >= Self.minimumReads else { return false }
        let usual = self.before.hits / self.before.reads
        let limit = 0.8 * usual
        // A minute can have few reads, so chance may take two standard deviations from its hits.
        let chance = 2 * (self.lastMinute.reads * usual * (1 - usual)).squareRoot()
        return self.recent.hits < limit * self.recent.reads
            && self.lastMinute.hits + chance < limit * self.lastMinute.reads
    }

    /// Whether most reads evict an entry.
    var isMemoryFull: Bool {
        self.recent.reads >= Self.minimumReads
            && [self.recent, self.lastMinute].allSatisfy { $0.evictions > $0.reads / 2 }
    }
}
