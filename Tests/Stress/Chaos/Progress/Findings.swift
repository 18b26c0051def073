// SPDX-License-Identifier: Apache-2.0

import Foundation
import Holdfast
import Synchronization

/// What the checks of one run have found.
final class Findings: Sendable {
    /// The promises of progress.
    enum Rule: String, CaseIterable {
        case keepsLocks = "LOST"
        case nobodyStarves = "STARVE"
        case deadlocksEnd = "DEADLOCK"
        case trueErrors = "ERROR"

        var title: String {
            switch self {
            case .keepsLocks: "keeps its locks"
            case .nobodyStarves: "nobody starves"
            case .deadlocksEnd: "deadlocks end"
            case .trueErrors: "true errors"
            }
        }
    }

    private struct Violation {
        let rule: Rule
        let scenario: String
        let message: String
    }

    private let violations = Mutex<[Violation]>([])
    private let longestTimes = Mutex<[Rule: Duration]>([:])

    var hasViolations: Bool { self.violations.withLock { !$0.isEmpty } }
    var firstMessage: String? { self.violations.withLock { $0.first?.message } }

    func record(_ message: String, against rule: Rule, in scenario: String) {
        self.violations.withLock { $0.append(Violation(rule: rule, scenario: scenario, message: message)) }
    }

    /// Records an error that no check expects, against the rule that its code breaks.
    func record(_ error: any Error, in scenario: String) {
        guard !(error is CancellationError) else { return }
        guard let error = error as? CallError else {
            return self.record("\(error)", against: .trueErrors, in: scenario)
        }
        let rules: [LockError.Code: Rule] = [.lost: .keepsLocks, .timeout: .nobodyStarves, .deadlock: .deadlocksEnd]
        let rule = rules.first { error.hasCode($0.key) }?.value ?? .trueErrors
        self.record("\(error.code): \(error.message.prefix(200))", against: rule, in: scenario)
    }

    /// Records a time that a rule limits; the table shows the longest.
    func measure(_ time: Duration, for rule: Rule) {
        self.longestTimes.withLock { $0[rule] = max($0[rule] ?? time, time) }
    }

    /// One cell of the table for each rule.
    var cells: [String] {
        Rule.allCases.map { rule in
            let count = self.violations.withLock { all in all.count { $0.rule == rule } }
            guard count == 0 else { return "**broken**: \(count.withCommas)" }
            return self.longestTimes.withLock { $0[rule] }.map { "kept, \($0.inTenths)" } ?? "kept"
        }
    }

    /// The first violation of each rule in each scenario, with the number of further ones.
    var summary: [String] {
        let groups = Dictionary(grouping: self.violations.withLock { $0 }) { "\($0.rule.rawValue): \($0.scenario)" }
        return groups.sorted { $0.key < $1.key }.map { title, all in
            "\(title): \(all[0].message)" + (all.count > 1 ? " (and \(all.count - 1) more)" : "")
        }
    }
}

extension Duration {
    /// The seconds with one decimal and their unit.
    var inTenths: String { String(format: "%.1f s", self / .seconds(1)) }
}
