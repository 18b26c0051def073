// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
package import HoldfastAlerts
import HoldfastCore
import HoldfastSystem
import HoldfastViews
package import Metrics
import Synchronization

/// Checks regularly that a store grants locks, and keeps its gauges and trends.
///
/// Only ``run(log:)`` calls the store. A scrape therefore gets its answer in time even if the store is silent, and a read
/// of a large store is not abandoned with the scrape that asked for it.
package final class StoreMonitor: Sendable {
    private struct State {
        /// Whether the last check succeeded; `nil` before the first one has ended.
        var isUp: Bool?
        /// When the present outage began, and the kinds of errors that were logged for it.
        var outage: (start: Int64, codes: Set<LockError.Code>)?

        /// The number of checks in a row that succeeded.
        var successes = 0
        /// Why the last read failed although checks succeed, and whether the log says so.
        var unreadable: (problem: String?, isLogged: Bool) = (nil, false)
        var problems = ProblemSeries()
    }

    /// The time between two checks.
    private static let interval: Duration = .seconds(3)

    /// How long the trends repeat the last read; without viewers, only the alerts read the store, every 15 s.
    private static let readValidity: Duration = .seconds(20)

    private let feed: SurveyFeed
    private let gauges: StoreGauges
    /// The gauges of jobs and problems.
    private let changingGauges: GaugeSet
    private let state = Mutex(State())
    private let health: HealthFeed

    /// Creates a monitor.
    ///
    /// - Parameters:
    ///   - dashboard: The dashboard whose reads of the store it shares.
    ///   - store: The value of the dimension `store`.
    ///   - factory: The factory of the gauges.
    package init(of dashboard: LockDashboard, store: String, factory: any MetricsFactory) {
        (self.feed, self.health) = (dashboard.feed, dashboard.health)
        self.gauges = StoreGauges(store: store, factory: factory)
        self.changingGauges = GaugeSet(factory: factory)
    }

    /// Checks the store and reads it on request, until the task is cancelled.
    ///
    /// - Parameter log: Gets a line when the store fails, when it fails in another way, and when it works again; and
    ///   likewise when only reads fail.
    package func run(log: @escaping @Sendable (String) -> Void) async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.health.run() }
            repeat { await self.check(log: log) } while await Self.pause(Self.interval)
        }
    }

    /// Brings the gauges up to date.
    package func record() async {
        let (successes, read) = (self.state.withLock { $0.successes }, self.feed.last.number)
        await self.health.refresh()
        let verdict = HealthVerdict(self.health.observations)
        self.gauges.record(verdict)
        self.state.withLock { [last = self.feed.last] state in
            state.problems.update(with: verdict, at: .now)
            // A read that fails just after an outage belongs to it.
            if min(successes, state.successes) > (last.number == read ? 5 : 1) {
                state.unreadable.problem = last.problem
            }
        }
        let (snapshot, isUp) = (self.feed.last, self.state.withLock { $0.isUp ?? false })
        // The read of a silent store has not failed yet, and a store that refuses writes can still be read.
        let isOverdue = !isUp && snapshot.age > self.feed.interval + HealthFeed.patience
        self.gauges.record(snapshot, isUp: isUp, isOverdue: isOverdue)
        self.recordChangingGauges(jobs: isOverdue ? [] : self.feed.jobs.last.value ?? [])
    }

    /// The series of the problems at the last ``record()``, with the names and sentences that metrics leave out.
    package var problems: [MetricSample] { self.state.withLock { $0.problems.samples(namingLocks: true) } }

    private func recordChangingGauges(jobs: [JobStatus]) {
        var values: [GaugeSet.Series: Double] = [:]
        for job in jobs {
            let dimensions = [LockNames.store: self.gauges.store, LockNames.schedule: job.name.name]
            let figures: [(String, Double?)] = [
                (LockNames.jobDue, job.record.due.map { Double($0) }),
                (LockNames.jobLastSuccess, job.record.lastSuccess), (LockNames.jobLateSeconds, job.lateness),
                (LockNames.jobRunning, job.isInProgress ? 1 : 0),
            ]
            for (name, value) in figures { values[.init(name: name, dimensions: dimensions)] = value }
        }
        for sample in self.state.withLock({ $0.problems.samples(namingLocks: false) }) {
            let series = GaugeSet.Series(name: sample.name, dimensions: sample.labels)
            values[series] = max(values[series] ?? 0, sample.value)
        }
        self.changingGauges.replace(with: values)
    }

    private func check(log: @escaping @Sendable (String) -> Void) async {
        let start = BootTime.now
        var problem: LockError?
        do { try await self.feed.locks.probeAllServers(within: Observations.timeout) } catch {
            problem = error as? LockError ?? LockError(.storeUnavailable, "\(error)")
        }
        guard !Task.isCancelled else { return }
        self.note(problem, since: start).map(log)
        let (now, last) = (BootTime.now, self.feed.last)
        let isCurrent = problem == nil && last.problem == nil && last.age < self.feed.interval + Self.readValidity
        self.feed.trends.withLock { trends in
            trends.add(check: problem.map { .failure($0) } ?? .success(.nanoseconds(now - start)), at: now)
            if isCurrent { trends.add(last, at: now) }
        }
        self.health.firstCheck.wake(.finished)
    }

    /// Notes the result of a check that began at `start`, and returns a line for the log if the result is news.
    private func note(_ problem: LockError?, since start: Int64) -> String? {
        self.state.withLock { state in
            state.isUp = problem == nil
            state.successes = problem == nil ? state.successes + 1 : 0
            guard let problem else {
                if let outage = state.outage.take() {
                    return "the store works again after \(Duration.nanoseconds(BootTime.now - outage.start).brief)"
                }
                guard state.unreadable.isLogged != (state.unreadable.problem != nil) else { return nil }
                state.unreadable.isLogged.toggle()
                return state.unreadable.problem.map { "the store grants locks, but does not list them: \($0)" }
                    ?? "the store lists its locks again"
            }
            state.unreadable = (nil, false)
            var outage = state.outage ?? (start, [])
            let isNew = outage.codes.insert(problem.code).inserted
            state.outage = outage
            return isNew ? "the store fails, and no locks are granted: \(problem.message)" : nil
        }
    }

    /// Sleeps, and returns whether the task may go on.
    private static func pause(_ duration: Duration) async -> Bool {
        (try? await Task.sleep(for: duration, clock: .continuous)) != nil
    }
}
#endif
