// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastSystem
import Metrics
import Synchronization

/// The schedules of a store, which are read once for all viewers, and for a fifth of the time at most.
final class JobFeed: Sendable {
    private let locks: LockService
    private let interval: Duration
    private let state = Mutex((jobs: [JobStatus]?.none, nextRead: Int64(0), isReading: false))

    init(locks: LockService, interval: Duration) { (self.locks, self.interval) = (locks, interval) }

    /// The last read; `nil` if that has failed.
    var last: [JobStatus]? { self.state.withLock { $0.jobs } }

    /// The schedules, at most one interval old unless the store is slow.
    func latest() async throws -> [JobStatus] {
        let start = BootTime.now
        let known = self.state.withLock { state -> [JobStatus]? in
            if let jobs = state.jobs, state.isReading || start < state.nextRead { return jobs }
            state.isReading = true
            return nil
        }
        if let known { return known }
        var jobs: [JobStatus]?
        defer {
            let next = BootTime.now + max(self.interval.nanoseconds, 4 * (BootTime.now - start))
            self.state.withLock { $0 = (jobs, next, false) }
        }
        jobs = try await self.locks.jobs()
        return jobs ?? []
    }
}

/// The gauges of all schedules of a store.
final class JobGauges: Sendable {
    private let store: String
    private let factory: any MetricsFactory
    private let recorded = Mutex<[[String]: Gauge]>([:])

    init(store: String, factory: any MetricsFactory) { (self.store, self.factory) = (store, factory) }

    /// Records the schedules, and removes the gauges of all others.
    func record(_ jobs: [JobStatus]) {
        self.recorded.withLock { recorded in
            var gauges: [[String]: Gauge] = [:]
            for job in jobs {
                let dimensions = [(LockNames.store, self.store), (LockNames.schedule, job.name.name)]
                let figures: [(String, Double?)] = [
                    (LockNames.jobDue, job.record.due.map { Double($0) }),
                    (LockNames.jobLastSuccess, job.record.lastSuccess), (LockNames.jobLateSeconds, job.lateness),
                    (LockNames.jobRunning, job.isRunning ? 1 : 0),
                ]
                for case (let label, let value?) in figures {
                    let key = [label, job.name.name]
                    gauges[key] =
                        recorded.removeValue(forKey: key)
                        ?? Gauge(label: label, dimensions: dimensions, factory: self.factory)
                    gauges[key]?.record(value)
                }
            }
            for gauge in recorded.values { gauge.destroy() }
            recorded = gauges
        }
    }
}
#endif
