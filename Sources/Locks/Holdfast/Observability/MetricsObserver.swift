// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
public import Metrics

/// Records lock events as metrics of swift-metrics, with the names in ``LockNames``.
///
/// The meters of frequent events are created once. Resources are never a dimension, so the number of series is limited
/// to stores × modes × outcomes. Each scheduled job adds ten series. While the observer exists, it also exports the
/// network traffic of the process, once for each factory.
public struct MetricsObserver: LockObserver, StoreCallObserver, JobObserver {
    private let store: String
    private let factory: any MetricsFactory
    private let renewed: Counter
    private let renewalLost: Counter
    private let renewalUnknown: Counter
    private let renewal: Timer
    private let interruptions: Counter
    private let network: NetworkMetrics
    private let modes: [LockMode.Kind: ModeMeters]
    private let calls: [StoreCall.Operation: (answered: Timer, failed: Timer)]

    private struct ModeMeters: Sendable {
        let held: Timer
        let outcomes: [String: (wait: Timer, count: Counter)]
    }

    /// Creates an observer and its meters.
    ///
    /// - Parameters:
    ///   - store: The short name of the store, as in `service.capabilities.name`.
    ///   - factory: The factory that creates the meters; by default that of the process.
    public init(store: String, factory: (any MetricsFactory)? = nil) {
        let factory = factory ?? MetricsSystem.factory
        self.store = store
        self.factory = factory
        self.network = NetworkMetrics(factory: factory)
        func renewals(_ outcome: String) -> Counter {
            Counter(
                label: LockNames.renewalsTotal,
                dimensions: [(LockNames.store, store), (LockNames.outcome, outcome)],
                factory: factory
            )
        }
        self.renewed = renewals("renewed")
        self.renewalLost = renewals("lost")
        self.renewalUnknown = renewals("unknown")
        self.renewal = Timer(
            label: LockNames.renewalSeconds,
            dimensions: [(LockNames.store, store)],
            factory: factory
        )
        self.interruptions = Counter(
            label: LockNames.interruptionsTotal,
            dimensions: [(LockNames.store, store)],
            factory: factory
        )
        var modes: [LockMode.Kind: ModeMeters] = [:]
        for kind in LockMode.Kind.allCases { modes[kind] = Self.meters(for: kind, store: store, factory: factory) }
        self.modes = modes
        var calls: [StoreCall.Operation: (answered: Timer, failed: Timer)] = [:]
        for operation in StoreCall.Operation.allCases {
            func timer(_ outcome: String) -> Timer {
                let dimensions = [
                    (LockNames.store, store), (LockNames.call, operation.rawValue), (LockNames.outcome, outcome),
                ]
                return Timer(label: LockNames.storeCallSeconds, dimensions: dimensions, factory: factory)
            }
            calls[operation] = (timer("answered"), timer("failed"))
        }
        self.calls = calls
        Gauge(label: LockNames.buildInfo, dimensions: [(LockNames.version, Release.version)], factory: factory).record(
            1
        )
        // Alerts on an increase of these counters would miss the first event of a series that starts with it.
        for reason in LossReason.allCases {
            self.countRare(LockNames.lossesTotal, dimension: (LockNames.reason, reason.rawValue), by: 0)
        }
        for label in [LockNames.outlivedTotal, LockNames.deadlocksTotal] { self.countRare(label, by: 0) }
        for counter in [self.renewed, self.renewalLost, self.renewalUnknown] { counter.increment(by: 0) }
    }

    private static func meters(
        for kind: LockMode.Kind,
        store: String,
        factory: any MetricsFactory
    ) -> ModeMeters {
        let base = [(LockNames.store, store), (LockNames.mode, kind.rawValue)]
        var outcomes: [String: (wait: Timer, count: Counter)] = [:]
        for outcome in ["free", "waited", "reentered", "resumed", "busy", "timeout", "deadlock", "cancelled", "failed"]
        {
            let dimensions = base + [(LockNames.outcome, outcome)]
            outcomes[outcome] = (
                Timer(label: LockNames.waitSeconds, dimensions: dimensions, factory: factory),
                Counter(label: LockNames.acquisitionsTotal, dimensions: dimensions, factory: factory)
            )
        }
        return ModeMeters(
            held: Timer(label: LockNames.heldSeconds, dimensions: base, factory: factory),
            outcomes: outcomes
        )
    }

