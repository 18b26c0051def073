// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
public import Metrics
import Synchronization

/// Exports the metrics of `CacheNames` with swift-metrics.
///
/// ```swift
/// let caches = try CacheService(observer: CacheMetricsObserver())
/// ```
///
/// Caches count frequent events such as hits themselves, and report them every
/// ``CacheServiceConfiguration/reportInterval``, so metrics do not slow down hits. Other events are counted when they
/// happen. The number of series is bounded by caches × groups × results. Use one observer for each service.
public final class CacheMetricsObserver: CacheObserver {
    private struct Series: Hashable {
        let label: String
        let dimensions: [String]
    }

    private struct State {
        /// The statistics of each cache in the last report.
        var reported: [String: CacheStatistics] = [:]
        var counters: [Series: Counter] = [:]
        var gauges: [Series: Gauge] = [:]
        var timers: [Series: Timer] = [:]
    }

    private let factory: any MetricsFactory
    private let network: NetworkMetrics
    private let state = Mutex(State())

    /// Creates an observer.
    ///
    /// - Parameter factory: Creates the meters; the global factory by default.
    public init(factory: (any MetricsFactory)? = nil) {
        self.factory = factory ?? MetricsSystem.factory
        self.network = NetworkMetrics(factory: self.factory)
        self.set(LockNames.buildInfo, dimensions: [(LockNames.version, Release.version)], to: 1)
    }

    // MARK: - Events

