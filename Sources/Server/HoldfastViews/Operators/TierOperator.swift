// SPDX-License-Identifier: Apache-2.0

package import Holdfast
package import HoldfastCache
package import HoldfastCore
package import HoldfastOperators
import Synchronization

/// Does the work of a `CacheOperator`, for the page, `holdfast top` and `holdfast cache`.
///
/// It has no task of its own: each call does a bounded amount of work, and callers share what they ask at the same time.
package final class TierOperator: Sendable {
    private struct State {
        /// Since and until when processes are asked to report.
        var watch: Range<Int64>?
        var census = RollingCensus()
        var roster = ProcessRoster()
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
    /// The keys that name the entries of encrypted caches; their values are not shown.
    let encryption: (any CacheEncryption)?
    let clock: CacheClock
    let exchange: ReportExchange?
    let sizes: SharedQuery<[UInt8], (TierSizes, time: Int64)>
    let purges = Mutex<[String: TierPurge]>([:])
    let purging: SharedQuery<Int, Bool>
    let profiles: SharedQuery<ProcessProfiles.Question, ProcessProfiles>
    private let overviews: SharedQuery<Int, CacheOverview>
    private let statuses: SharedQuery<Int, TierStatus>
    private let watches: SharedQuery<Int, CacheError?>
    /// Where the report of this process is.
    private let slot = ReportSlot()
    private let state = Mutex(State())

    /// Creates the operator that a user has described.
    package convenience init(_ caches: CacheOperator) {
        self.init(
            tier: caches.tier,
            bus: caches.bus,
            locks: caches.locks,
            encryption: caches.encryption,
            clock: caches.clock
        )
    }

    /// Creates an operator, which runs neither the tier nor the bus.
    package init(
        tier: any CacheTier,
        bus: (any CacheBus)? = nil,
        locks: LockService? = nil,
        formats: ValueFormats = ValueFormats(),
        encryption: (any CacheEncryption)? = nil,
        clock: any LeaseClock = ContinuousClock()
    ) {
        self.encryption = encryption
        let clock = CacheClock(clock)
        (self.tier, self.bus, self.locks, self.formats, self.clock) = (tier, bus, locks, formats, clock)
        self.exchange = ReportExchange(tier)
        self.overviews = SharedQuery(for: .seconds(1), clock: clock)
        self.statuses = SharedQuery(for: .seconds(1), clock: clock)
        self.purging = SharedQuery(for: .zero, clock: clock)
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
            let status = try await self.status()
            await self.continuePurges()
            var census = self.state.withLock { $0.census }
            if status.exists { await census.advance(in: self.tier, clock: self.clock) }
            let overview = CacheOverview(of: self.tier.name, status: status, census: census, at: self.clock.now)
            self.state.withLock { [census] in ($0.census, $0.overview) = (census, overview) }
            return overview
        }
    }

    /// Asks the processes to report, and returns what they and the servers say.
    ///
    /// - Throws: ``CacheError`` if the tier is unavailable.
    package func status() async throws -> TierStatus {
        try await self.statuses.value(for: 0) {
            do { return try await self.readStatus() } catch let error as CacheError {
                self.state.withLock { $0.roster.interrupt() }
                throw error
            }
        }
    }

    /// Returns the claims of loads as the locks that they stand for.
    ///
    /// - Throws: ``CacheError`` if the tier is unavailable.
    package func claims() async throws -> [ResourceStatus] {
        guard try await self.tier.traits.servers.first?.counter?.exists() ?? true else { return [] }
        return try await ClaimLocator(tier: self.tier).allClaims()
    }

    /// Tells other operators of the failures of a server's clients, if there are any and the tier is set up.
    package func share(_ report: ProcessReport) async throws {
        guard report.hasLockFailures, try await self.status().exists else { return }
        try await self.exchange?.store(report, in: self.slot, for: ReportExchange.lastReportTTL)
    }

    private func readStatus() async throws -> TierStatus {
        var status = TierStatus()
        status.exists = try await self.tier.traits.servers.first?.counter?.exists() ?? true
        guard status.exists else { return status }
        func note(_ error: CacheError, in step: String) {
            let text = "\(step): \(error.message)"
            if error.code == .tierRefused { status.refusals.append(text) } else { status.failure = text }
        }
        // One shard that is down must not hide the reports, which are on the first one.
        do { status.servers = try await self.memoryOfServers() } catch let error as CacheError
            where !error.isTierOutage || self.tier.traits.servers.count > 1
        {
            note(error, in: "the memory of the tier is unknown")
        }
        // A server that has just answered can still be unavailable for writes.
        do {
            let error = try await self.watch()
            if let error, error.code == .tierRefused {
                status.refusals.append(error.message)
            } else {
                status.busFailure = error?.message
            }
        } catch let error as CacheError
            where status.memory != nil || !error.isTierOutage
        {
            note(error, in: "processes cannot be asked")
            self.state.withLock { $0.roster.interrupt() }
        }
        for shard in self.tier.traits.servers.dropFirst() where status.failure == nil {
            do { try await ReportExchange(shard.tier)?.watch() } catch let error as CacheError {
                note(error, in: "a shard takes no writes")
            }
        }
        if let answered = self.state.withLock({ $0.watch?.lowerBound })?.after(Self.answerTime),
            self.clock.now < answered
        {
            try await self.clock.sleeper.sleep(until: self.clock.instant(of: answered), tolerance: nil)
        }
        do {
            let reports = try await self.exchange?.reports() ?? []
            self.state.withLock { $0.roster.add(reports, to: &status, at: self.clock.now) }
        } catch let error as CacheError where !error.isTierOutage {
            note(error, in: "reports cannot be read")
            status.isCollecting = true
        }
        return status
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

    /// Returns the names of the caches that a short search finds in the tier or that processes report, sorted.
    package func namesOfSharedCaches() async -> [String] {
        var census = TierCensus(of: nil, in: self.tier)
        let end = self.clock.now.after(Self.searchTime)
        while !census.isComplete, self.clock.now < end, (try? await census.countPage()) != nil {}
        let stored = census.counts.keys.map { String(decoding: $0, as: UTF8.self) }
        let reported = ((try? await self.exchange?.reports()) ?? []).flatMap(\.caches).filter(\.shared).map(\.name)
        return Set(stored + reported).filter { (try? CacheService.check($0)) != nil }.sorted()
    }

    /// Returns the memory of each server of the tier that tells it.
    ///
    /// - Throws: ``CacheError``.
    package func memoryOfServers() async throws -> [TierMemory] {
        var servers: [TierMemory] = []
        for tier in self.tier.traits.servers.compactMap(\.gauge) { servers += try await tier.memory() }
        return servers
    }

    /// Asks processes to report, at most every few seconds.
    ///
    /// - Returns: Why the request was not announced on the bus.
    /// - Throws: ``CacheError`` if the request was not stored.
    func watch() async throws -> CacheError? {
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
    func announce() async -> CacheError? {
        do {
            if let exchange = self.exchange { try await self.bus?.publish(exchange.announcement) }
            return nil
        } catch {
            let cause = error as? CacheError ?? CacheError(.tierUnavailable, "\(error)")
            return CacheError(cause.code, "processes cannot be asked on the bus: \(cause.message)")
        }
    }

    /// Returns the inspector of a cache that has left a trace in the tier, or that a process reports.
    ///
    /// Routes and commands refuse a misspelt name by this function.
    ///
    /// - Parameters:
    ///   - cache: The name of the cache.
    ///   - key: A key that the caller is about to use, which is checked too.
    ///   - time: How long to search among the keys of other caches if a second is not enough.
    /// - Returns: The inspector.
    /// - Throws: ``CacheError``, also with code ``CacheError/Code/unknownCache``.
    @discardableResult
    package func open(_ cache: String, key: String? = nil, searchingFor time: Duration? = nil) async throws
        -> TierInspector
    {
        let inspector = try TierInspector(self.tier, namespace: cache)
        if let key { try CacheLimits.check([key], in: cache) }
        if self.state.withLock({ $0.overview?.cache(named: cache)?.isShared }) == true { return inspector }
        var (isFound, users): (Bool?, [ProcessReport.CacheState]) = (false, [])
        if try await self.tier.traits.servers.first?.counter?.exists() ?? true {
            if let key, try await inspector.find(key)?.isThere == true { return inspector }
            isFound = try await self.hasKeys(of: cache, within: Self.searchTime)
            if isFound == true { return inspector }
            users = try await self.status().processes.flatMap(\.caches).filter { $0.name == cache }
            if users.contains(where: { $0.shared || $0.broadcast != false }) { return inspector }
            if isFound == nil, let time { isFound = try await self.hasKeys(of: cache, within: time) }
            if isFound == true { return inspector }
        }
        guard isFound != nil || !users.isEmpty else {
            throw CacheError(
                .unknownCache,
                "no process reports a cache '\(cache)', and the tier has too many keys to search them all now; "
                    + "`holdfast cache` searches longer"
            )
        }
        let reason =
            users.isEmpty
            ? "no process reports it, and no entry of it was found" : "it is only in the memory of its processes"
        throw CacheError(.unknownCache, "there is no shared cache '\(cache)': \(reason)")
    }

    /// Returns whether the tier has entries, tombstones or invalidations of a cache; `nil` if the time is over first.
    private func hasKeys(of cache: String, within time: Duration) async throws -> Bool? {
        var (census, cursor): (TierCensus, String?) = (TierCensus(of: cache, in: self.tier), nil)
        let (end, counts) = (self.clock.now.after(time), !census.isComplete)
        repeat {
            if counts, (try? await census.countPage()) != nil {
                if census.counts.values.contains(where: { $0 != KeyCounts() }) { return true }
                if census.isComplete { return false }
            } else {
                // Listing needs fewer rights than counting, and reports an outage.
                let page = try await self.tier.keys(in: cache, prefix: "", after: cursor)
                if !page.keys.isEmpty || page.next == nil { return !page.keys.isEmpty }
                cursor = page.next
            }
            try Task.checkCancellation()
        } while self.clock.now < end
        return nil
    }
}
