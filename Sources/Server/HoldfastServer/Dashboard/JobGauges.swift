// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import Metrics
import Synchronization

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
                    (LockNames.jobRunning, job.isInProgress ? 1 : 0),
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