    /// Records an event.
    ///
    /// - Parameter event: The event.
    public func observe(_ event: LockEvent) {
        switch event {
        case .acquired(let acquisition):
            self.count(acquisition.path.rawValue, mode: acquisition.grant.mode, waited: acquisition.waited)
        case .notAcquired(let failure): self.count(failure.outcome.rawValue, mode: failure.mode, waited: failure.waited)
        case .released(let grant, let reply, let held):
            self.modes[grant.mode.kind]?.held.recordNanoseconds(held.nanoseconds)
            self.countRare(LockNames.releasesTotal, dimension: (LockNames.outcome, reply.rawValue))
        case .renewed(let renewals):
            self.renewed.increment(by: renewals.renewed)
            self.renewalLost.increment(by: renewals.lost)
            self.renewalUnknown.increment(by: renewals.unknown)
            self.renewal.recordNanoseconds(renewals.duration.nanoseconds)
        case .lost(_, let reason, _):
            self.countRare(LockNames.lossesTotal, dimension: (LockNames.reason, reason.rawValue))
        case .revokeRequested: self.countRare(LockNames.revocationsTotal)
        case .abandoned: self.countRare(LockNames.abandonedTotal)
        case .outlived: self.countRare(LockNames.outlivedTotal)
        case .cleanUpFailed: self.countRare(LockNames.cleanUpFailuresTotal)
        case .deadlock: self.countRare(LockNames.deadlocksTotal)
        case .converted(let grant, _):
            self.countRare(LockNames.conversionsTotal, dimension: (LockNames.mode, grant.mode.kind.rawValue))
        case .signalsInterrupted: self.interruptions.increment()
        }
    }

    /// Records a call of the store.
    ///
    /// - Parameter call: The call.
    public func observe(_ call: StoreCall) {
        guard let timers = self.calls[call.operation] else { return }
        (call.error == nil ? timers.answered : timers.failed).recordNanoseconds(call.duration.nanoseconds)
    }

    /// Records an event of a scheduled job.
    ///
    /// - Parameter event: The event.
    public func observe(job event: JobEvent) {
        let job = [(LockNames.store, self.store), (LockNames.schedule, event.name.name)]
        let hasEnded = event.run == nil && event.due == nil
        // All series exist from the start, so that an alert sees the first increase.
        for outcome in event.run.map({ [$0.outcome] }) ?? JobEvent.Outcome.allCases {
            let dimensions = job + [(LockNames.outcome, outcome.rawValue)]
            let runs = Counter(label: LockNames.jobRunsTotal, dimensions: dimensions, factory: self.factory)
            if hasEnded { runs.destroy() } else { runs.increment(by: event.run == nil ? 0 : 1) }
        }
        // A series that only disappears looks like a job whose processes are gone.
        for (label, date) in [
            (LockNames.jobDue, event.due ?? .distantFuture), (LockNames.jobLastSuccess, event.lastSuccess),
        ] {
            guard let date else { continue }
            Gauge(label: label, dimensions: job, factory: self.factory).record(date.timeIntervalSince1970)
        }
    }

    private func count(_ outcome: String, mode: LockMode, waited: Duration) {
        guard let meters = self.modes[mode.kind]?.outcomes[outcome] else { return }
        meters.wait.recordNanoseconds(waited.nanoseconds)
        meters.count.increment()
    }

    /// Counts a rare event, for which no meter is kept.
    private func countRare(_ label: String, dimension: (String, String)? = nil, by number: Int64 = 1) {
        let dimensions = [(LockNames.store, self.store)] + (dimension.map { [$0] } ?? [])
        Counter(label: label, dimensions: dimensions, factory: self.factory).increment(by: number)
    }
}
