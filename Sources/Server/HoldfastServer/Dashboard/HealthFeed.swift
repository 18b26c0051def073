// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastViews
import Synchronization

/// Gathers the observations behind the verdict on health, once for all viewers and scrapers.
///
/// While ``run()`` runs, it makes all reads, so that a silent or large part delays no answer. Otherwise the viewers do.
final class HealthFeed: Sendable {
    /// How long a request waits for new reads.
    static let patience: Duration = .seconds(2)

    /// Reads one part on request, and then wakes the request.
    private struct Reader: Sendable {
        let requests = AsyncStream.makeStream(of: Wakeup.self, bufferingPolicy: .bufferingNewest(1024))
        let read: @Sendable () async -> Void
    }

    /// Woken when ``StoreMonitor`` has checked the store.
    let firstCheck = Wakeup()
    private let feed: SurveyFeed
    private let probe: WatchedPart<Void>
    private let setup: WatchedPart<[Finding]>
    private let caches: WatchedPart<TierStatus>?
    private let reportsItself: Bool
    private let alerts: CurrentAlerts?
    private let readers: [Reader]
    private let isRunning = Atomic(false)

    /// Creates the feed of a service with its own caches, or of a server that looks at those of all processes.
    init(of feed: SurveyFeed, alerts: CurrentAlerts?, own: CacheService?, shared: TierOperator?) {
        self.feed = feed
        self.alerts = alerts
        self.reportsItself = own == nil
        self.setup = Observations.setup(of: feed.locks)
        self.probe = WatchedPart(
            every: { _ in .seconds(1) },
            read: { try await feed.locks.probeAllServers(within: Observations.timeout) }
        )
        let status: @Sendable () async throws -> TierStatus = {
            // The status says why this fails.
            try? await shared?.share(ProcessReport(of: feed.locks))
            return try await shared?.status() ?? TierStatus(processes: own.map { [$0.reportForOperators()] } ?? [])
        }
        self.caches = own == nil && shared == nil ? nil : WatchedPart(every: { _ in .seconds(1) }, read: status)
        self.readers = [Reader { _ = try? await feed.latest() }, Reader { _ = try? await feed.jobs.latest() }]
    }

    /// The last reads.
    var observations: Observations {
        var seen = Observations()
        switch self.feed.trends.withLock({ $0.check }) {
        case .success: seen.store = .seen(())
        case .failure(let error): seen.store = .failed(error.message)
        case nil: seen.store = self.probe.last
        }
        let locks = self.feed.last
        seen.locks =
            locks.problem.map(Observed.failed) ?? (locks.isComplete ? .seen(locks.overview, locks.coverage) : .pending)
        seen.jobs = self.feed.locks.keepsJobs ? self.feed.jobs.last : nil
        seen.caches = self.caches?.last
        seen.findings = self.setup.last.value ?? []
        if self.reportsItself { seen.own = ProcessReport(of: self.feed.locks) }
        // The alerts of a server come from what it observes, and another server would not have them.
        if !self.isRunning.load(ordering: .relaxed) { seen.alerts = self.alerts?.firing ?? [] }
        return seen
    }

    /// Makes the reads that are asked for, and keeps watching the processes, until the task is cancelled.
    func run() async {
        self.isRunning.store(true, ordering: .relaxed)
        await withDiscardingTaskGroup { group in
            group.addTask { await Self.repeating { _ = try? await self.caches?.latest() } }
            _ = await self.firstCheck.wait()
            for reader in self.readers {
                group.addTask {
                    for await request in reader.requests.stream {
                        await reader.read()
                        request.wake(.finished)
                    }
                }
            }
            await Self.repeating {
                if case .success? = self.feed.trends.withLock({ $0.check }) { _ = try? await self.setup.latest() }
            }
        }
    }

    /// Brings the observations up to date.
    func refresh() async {
        guard self.isRunning.load(ordering: .relaxed) else {
            return await withDiscardingTaskGroup { group in
                for reader in self.readers { group.addTask { await reader.read() } }
                group.addTask { if (try? await self.probe.latest()) != nil { _ = try? await self.setup.latest() } }
                _ = try? await self.caches?.latest()
            }
        }
        let end = ContinuousClock.now + Self.patience
        let requests = self.readers.map { _ in Wakeup() }
        for (reader, request) in zip(self.readers, requests) { reader.requests.continuation.yield(request) }
        for request in requests { _ = await request.wait(until: end, on: ContinuousClock()) }
    }

    private static func repeating(_ read: () async -> Void) async {
        while (try? await Task.sleep(for: .seconds(1), clock: .continuous)) != nil { await read() }
    }
}
#endif
