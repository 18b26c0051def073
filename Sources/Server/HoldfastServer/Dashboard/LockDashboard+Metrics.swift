// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastViews
public import Metrics

extension LockDashboard {
    /// Records the holders, the waiters and the longest wait of the store as gauges, with its state and their age.
    ///
    /// Call it before the metrics are exported, in one process only: all would report the same numbers. If the store
    /// cannot be read, `LockNames.storeUp` becomes 0 and the gauges of its locks are removed.
    ///
    /// - Parameters:
    ///   - store: The value of the dimension ``LockNames/store``, as for `MetricsObserver`.
    ///   - factory: The factory of the gauges.
    /// - Throws: ``LockError`` if the store does not answer; `CancellationError`.
    public func recordMetrics(store: String, factory: any MetricsFactory = MetricsSystem.factory) async throws {
        let snapshot = try await self.feed.latest()
        StoreGauges(store: store, factory: factory).record(snapshot, isUp: snapshot.problem == nil)
        if let problem = snapshot.problem { throw LockError(.storeUnavailable, problem) }
    }
}

/// The gauges of a whole store.
struct StoreGauges: Sendable {
    let store: String
    let factory: any MetricsFactory

    /// Records a read.
    ///
    /// Figures that could not be brought up to date are removed, so that nobody takes them for the present ones.
    func record(_ snapshot: SurveyFeed.Snapshot, isUp: Bool, isOverdue: Bool = false) {
        self.gauge(LockNames.storeUp).record(isUp ? 1 : 0)
        self.gauge(LockNames.surveyAgeSeconds).record(snapshot.age.inSeconds)
        let overview = snapshot.overview
        // Other libraries do not say since when they hold a lock.
        let oldestBlocker = overview.blockers.lazy.compactMap { $0.holder.heldFor ?? $0.longestWait }.max()
        let figures = [
            (LockNames.holders, Double(overview.holders + snapshot.omitted.holders)),
            (LockNames.waiters, Double(overview.waiters + snapshot.omitted.waiters)),
            (LockNames.oldestWaitSeconds, overview.oldestWait?.inSeconds ?? 0),
            (LockNames.oldestBlockerSeconds, oldestBlocker?.inSeconds ?? 0),
        ]
        let isCurrent = snapshot.isComplete && snapshot.problem == nil && !isOverdue
        for (name, value) in figures {
            if isCurrent { self.gauge(name).record(value) } else { self.gauge(name).destroy() }
        }
    }

    /// Records the verdict on health.
    func record(_ verdict: HealthVerdict) {
        for status in HealthVerdict.Status.allCases {
            Gauge(label: LockNames.health, dimensions: [("status", "\(status)")], factory: self.factory)
                .record(status == verdict.status ? 1 : 0)
        }
        for kind in HealthProblem.Kind.allCases {
            Gauge(label: LockNames.healthProblems, dimensions: [("kind", kind.rawValue)], factory: self.factory)
                .record(verdict.problems.count { $0.kind == kind })
        }
    }

    private func gauge(_ name: String) -> Gauge {
        Gauge(label: name, dimensions: [(LockNames.store, self.store)], factory: self.factory)
    }
}
#endif