    /// Counts an event that reports do not contain.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: CacheEvent) {
        switch event {
        case .loaded(let cache, let duration, _):
            self.time(
                CacheNames.loadSeconds,
                dimensions: [(CacheNames.cache, cache), (CacheNames.outcome, "loaded")],
                duration: duration
            )
        case .loadFailed(let cache, let duration, _):
            self.time(
                CacheNames.loadSeconds,
                dimensions: [(CacheNames.cache, cache), (CacheNames.outcome, "failed")],
                duration: duration
            )
        case .timed(let cache, let step, let duration):
            self.time(
                CacheNames.stepSeconds,
                dimensions: [(CacheNames.cache, cache), (CacheNames.step, step.rawValue)],
                duration: duration
            )
        case .staleServed(let cache, let reason):
            self.count(
                CacheNames.staleServesTotal,
                dimensions: [(CacheNames.cache, cache), (CacheNames.reason, reason.rawValue)],
                by: 1
            )
        case .tierOutage(let tier, _):
            self.count(CacheNames.tierOutagesTotal, dimensions: [(CacheNames.tier, tier)], by: 1)
        case .bulkheadFull(let cache):
            self.count(CacheNames.bulkheadTotal, dimensions: [(CacheNames.cache, cache)], by: 1)
        case .written(let cache, _, let duration):
            self.time(CacheNames.writeSeconds, dimensions: [(CacheNames.cache, cache)], duration: duration)
        case .journalFailed(let cache, _), .journalNotShortened(let cache, _):
            self.count(CacheNames.journalFailuresTotal, dimensions: [(CacheNames.cache, cache)], by: 1)
        // Reports contain these counts.
        case .loadAbandoned, .loadSuperseded, .unlockedFill, .tierFailed, .unreadable, .unshared, .invalidationFailed,
            .writeFailed, .writeParked, .deadLettersFull, .writesLeft, .journalTorn, .journalUnreadable:
            break
        }
    }

    // MARK: - Reports

    /// Exports the counts since the last report, and the current gauges.
    ///
    /// - Parameter report: The report.
    public func report(_ report: CacheReport) {
        for (cache, now) in report.caches {
            let before = self.state.withLock { $0.reported.updateValue(now, forKey: cache) } ?? CacheStatistics()
            self.report(cache, statistics: now, since: before)
        }
        self.set(CacheNames.loadsUnderWay, dimensions: [], to: Double(report.loads))
        if let isListening = report.isListening {
            self.set(CacheNames.listening, dimensions: [], to: isListening ? 1 : 0)
        }
        if let delay = report.feedDelay { self.set(CacheNames.feedDelay, dimensions: [], to: delay / .seconds(1)) }
        for (service, circuit) in [("tier", report.tier), ("locks", report.locks)] {
            guard let circuit else { continue }
            self.set(CacheNames.circuit, dimensions: [(CacheNames.service, service)], to: circuit.share)
        }
        for part in CachePart.all {
            let value: Double = report.failing.contains(part) ? 1 : 0
            self.set(CacheNames.failing, dimensions: [(CacheNames.part, part.description)], to: value)
        }
    }

    private func report(_ cache: String, statistics now: CacheStatistics, since before: CacheStatistics) {
        let base = [(CacheNames.cache, cache)]
        func tell(_ label: String, value path: KeyPath<CacheStatistics, UInt64>, dimension: (String, String)? = nil) {
            self.count(
                label,
                dimensions: base + (dimension.map { [$0] } ?? []),
                by: now[keyPath: path] &- before[keyPath: path]
            )
        }
        tell(CacheNames.requestsTotal, value: \.hits, dimension: (CacheNames.result, "hit"))
        tell(CacheNames.requestsTotal, value: \.negativeHits, dimension: (CacheNames.result, "negative"))
        tell(CacheNames.requestsTotal, value: \.staleServes, dimension: (CacheNames.result, "stale"))
        tell(CacheNames.requestsTotal, value: \.misses, dimension: (CacheNames.result, "miss"))
        tell(CacheNames.joinsTotal, value: \.joins)
        tell(CacheNames.loadsTotal, value: \.loads, dimension: (CacheNames.outcome, "loaded"))
        tell(CacheNames.loadsTotal, value: \.loadFailures, dimension: (CacheNames.outcome, "failed"))
        tell(CacheNames.loadsTotal, value: \.abandonedLoads, dimension: (CacheNames.outcome, "abandoned"))
        tell(CacheNames.loadsTotal, value: \.supersededLoads, dimension: (CacheNames.outcome, "superseded"))
        tell(CacheNames.loadsTotal, value: \.adjustedLoads, dimension: (CacheNames.outcome, "adjusted"))
        tell(CacheNames.unlockedFillsTotal, value: \.unlockedFills)
        tell(CacheNames.tierRequestsTotal, value: \.tierHits, dimension: (CacheNames.result, "hit"))
        tell(CacheNames.tierRequestsTotal, value: \.tierMisses, dimension: (CacheNames.result, "miss"))
        tell(CacheNames.tierRequestsTotal, value: \.tierFailures, dimension: (CacheNames.result, "failed"))
        tell(CacheNames.tierRequestsTotal, value: \.unreadable, dimension: (CacheNames.result, "unreadable"))
        tell(CacheNames.unsharedTotal, value: \.unshared)
        tell(CacheNames.invalidationFailuresTotal, value: \.invalidationFailures)
        tell(CacheNames.writesTotal, value: \.writes, dimension: (CacheNames.outcome, "written"))
        tell(CacheNames.writesTotal, value: \.writeFailures, dimension: (CacheNames.outcome, "failed"))
        tell(CacheNames.writesTotal, value: \.parkedWrites, dimension: (CacheNames.outcome, "parked"))
        self.set(CacheNames.pendingWrites, dimensions: base, to: Double(now.pendingWrites))
        self.set(CacheNames.deadLetters, dimensions: base, to: Double(now.deadLetters))
        tell(CacheNames.removalsTotal, value: \.evictions, dimension: (CacheNames.cause, "evicted"))
        tell(CacheNames.removalsTotal, value: \.tooHeavy, dimension: (CacheNames.cause, "tooHeavy"))
        tell(CacheNames.removalsTotal, value: \.expirations, dimension: (CacheNames.cause, "expired"))
        tell(CacheNames.removalsTotal, value: \.invalidations, dimension: (CacheNames.cause, "invalidated"))
        self.set(CacheNames.entries, dimensions: base, to: Double(now.count))
        self.set(CacheNames.weight, dimensions: base, to: Double(now.weight))
        self.set(CacheNames.capacity, dimensions: base, to: Double(now.capacity))
        self.set(CacheNames.bytes, dimensions: base + [(CacheNames.limit, now.unit.rawValue)], to: Double(now.bytes))
        if let limit = now.capacityBytes { self.set(CacheNames.capacityBytes, dimensions: base, to: Double(limit)) }
        for (reason, count) in now.rejections {
            let dimensions = base + [(CacheNames.reason, reason.rawValue)]
            self.count(
                CacheNames.rejectedValuesTotal,
                dimensions: dimensions,
                by: count &- (before.rejections[reason] ?? 0)
            )
        }
        for (keyID, count) in now.encryptedReads {
            let dimensions = base + [(CacheNames.encryptionKey, SealedValue.text(ofKeyID: keyID))]
            let new = count &- (before.encryptedReads[keyID] ?? 0)
            self.count(CacheNames.encryptedReadsTotal, dimensions: dimensions, by: new)
        }
        for (group, statistics) in now.groups {
            self.report(
                base + [(CacheNames.group, group)],
                statistics: statistics,
                since: before.groups[group] ?? .init()
            )
        }
    }

    private func report(
        _ base: [(String, String)],
        statistics now: CacheGroupStatistics,
        since before: CacheGroupStatistics
    ) {
        func tell(_ label: String, value path: KeyPath<CacheGroupStatistics, UInt64>, dimension: (String, String)) {
            self.count(label, dimensions: base + [dimension], by: now[keyPath: path] &- before[keyPath: path])
        }
        tell(CacheNames.groupRequestsTotal, value: \.hits, dimension: (CacheNames.result, "hit"))
        tell(CacheNames.groupRequestsTotal, value: \.negativeHits, dimension: (CacheNames.result, "negative"))
        tell(CacheNames.groupRequestsTotal, value: \.staleServes, dimension: (CacheNames.result, "stale"))
        tell(CacheNames.groupRequestsTotal, value: \.misses, dimension: (CacheNames.result, "miss"))
        tell(CacheNames.groupLoadsTotal, value: \.loads, dimension: (CacheNames.outcome, "loaded"))
        tell(CacheNames.groupLoadsTotal, value: \.loadFailures, dimension: (CacheNames.outcome, "failed"))
    }

    // MARK: - Meters

    private func count(_ label: String, dimensions: [(String, String)], by number: UInt64) {
        let counter = self.meter(\.counters, label: label, dimensions: dimensions) {
            Counter(label: label, dimensions: dimensions, factory: self.factory)
        }
        // An increment by 0 creates the series before its first event.
        counter.increment(by: Int64(clamping: number))
    }

    private func set(_ label: String, dimensions: [(String, String)], to value: Double) {
        let gauge = self.meter(\.gauges, label: label, dimensions: dimensions) {
            Gauge(label: label, dimensions: dimensions, factory: self.factory)
        }
        gauge.record(value)
    }

    private func time(_ label: String, dimensions: [(String, String)], duration: Duration) {
        let timer = self.meter(\.timers, label: label, dimensions: dimensions) {
            Timer(label: label, dimensions: dimensions, factory: self.factory)
        }
        timer.recordNanoseconds(duration.nanoseconds)
    }

    /// The meter of a series.
    ///
    /// Created without holding the lock, because factories run foreign code.
    private func meter<Meter>(
        _ path: WritableKeyPath<State, [Series: Meter]>,
        label: String,
        dimensions: [(String, String)],
        make: () -> Meter
    ) -> Meter where Meter: Sendable {
        let series = Series(label: label, dimensions: dimensions.flatMap { [$0.0, $0.1] })
        if let meter = self.state.withLock({ $0[keyPath: path][series] }) { return meter }
        let meter = make()
        return self.state.withLock { state in
            if let other = state[keyPath: path][series] { return other }
            state[keyPath: path][series] = meter
            return meter
        }
    }
}

extension CircuitState {
    fileprivate var share: Double {
        switch self {
        case .closed: 0
        case .halfOpen: 0.5
        case .open: 1
        }
    }
}
