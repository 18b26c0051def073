// SPDX-License-Identifier: Apache-2.0

import HoldfastCache

/// Compares the last five to ten minutes of a cache with the time before, by the limits of the alerts.
///
/// A trend counts only while the last minute shows it too. One rush would otherwise be a problem for ten minutes.
struct CacheTrends {
    /// What all processes have done with the cache in a span of time.
    private struct Span {
        private(set) var reads = 0.0
        private(set) var readsPerSecond = 0.0
        private(set) var evictions = 0.0
        private(set) var loads = 0.0
        private var misses = 0.0
        private var loadMilliseconds = 0.0

        var hitRatio: Double { 1 - self.misses / max(1, self.reads) }
        var millisecondsPerLoad: Double { self.loadMilliseconds / max(1, self.loads) }

        /// Adds what one process has done; without a start, since it began.
        mutating func add(from start: CacheFigures? = nil, to end: CacheFigures, lasting duration: Duration? = nil) {
            func growth(of figure: CacheFigures.Name) -> Double { Double(end[figure] - (start?[figure] ?? 0)) }
            self.reads += growth(of: .reads)
            self.evictions += growth(of: .evictions)
            self.loads += growth(of: .loads)
            self.misses += growth(of: .misses)
            self.loadMilliseconds += growth(of: .loadMilliseconds)
            if let duration { self.readsPerSecond += growth(of: .reads) / (duration / .seconds(1)) }
        }
    }

    // The time before can be the first seconds of a process, whose few calls say nothing.
    private static let minimumLoads = 10.0
    private static let minimumReads = 600.0

    private var before = Span()
    private var recent = Span()
    private var lastMinute = Span()

    init(of name: String, in users: [HealthVerdict.User]) {
        for (process, cache) in users {
            guard let earlier = process.earlier.figures[name], let lately = process.lately.figures[name] else {
                continue
            }
            self.before.add(to: earlier)
            self.recent.add(from: earlier, to: cache.figures, lasting: process.earlier.age)
            self.lastMinute.add(from: lately, to: cache.figures, lasting: process.lately.age)
        }
    }

    /// Whether loads take over a second, and over twice as long as before.
    var areLoadsSlow: Bool {
        let limit = max(1000, 2 * self.before.millisecondsPerLoad)
        return self.before.loads >= Self.minimumLoads && self.lasts { $0.millisecondsPerLoad > limit }
    }

    /// Whether over a fifth of the hit ratio is lost.
    var hasHitRatioFallen: Bool {
        self.isBusy && self.before.reads >= Self.minimumReads && self.lasts { $0.hitRatio < 0.8 * self.before.hitRatio }
    }

    /// Whether most reads evict an entry.
    var isMemoryFull: Bool { self.isBusy && self.lasts { $0.evictions > $0.reads / 2 } }

    /// Whether there were enough reads, and they go on; the few that follow a rush cannot confirm what it has shown.
    private var isBusy: Bool {
        self.recent.reads >= Self.minimumReads && self.lastMinute.readsPerSecond >= self.recent.readsPerSecond / 2
    }

    private func lasts(_ isShown: (Span) -> Bool) -> Bool { isShown(self.recent) && isShown(self.lastMinute) }
}
