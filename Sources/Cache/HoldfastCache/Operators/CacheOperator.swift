// SPDX-License-Identifier: Apache-2.0

public import Holdfast
public import HoldfastCore
import Synchronization

/// Shows and changes the caches in a tier for operators, without knowing the types of their values.
///
/// ```swift
/// let caches = CacheOperator(tier: try RedisCacheTier(redis), bus: RedisCacheBus(redis))
/// ```
///
/// Give it to the routes of a server. It asks the processes that share the tier for their statistics
/// (``CacheServiceConfiguration/answersOperators``), and tells them of its changes. It has no task of its own: each call
/// does a bounded amount of work, callers share what they ask at the same time, and nothing is sent while nobody calls.
public final class CacheOperator: Sendable {
    private struct State {
        /// Since and until when processes are asked to report.
        var watch: Range<Int64>?
        var census = RollingCensus()
        /// The last overview.
        var overview: CacheOverview?
    }

    /// How long the first overview waits for processes with a bus.
    static let answerTime: Duration = .milliseconds(500)
    /// How long a call looks for keys among those of other caches.
    static let searchTime: Duration = .seconds(1)

    /// The tier.
    package let tier: any CacheTier
    let bus: (any CacheBus)?
    let locks: LockService?
    let formats: ValueFormats
    let clock: CacheClock
    let exchange: ReportExchange?
    let sizes: SharedQuery<[UInt8], TierSizes>
    let profiles: SharedQuery<ProcessProfiles.Question, ProcessProfiles>
    private let overviews: SharedQuery<Int, CacheOverview>
    private let watches: SharedQuery<Int, String?>
    private let state = Mutex(State())

    /// Creates an operator, which shows values that are JSON and not compressed.
    ///
    /// Nothing is sent. It runs neither the tier nor the bus; a ``CacheService`` with the same ones does.
    ///
    /// - Parameters:
    ///   - tier: The tier of the services.
    ///   - bus: Their bus. Without it, they notice changes when an entry expires, and requests only if they have no bus either.
    ///   - locks: Their lock service, which shows who loads a key.
    ///   - clock: The clock of intervals; replace it in tests.
    public convenience init(
        tier: any CacheTier,
        bus: (any CacheBus)? = nil,
        locks: LockService? = nil,
        clock: any LeaseClock = ContinuousClock()
    ) {
        self.init(tier: tier, bus: bus, locks: locks, formats: ValueFormats(), clock: clock)
    }

    /// Creates an operator that shows values in more formats.
    package init(
        tier: any CacheTier,
        bus: (any CacheBus)?,
        locks: LockService?,
        formats: ValueFormats,
        clock: any LeaseClock = ContinuousClock()
    ) {
        let clock = CacheClock(clock)
        (self.tier, self.bus, self.locks, self.formats, self.clock) = (tier, bus, locks, formats, clock)
        self.exchange = ReportExchange(tier)
        self.overviews = SharedQuery(for: .seconds(1), clock: clock)
        self.watches = SharedQuery(for: .seconds(5), clock: clock)
        self.sizes = SharedQuery(for: .seconds(10), clock: clock)
        self.profiles = SharedQuery(for: .seconds(1), clock: clock)
    }

    // MARK: - Overview

    /// Returns all caches and their processes, and continues the count of the tier's entries.
    ///
    /// - Throws: ``CacheError`` if the tier is unavailable. What it only refuses is in ``CacheOverview/problems``.
    package func overview() async throws -> CacheOverview {
        try await self.overviews.value(for: 0) {
            var overview = CacheOverview(tier: self.tier.name)
            func attempt(_ what: String, step: () async throws -> Void) async throws {
                do { try await step() } catch let error as CacheError where !error.isTierOutage {
                    overview.problems.append("\(what): \(error.message)")
                }
            }
            var (watchProblem, memory, processes): (String?, TierMemory?, [ProcessReport]) = (nil, nil, [])
            // One shard that is down must not hide the reports, which are on the first one.
            do { memory = try await self.tierMemory() } catch let error as CacheError
                where !error.isTierOutage || self.tier.traits.servers.count > 1
            {
                overview.problems.append("the memory of the tier is unknown: \(error.message)")
            }
            // A server that has just answered can still be unavailable for writes.
            do { watchProblem = try await self.watch() } catch let error as CacheError
                where memory != nil || !error.isTierOutage
            {
                watchProblem = "processes cannot be asked: \(error.message)"
            }
            var census = self.state.withLock { $0.census }
            await census.advance(in: self.tier, clock: self.clock)
            self.state.withLock { [census] in $0.census = census }
            if let start = self.state.withLock({ $0.watch?.lowerBound }) {
                let answered = start.after(Self.answerTime)
                if self.clock.now < answered {
                    try await self.clock.sleeper.sleep(until: self.clock.instant(of: answered), tolerance: nil)
                }
                overview.isCollecting = self.clock.now < start.after(ReportExchange.discoveryTime)
            }
            try await attempt("reports cannot be read") { processes = try await self.exchange?.reports() ?? [] }
            (overview.memory, overview.processes, overview.count) = (
                memory, processes, census.count(at: self.clock.now)
            )
            overview.problems += [watchProblem, census.problem].compactMap(\.self)
            overview.listCaches(counts: census.counts)
            self.state.withLock { [overview] in $0.overview = overview }
            return overview
        }
    }

