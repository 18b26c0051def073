// SPDX-License-Identifier: Apache-2.0

import HoldfastTestSupport
import HoldfastTesting

/// A history, and what the checker says about it.
package struct CheckedRun: Sendable {
    /// The tier and the kind of writing.
    package let scenario: String
    package let plan: CacheWorkload.Plan
    package let events: [CacheHistoryEvent]
    package let violations: [CacheHistoryChecker.Violation]
    /// The number of faults, evictions included.
    package let faults: Int
    package let checker: CacheHistoryChecker

    /// Checks a history.
    package init(
        _ scenario: String,
        plan: CacheWorkload.Plan,
        events: [CacheHistoryEvent],
        faults: Int,
        checker: CacheHistoryChecker
    ) {
        (self.scenario, self.events, self.faults, self.checker) = (scenario, events, faults, checker)
        (self.plan, self.violations) = (plan, checker.check(events))
    }

    /// The first violation of each kind and what led to it, for the message of a test.
    package var story: String {
        let stories = CacheHistoryChecker.Cause.allCases.map { cause in
            self.events.story(of: self.violations.filter { $0.cause == cause })
        }
        return "\(self.scenario): \(stories.filter { !$0.isEmpty }.joined(separator: "\n"))\n"
            + "losses: \(self.checker.losses); evictions: \(self.checker.evictions ?? []); "
            + "expires: \(self.plan.expires); announcements: \(Set(self.plan.announcements.map(\.rawValue)).sorted())"
    }
}

/// The sums of runs, with a row for each scenario.
package struct CheckerTable: CustomStringConvertible {
    private struct Row {
        var (runs, broken, operations, faults) = (0, 0, 0, 0)
        var causes: [CacheHistoryChecker.Cause: Int] = [:]
    }

    private var rows: [String: Row] = [:]

    /// Creates a table of some runs.
    package init(_ runs: CheckedRun...) { for run in runs { self.add(run) } }

    /// Adds a run to the row of its scenario.
    package mutating func add(_ run: CheckedRun) {
        var row = self.rows[run.scenario] ?? Row()
        (row.runs, row.broken) = (row.runs + 1, row.broken + (run.violations.isEmpty ? 0 : 1))
        (row.operations, row.faults) = (row.operations + run.events.operations, row.faults + run.faults)
        for violation in run.violations { row.causes[violation.cause, default: 0] += 1 }
        self.rows[run.scenario] = row
    }

    /// One line for each scenario.
    package var description: String {
        self.rows.sorted { $0.key < $1.key }.map { scenario, row in
            let causes = CacheHistoryChecker.Cause.allCases.compactMap { cause in
                row.causes[cause].map { "\(cause.rawValue) \($0)" }
            }
            return "cache checker | \(scenario) | \(row.operations) operations | \(row.faults) faults | "
                + "\(row.broken) of \(row.runs) runs broken | "
                + (causes.isEmpty ? "no violations" : causes.joined(separator: ", "))
        }.joined(separator: "\n")
    }
}

extension [CacheHistoryEvent] {
    /// The number of changes and of reads at a level; the looks at memory between them do not count.
    package var operations: Int {
        self.count { event in
            switch event.kind {
            case .read: event.consistency != nil
            case .changing: true
            default: false
            }
        }
    }

    /// The first violation with the events of its key, the invalidations and the faults, for the message of a test.
    package func story(of violations: [CacheHistoryChecker.Violation]) -> String {
        guard let first = violations.first, let end = first.events.map(\.time.upperBound).max() else { return "" }
        let key = first.events.lazy.compactMap(\.key).first
        let related = self.filter { event in
            if case .fault = event.kind { return event.time.lowerBound <= end }
            if case .changed = event.kind, case .invalidation? = event.method { return event.time.lowerBound <= end }
            return event.key != nil && event.key == key && event.time.lowerBound <= end
        }
        let lines = related.sorted { $0.time.lowerBound < $1.time.lowerBound }.suffix(80).map(\.description)
        return (["\(violations.count) violations; the first is \(first)", "history:"] + lines).joined(separator: "\n")
    }
}

extension CacheHistoryEvent {
    fileprivate var key: String? {
        switch self.kind {
        case .read(let key, _), .changing(let key, _, _), .changed(let key, _, _), .stored(let key, _): key
        case .rejected(let key, _), .deadLetter(let key, _): key
        case .health, .ended, .fault: nil
        }
    }
}
