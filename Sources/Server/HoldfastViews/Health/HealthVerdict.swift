// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastAlerts
import HoldfastCache
import HoldfastCore
package import HoldfastSystem

/// The one verdict on health, which the page, `holdfast top`, `holdfast doctor` and the metrics show.
///
/// A pure function of what was observed. It is "well" only if each part was seen to work, completely and lately.
///
/// - Calls of one kind are a problem if over 5 % of them have failed in the last 10 to 20 s, or if the latest call has
///   failed within a minute.
/// - A call is slow after 10 s if it waits for a lock, after 1 s if it reads or loads a cache, and otherwise after 5 s.
///   Its own `waitLimit`, `hardTimeout` or `attemptTimeout` is added while it is open. Standbys, barriers and latches
///   may wait for any time.
/// - A caller who gives up counts as a failure if the call was slow, or if callers have waited for 10 s in total without
///   any success. A `tryWithLock` that finds the lock taken is no failure.
/// - A queue of slow calls is a problem if it keeps growing. It is also a problem if it has stood still for longer than
///   it had advanced before, both counted from the arrival of its oldest call.
/// - A lock is a problem if a request has waited for 10 minutes, or if a holder of 15 minutes blocks a request.
/// - A job is a problem if it has a failed or missed run, and `retries` or a `missedWindow`.
/// - A crash is a problem for 10 minutes, or until the program has started again and stays up.
/// - Different lock stores are critical among the replicas of one program, and a warning between programs. Two SQLite
///   files are not told apart.
package struct HealthVerdict: Sendable {
    /// The verdict in one word, from good to bad.
    package enum Status: Sendable, Comparable, CaseIterable {
        case well, unknown, warning, critical
    }

    /// The age from which a check proves nothing, and that of a list, which a large store makes less often.
    private static let checkValidity: Duration = .seconds(12)
    private static let listValidity: Duration = .seconds(120)
    /// The most problems of one kind that are shown.
    private static let mostShown = 5

    /// The problems: the worst first, and among equals the causes.
    package private(set) var problems: [HealthProblem] = []

    /// The number of processes that report.
    private let processCount: Int
    /// The names of the jobs that are running.
    let runningJobs: Set<String>

    /// The status of the worst problem.
    package var status: Status { self.problems.map(\.status).max() ?? .well }

    /// What to say if there is no problem.
    package var textIfWell: String { "all is well\(self.processCount == 0 ? " in the store" : ""). \(self.basis)" }

    /// What the verdict rests on and what it cannot see, as a sentence.
    package var basis: String {
        guard self.processCount > 0 else {
            return "No process reports through a shared tier, so calls that fail or hang, and crashes, are not seen"
        }
        let processes = self.processCount == 1 ? "1 process reports" : "\(self.processCount) processes report"
        return "\(processes); the calls of scripts and of programs without this tier are not seen"
    }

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
            "not_seen": .string(self.basis),
        ]
    }

    /// Judges observations.
    package init(_ seen: Observations) {
        self.processCount = seen.caches?.value?.processes.count ?? 0
        self.runningJobs = Set((seen.jobs?.value ?? []).filter(\.isRunning).map(\.name.name))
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
        let reports = seen.reports
        self.judgeLocks(seen.locks, requestedBy: reports)
        for job in seen.jobs?.value ?? [] { self.judge(job) }
        if let caches = seen.caches?.value { self.judge(caches) }
        self.judge(reports)
        self.judgeLockStores(of: seen.caches?.value?.processes ?? [])
        self.add(seen.alerts)
        self.problems = HealthProblem.Kind.allCases.flatMap { kind in self.problems.filter { $0.kind == kind } }
            .sorted { $0.status > $1.status }
        for cause in self.outages {
            for index in self.problems.indices
            where self.problems[index].cause == cause && self.problems[index].subject != .tier {
                self.problems[index].nextStep = "first bring the \(cause) back, whose outage explains this"
            }
        }
    }

    /// The servers that the observer itself has found down.
    var outages: [HealthProblem.Cause] {
        HealthProblem.Cause.allCases.filter { cause in
            self.problems.contains {
                cause == .store ? $0.kind == .storeDown : $0.kind == .tierDown && $0.subject == .tier
            }
        }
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

    /// Removes a problem whose cause another one names.
    mutating func remove(_ kind: HealthProblem.Kind, of subject: HealthProblem.Subject) {
        self.problems.removeAll { $0.kind == kind && $0.subject == subject }
    }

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
        case .refused(let reason):
            let next = "remove that cause; if it names none, check the rights of the user in the URL"
            return self.add(.unchecked, of: subject, saying: "\(name) cannot be checked: \(reason)", next: next)
        case .failed(let reason): text = "cannot be checked: \(reason)"
        case .seen(_, let coverage) where coverage.kind != .complete: text = "could be checked only in part"
        case .seen(_, let coverage) where coverage.age > validity:
            text = "could not be checked for \(DurationText.short(coverage.age))"
        case .seen, nil: return
        }
        self.add(.unchecked, of: subject, saying: "\(name) \(text)", next: Self.adviceOnUnchecked)
    }

    static let adviceOnUnchecked = "check the load of the server, and the rights of the user in its URL"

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