    /// Returns one cache with its processes.
    ///
    /// - Throws: ``CacheError``, also with code ``CacheError/Code/unknownCache``.
    package func overview(of cache: String) async throws -> CacheSummary {
        try CacheService.check(cache)
        if let summary = try await self.overview().cache(named: cache) { return summary }
        _ = try await self.open(cache)
        return CacheSummary(name: cache)
    }

    /// Returns the memory of all servers of the tier; `nil` if they do not tell it.
    ///
    /// - Throws: ``CacheError``.
    package func tierMemory() async throws -> TierMemory? {
        var servers: [TierMemory] = []
        for tier in self.tier.traits.servers.compactMap(\.gauge) { servers += try await tier.memory() }
        guard !servers.isEmpty else { return nil }
        let limits = servers.compactMap(\.maximum)
        return TierMemory(
            used: servers.reduce(0) { $0 &+ $1.used },
            maximum: limits.count == servers.count ? limits.reduce(0, &+) : nil
        )
    }

    /// Asks processes to report, at most every few seconds.
    ///
    /// - Returns: Why the request was not announced on the bus.
    /// - Throws: ``CacheError`` if the request was not stored.
    func watch() async throws -> String? {
        try await self.watches.value(for: 0) {
            guard let exchange = self.exchange else {
                throw CacheError(.tierRefused, "the \(self.tier.name) tier keeps no reports of processes")
            }
            try await exchange.watch()
            let problem = await self.announce()
            let now = self.clock.now
            self.state.withLock { state in
                let start = state.watch.flatMap { $0.contains(now) ? $0.lowerBound : nil } ?? now
                state.watch = start..<now.after(ReportExchange.watchTTL)
            }
            return problem
        }
    }

    /// Tells processes to look for requests, and returns why that failed.
    func announce() async -> String? {
        do {
            if let exchange = self.exchange { try await self.bus?.publish(exchange.announcement) }
            return nil
        } catch {
            return "processes cannot be asked on the bus: \((error as? CacheError)?.message ?? "\(error)")"
        }
    }

    /// Returns the inspector of a shared cache that has entries, or that a process reports.
    ///
    /// - Parameters:
    ///   - cache: The name of the cache.
    ///   - key: A key that the caller is about to use, which is checked too.
    /// - Returns: The inspector.
    /// - Throws: ``CacheError``, also with code ``CacheError/Code/unknownCache``.
    func open(_ cache: String, key: String? = nil) async throws -> TierInspector {
        let inspector = try TierInspector(self.tier, namespace: cache)
        if let key { try CacheLimits.check([key], in: cache) }
        if self.state.withLock({ $0.overview?.cache(named: cache)?.isShared }) == true { return inspector }
        if let key, try await inspector.find(key)?.isThere == true { return inspector }
        let summary = try await self.overview().cache(named: cache)
        if summary?.isShared == true { return inspector }
        // The count can be incomplete, or older than the cache.
        let end = self.clock.now.after(Self.searchTime)
        var cursor: String?
        repeat {
            let page = try await self.tier.keys(in: cache, prefix: "", after: cursor)
            if !page.keys.isEmpty { return inspector }
            cursor = page.next
        } while cursor != nil && self.clock.now < end
        guard cursor == nil || summary != nil else {
            throw CacheError(
                .unknownCache,
                "no process reports a cache '\(cache)', and the tier has too many keys to search them all now; "
                    + "`holdfast cache` works without this search"
            )
        }
        let reason =
            summary == nil
            ? "no process reports it, and no entry of it was found" : "it is only in the memory of its processes"
        throw CacheError(.unknownCache, "there is no shared cache '\(cache)': \(reason)")
    }
}

/// Counts the entries of a tier again and again, a little with each call, and keeps the last complete count.
private struct RollingCensus: Sendable {
    private struct Pass: Sendable {
        var census: TierCensus
        let start: Int64
        /// The time that the pages have taken.
        var spent: Int64 = 0
    }

    /// The time after which a call begins no further page.
    private static let step: Duration = .milliseconds(500)
    /// The shortest pause after a count or an error.
    private static let pause: Duration = .seconds(5)

    private var current: Pass?
    private var complete: Pass?
    private var notBefore: Int64 = 0
    /// Why the last page could not be counted.
    private(set) var problem: String?

    var counts: [[UInt8]: KeyCounts] { (self.complete ?? self.current)?.census.counts ?? [:] }

    func count(at now: Int64) -> CacheOverview.Count? {
        (self.complete ?? self.current).map {
            CacheOverview.Count(isComplete: $0.census.isComplete, age: .nanoseconds(now - $0.start))
        }
    }

    /// Counts some pages, unless the tier is owed a pause: after a count, ten times as long as that has taken.
    mutating func advance(in tier: any CacheTier, clock: CacheClock) async {
        let start = clock.now
        var pass = self.current ?? Pass(census: TierCensus(of: nil, in: tier), start: start)
        guard start >= self.notBefore, !pass.census.isComplete else { return }
        do {
            repeat {
                try await pass.census.countPage()
            } while !pass.census.isComplete && clock.now < start.after(Self.step)
            self.problem = nil
        } catch {
            guard !Task.isCancelled else { return }
            self.problem = "entries cannot be counted: \((error as? CacheError)?.message ?? "\(error)")"
        }
        let now = clock.now
        pass.spent += now - start
        if pass.census.isComplete {
            (self.current, self.complete) = (nil, pass)
            self.notBefore = now.after(max(Self.pause, .nanoseconds(pass.spent) * 10))
        } else {
            self.current = pass
            self.notBefore = now.after(self.problem == nil ? .nanoseconds(now - start) : Self.pause)
        }
    }
}
