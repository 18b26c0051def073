// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
import HoldfastOperators
package import HoldfastSupport

/// The one verdict on health, which the page, `holdfast top`, `holdfast doctor` and the metrics show.
///
/// A pure function of what was observed. It is "well" only if each part was seen to work, completely and lately.
package struct HealthVerdict: Sendable {
    /// The verdict in one word, from good to bad.
    package enum Status: Sendable, Comparable, CaseIterable {
        case well, unknown, warning, critical
    }

    /// The age from which a check proves nothing, and that of a list, which a large store makes less often.
    private static let checkValidity: Duration = .seconds(12)
    private static let listValidity: Duration = .seconds(120)
    /// A lock blocks if its queue has not moved for this time.
    private static let longStandstill = CallKind.acquisition.limit
    /// It also does if a request has waited for the first of these times, or waits for a hold of the second one.
    private static let longWait: Duration = .seconds(600)
    private static let longHold: Duration = .seconds(900)
    /// The most problems of one kind that are shown.
    private static let mostShown = 5

    /// The problems: the worst first, and among equals the causes.
    package private(set) var problems: [HealthProblem] = []

    /// What the verdict cannot see with this store, as a sentence; `nil` if processes report to it.
    package let blindSpot: String?
    /// The names of the processes that report.
    let processes: Set<String>
    /// The locks as the store shows them.
    private let locks: Observed<LockOverview>?

    /// The status of the worst problem.
    package var status: Status { self.problems.map(\.status).max() ?? .well }

    /// What to say if there is no problem.
    package var textIfWell: String { "all is well" + (self.blindSpot.map { " in the store. \($0)" } ?? "") }

    /// The first few problems of each kind.
    package var shown: [HealthProblem] {
        var counts: [HealthProblem.Kind: Int] = [:]
        return self.problems.filter { problem in
            counts[problem.kind, default: 0] += 1
            return counts[problem.kind, default: 0] <= Self.mostShown
        }
    }

    /// The verdict for scripts and the page.
    package var members: JSONObject {
        let shown = self.shown
        return [
            "status": .string("\(self.status)"), "problems": .array(shown.map(\.json)),
            "problems_left_out": .integer(Int64(self.problems.count - shown.count)),
            "not_seen": .optional(self.blindSpot),
        ]
    }

    /// Judges observations.
    package init(_ seen: Observations) {
        self.locks = seen.locks
        self.processes = Set((seen.caches?.value?.processes ?? []).map(\.name))
        self.blindSpot =
            seen.caches == nil || seen.caches?.value?.exists == false
            ? "Calls that fail or hang in services, and crashes, are not seen: processes report only through a shared tier"
            : nil
        if case .failed(let reason)? = seen.store {
            self.add(.storeDown, of: .store, saying: "The store grants no locks: \(reason)", next: "holdfast doctor")
        } else {
            self.require(seen.store, named: "The store", of: .store, within: Self.checkValidity)
            self.require(seen.locks, named: "The locks", of: .store, within: Self.listValidity)
            self.require(seen.jobs, named: "The jobs", of: .store, within: Self.listValidity)
        }
        // Without a lock, the findings only repeat why.
        for finding in seen.findings where seen.store?.value != nil {
            let summary = "The store has a problem (\(finding.name): \(finding.value))"
            self.add(.storeUnsafe, of: .store, saying: summary, next: finding.advice ?? "holdfast doctor")
        }
        if seen.awaitsInstallation {
            let summary = "No lock was tried, because that would install or migrate the tables"
            self.add(
                .checking,
                of: .store,
                saying: summary,
                next: "run the output of `holdfast sql`, also if the service uses only caches"
            )
        }
        if case .failed(let reason)? = seen.caches {
            self.addTierOutage(reason)
        } else {
            self.require(seen.caches, named: "The caches", of: .tier, within: Self.checkValidity)
        }
        if let locks = seen.locks?.value { self.judge(locks, jobs: Set((seen.jobs?.value ?? []).map(\.name))) }
        for job in seen.jobs?.value ?? [] { self.judge(job) }
        if let caches = seen.caches?.value { self.judge(caches) }
        var servers = seen.caches?.value?.lockServers ?? []
        if let own = seen.own, own.hasLockFailures { servers = servers.filter { $0.id != own.id } + [own] }
        for server in servers.sorted(by: { $0.name < $1.name }) { self.judge(server) }
        self.add(seen.alerts)
        self.problems = HealthProblem.Kind.allCases.flatMap { kind in self.problems.filter { $0.kind == kind } }
            .sorted { $0.status > $1.status }
    }

    mutating func add(
        _ kind: HealthProblem.Kind,
        of subject: HealthProblem.Subject,
        saying summary: String,
        next: String,
        failures: Int = 1
    ) {
        var problem = HealthProblem(kind, of: subject, saying: summary, next: next)
        problem.failures = failures
        self.add(problem)
    }

    mutating func add(_ problem: HealthProblem) { self.problems.append(problem) }

    /// Adds a problem unless all of a part was seen lately.
    private mutating func require<Value>(
        _ part: Observed<Value>?,
        named name: String,
        of subject: HealthProblem.Subject,
        within validity: Duration
    ) {
        let text: String
        switch part {
        case .pending:
            return self.add(.checking, of: subject, saying: "\(name): no answer yet", next: "wait a few seconds")
        case .failed(let reason), .refused(let reason): text = "cannot be checked: \(reason)"
        case .seen(_, let coverage) where coverage.kind != .complete: text = "could be checked only in part"
        case .seen(_, let coverage) where coverage.age > validity:
            text = "could not be checked for \(DurationText.short(coverage.age))"
        case .seen, nil: return
        }
        self.add(.unchecked, of: subject, saying: "\(name) \(text)", next: Self.adviceOnUnchecked)
    }

    static let adviceOnRun =
        "find out whether its run hangs; if so, restart its process, and give the job an atMost"
    static let adviceOnHolder =
        "find out with `holdfast why` whether the holder hangs; if so, stop or restart its process"
    static let adviceOnUnchecked = "check the load of the server, and the rights of the user in its URL"

    private mutating func judge(_ locks: LockOverview, jobs: Set<Resource>) {
        for deadlock in locks.deadlocks {
            let subject = deadlock.cycle.first.map { HealthProblem.Subject.lock($0.from.resource.name) } ?? .store
            self.add(.deadlock, of: subject, saying: "A deadlock: \(deadlock)", next: "holdfast graph")
        }
        var named: Set<Resource> = []
        for blocker in locks.blockers where !blocker.isDeadlocked {
            let (wait, hold) = (blocker.longestWait ?? blocker.holder.heldFor ?? .zero, blocker.holder.heldFor ?? .zero)
            let standsStill =
                wait > Self.longStandstill && (locks.newestHold(of: blocker.resource) ?? wait) > Self.longStandstill
            guard standsStill || wait > Self.longWait || hold > Self.longHold, named.insert(blocker.resource).inserted
            else { continue }
            let (name, holder) = (blocker.resource.name, blocker.holder.owner?.description ?? blocker.holder.name)
            let waiters = blocker.blocked == 1 ? "1 request has" : "\(blocker.blocked) requests have"
            self.add(
                .holderBlocks,
                of: .lock(name),
                saying: "\(holder) holds '\(name)', and \(waiters) waited for up to \(DurationText.short(wait))",
                next: jobs.contains(blocker.resource) ? Self.adviceOnRun : Self.adviceOnHolder
            )
        }
    }

    /// Returns whether the store shows that a lock was granted lately, in whichever process.
    func queueMoves(for lock: Resource) -> Bool {
        guard case .seen(let locks, let coverage)? = self.locks, let hold = locks.newestHold(of: lock) else {
            return false
        }
        // An old list does not show that the lock has passed on since.
        return hold + coverage.age <= Self.longStandstill
    }

    /// Adds the alerts whose cause was not observed otherwise.
    private mutating func add(_ alerts: [Alert]) {
        let observed = Set(self.problems.map(\.kind))
        // Skip alerts that derive from the verdict, or they would never clear.
        for alert in alerts where !alert.followsVerdict {
            let kind = HealthProblem.Kind.allCases.first { $0.alerts.contains { $0.name == alert.name } } ?? .alert
            guard !observed.contains(kind) else { continue }
            let subject =
                alert.labels["cache"].map(HealthProblem.Subject.cache) ?? alert.labels["schedule"].map { .job($0) }
                ?? (alert.labels["tier"] == nil ? .store : .tier)
            self.add(kind, of: subject, saying: "The alert \(alert.name) fires: \(alert.summary)", next: alert.nextStep)
            self.problems[self.problems.count - 1].status = alert.severity == .critical ? .critical : .warning
        }
    }
}

extension LockOverview {
    /// Returns the time since the last grant of a lock that is still held; `nil` if the store does not know it.
    fileprivate func newestHold(of lock: Resource) -> Duration? {
        self.statuses[lock]?.holders.compactMap(\.heldFor).min()
    }
}
