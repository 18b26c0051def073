// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastViews
import Synchronization

/// Gathers the observations behind the verdict on health, once for all viewers and scrapers.
///
/// While ``run()`` runs, it makes all reads, so that a silent or large part delays no answer. Otherwise the viewers do.
final class HealthFeed: Sendable {
    /// How long a request waits for new reads.
    static let patience: Duration = .seconds(2)

    /// Requests for reads of one part, and how many were answered.
    private final class Reader: Sendable {
        let requests = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let reads = Atomic(0)
        let read: @Sendable () async -> Void

        init(_ read: @escaping @Sendable () async -> Void) { self.read = read }
    }

    private let feed: SurveyFeed
    private let probe: ObservationFeed<Void>
    private let caches: ObservationFeed<TierStatus>?
    private let alerts: CurrentAlerts?
    private let readers: [Reader]
    private let isRunning = Atomic(false)
    /// Until when processes are asked to report.
    private let watchEnd = Atomic<Int64>(0)

    init(of feed: SurveyFeed, alerts: CurrentAlerts?, caches: (@Sendable () async throws -> TierStatus)?) {
        (self.feed, self.alerts) = (feed, alerts)
        self.probe = ObservationFeed(every: .seconds(1)) { try await feed.locks.probe(within: Observations.timeout) }
        self.caches = caches.map { ObservationFeed(every: .seconds(1), read: $0) }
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
        (seen.caches, seen.alerts) = (self.caches?.last, self.alerts?.firing ?? [])
        return seen
    }

    /// Makes the reads that are asked for, until the task is cancelled.
    func run() async {
        self.isRunning.store(true, ordering: .relaxed)
        await withDiscardingTaskGroup { group in
            for reader in self.readers {
                group.addTask {
                    for await _ in reader.requests.stream {
                        await reader.read()
                        reader.reads.add(1, ordering: .relaxed)
                    }
                }
            }
            while let caches, (try? await Task.sleep(for: .milliseconds(500), clock: .continuous)) != nil {
                if BootTime.now < self.watchEnd.load(ordering: .relaxed) { _ = try? await caches.latest() }
            }
        }
    }

    /// Brings the observations up to date.
    ///
    /// - Parameter time: How long to go on asking processes, so that one is noticed that falls silent before the next call.
    func refresh(watchingFor time: Duration) async {
        if time > .zero { self.watchEnd.max(BootTime.now + time.nanoseconds, ordering: .relaxed) }
        guard self.isRunning.load(ordering: .relaxed) else {
            return await withDiscardingTaskGroup { group in
                for reader in self.readers { group.addTask { await reader.read() } }
                group.addTask { try? await self.probe.latest() }
                if time > .zero { _ = try? await self.caches?.latest() }
            }
        }
        let (reads, end) = (
            self.readers.map { $0.reads.load(ordering: .relaxed) }, BootTime.now + Self.patience.nanoseconds
        )
        for reader in self.readers { reader.requests.continuation.yield() }
        var isWaiting: Bool {
            zip(self.readers, reads).contains { $0.reads.load(ordering: .relaxed) == $1 }
                || self.feed.trends.withLock { $0.check == nil }
        }
        while isWaiting, BootTime.now < end, (try? await Task.sleep(for: .milliseconds(10), clock: .continuous)) != nil
        {}
    }
}
#endif
