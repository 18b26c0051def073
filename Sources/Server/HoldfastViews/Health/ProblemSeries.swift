// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastAlerts
import HoldfastCache

/// Turns verdicts into the series that the alerts on health evaluate: one for each kind of problem and its subject.
///
/// The series of a problem that has ended stays at 0 for a while, because an alert does not end on missing data.
/// The symptoms of an outage count no failures, also for the minute in which processes still report them. A pure value.
package struct ProblemSeries: Sendable {
    private struct Key: Hashable {
        let kind: HealthProblem.Kind
        var subject: HealthProblem.Subject

        /// Takes the processes of a program together, which come and go, unless the problem is that one has gone.
        init(of problem: HealthProblem) {
            self.kind = problem.kind
            self.subject = problem.subject
            if case .process(let name) = problem.subject, problem.kind != .processSilent {
                self.subject = .process(ProcessReport.program(of: name))
            }
        }
    }

    /// The last outage of a server.
    private struct Outage {
        let start: ContinuousClock.Instant
        var lastSeen: ContinuousClock.Instant
        var isOver = false
        /// Whether it began shortly after another one.
        let isRelapse: Bool

        /// Whether the problems that it explains are left to its own alert.
        ///
        /// A server that fails briefly again and again has no such alert, so its symptoms have to send one.
        func coversSymptoms(at now: ContinuousClock.Instant) -> Bool {
            let hasAlert = self.start.duration(to: self.lastSeen) >= AlertRule.storeDown.duration
            return hasAlert ? now < self.lastSeen + CallRules.memory : !self.isOver && !self.isRelapse
        }
    }

    /// Longer than an alert takes to end.
    private static let memory: Duration = .seconds(600)
    /// The most series of one kind.
    private static let capacity = 100

    private var last: [Key: (problem: HealthProblem, seenAt: ContinuousClock.Instant)] = [:]

    private var outages: [HealthProblem.Cause: Outage] = [:]

    /// Creates a value without series.
    package init() {}

    /// Takes the problems of the present verdict.
    package mutating func update(with verdict: HealthVerdict, at now: ContinuousClock.Instant) {
        self.last = self.last.filter { now < $0.value.seenAt + Self.memory }
        var counts: [HealthProblem.Kind: Int] = [:]
        for key in self.last.keys {
            self.last[key]?.problem.failures = 0
            counts[key.kind, default: 0] += 1
        }
        self.noteOutages(verdict.outages, at: now)
        let present = Set(verdict.problems.map(Key.init(of:)))
        for var problem in verdict.problems where problem.kind != .checking {
            if problem.cause.flatMap({ self.outages[$0] })?.coversSymptoms(at: now) == true { problem.failures = 0 }
            let key = Key(of: problem)
            if self.last[key]?.seenAt == now {
                self.last[key]?.problem.failures += problem.failures
            } else if self.last[key] != nil {
                self.last[key] = (problem, now)
            } else if counts[key.kind, default: 0] < Self.capacity {
                counts[key.kind, default: 0] += 1
                self.last[key] = (problem, now)
            } else if let ended = self.last.keys.first(where: { $0.kind == key.kind && !present.contains($0) }) {
                self.last[ended] = nil
                self.last[key] = (problem, now)
            }
        }
    }

    private mutating func noteOutages(_ down: [HealthProblem.Cause], at now: ContinuousClock.Instant) {
        for cause in HealthProblem.Cause.allCases {
            let last = self.outages[cause]
            if !down.contains(cause) {
                self.outages[cause]?.isOver = true
            } else if last?.isOver == false {
                self.outages[cause]?.lastSeen = now
            } else {
                let isRelapse = last.map { now < $0.lastSeen + CallRules.memory } ?? false
                self.outages[cause] = Outage(start: now, lastSeen: now, isRelapse: isRelapse)
            }
        }
    }

    /// Returns the series, each with the sentence and the next step of its problem.
    ///
    /// - Parameter namingLocks: Whether a subject names its lock. Whoever scrapes metrics may not see those names.
    /// - Returns: The series; without the names, several can have the same labels.
    package func samples(namingLocks: Bool) -> [MetricSample] {
        self.last.map { key, last in
            let problem = last.problem
            let (type, name) = key.subject.parts
            let subject = name.flatMap { namingLocks || type != "lock" ? "\(type) \($0)" : nil } ?? type
            let labels = ["kind": problem.kind.rawValue, "subject": subject]
            var sample = MetricSample(LockNames.healthFailures, labels: labels, value: Double(problem.failures))
            sample.wording = AlertWording(summary: "\(problem.summary).", nextStep: problem.nextStep)
            return sample
        }
    }
}
