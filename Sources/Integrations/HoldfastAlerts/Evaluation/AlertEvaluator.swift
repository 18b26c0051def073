// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

/// Compares metrics with rules, and says which alerts begin and end.
///
/// It has no clock and does no input or output:
///
/// ```swift
/// var evaluator = AlertEvaluator(interval: .seconds(15))
/// for alert in evaluator.evaluate(samples, at: .now, date: .now) { print(alert.text) }
/// ```
///
/// Each begin and each end is returned exactly once. These do not begin or end an alert:
/// - missing samples. A firing alert ends when there were none for a day, and says so.
/// - counters that start again at 0.
/// - an instant before the former one, or long after it because the machine slept. The times of a rule count only while
///   there are samples.
/// - a change of the time of day, which is used for messages only.
package struct AlertEvaluator: Sendable {
    /// A condition that uses a metric.
    private struct Use {
        let rule: Int
        let condition: Int
        let input: Int
        let selector: MetricSelector
    }

    private static let maximumSeries = 10_000

    /// The rules, each with another name.
    package let rules: [AlertRule]
    private let labels: [String: String]
    private let uses: [String: [Use]]
    /// For each rule, the labels that tell its alerts apart, in order.
    private let names: [[String]]
    private var states: [[LabelSet: AlertState]]
    private var series = SeriesTable(capacity: Self.maximumSeries)
    private var timeline: Timeline

    /// Creates an evaluator without firing alerts.
    ///
    /// - Parameters:
    ///   - rules: The rules. Of several rules with one name, the last one counts.
    ///   - interval: The usual time between two evaluations.
    ///   - labels: Labels for all alerts, such as the name of the service.
    package init(rules: [AlertRule] = AlertRule.builtIn, interval: Duration, labels: [String: String] = [:]) {
        var unique: [AlertRule] = []
        for rule in rules {
            if let index = unique.firstIndex(where: { $0.name == rule.name }) {
                unique[index] = rule
            } else {
                unique.append(rule)
            }
        }
        var uses: [String: [Use]] = [:]
        for (rule, value) in unique.enumerated() {
            for (condition, part) in value.conditions.enumerated() {
                for (input, selector) in part.measure.inputs.enumerated() {
                    uses[part.measure.sampleName(ofInput: input), default: []].append(
                        Use(rule: rule, condition: condition, input: input, selector: selector)
                    )
                }
            }
        }
        self.rules = unique
        self.names = unique.map { Set($0.labels).sorted() }
        self.labels = labels
        self.uses = uses
        self.states = unique.map { _ in [:] }
        self.timeline = Timeline(interval: interval)
    }

    /// Evaluates all rules.
    ///
    /// - Parameters:
    ///   - samples: All samples of one moment.
    ///   - instant: The moment, on a monotonic clock.
    ///   - date: The time of day, for the messages of alerts.
    /// - Returns: The alerts that begin or end now.
    package mutating func evaluate(
        _ samples: [MetricSample],
        at instant: ContinuousClock.Instant,
        date: Date
    ) -> [Alert] {
        let former = self.timeline.now
        self.timeline.advance(to: instant, date: date)
        self.add(samples, times: (former, self.timeline.now))
        return self.rules.indices.flatMap { index in
            self.evaluate(ruleAt: index).sorted { $0.labels < $1.labels }.map(\.alert)
        }
    }

    /// The alerts that fire now, with their latest values.
    package var firing: [Alert] {
        var alerts: [Alert] = []
        for (rule, states) in zip(self.rules, self.states) {
            let firing = states.filter { $0.value.firingSince != nil }.sorted { $0.key < $1.key }
            for (labels, state) in firing {
                guard let since = state.firingSince else { continue }
                alerts.append(self.alert(.began, of: rule, labels: labels, since: since, state: state))
            }
        }
        return alerts
    }

    /// The time in which metrics were observed.
    var observed: Duration { self.timeline.now.observed }

    private mutating func add(_ samples: [MetricSample], times: (former: AlertTime, now: AlertTime)) {
        self.series.begin(at: times.now)
        for sample in samples {
            self.series.noteSource(of: sample)
            guard let uses = self.uses[sample.name], sample.value.isFinite else { continue }
            // The gauges of problems come and go, and would fill the table.
            guard let change = sample.wording == nil ? self.series.add(sample) : .init() else { continue }
            for use in uses where use.selector.includes(sample.labels) {
                let (rule, labels) = (self.rules[use.rule], LabelSet(self.names[use.rule], of: sample))
                self.states[use.rule][labels, default: AlertState(rule, at: times.now)]
                    .measures[use.condition]
                    .add(sample, change: change, toInput: use.input, times: times)
                if let wording = sample.wording { self.states[use.rule][labels]?.wording = wording }
            }
        }
    }

    /// Ends a snapshot for all alerts of a rule.
    private mutating func evaluate(ruleAt index: Int) -> [(labels: LabelSet, alert: Alert)] {
        let (rule, time) = (self.rules[index], self.timeline.now)
        var changes: [(labels: LabelSet, alert: Alert)] = []
        var expired: [LabelSet] = []
        var position = self.states[index].startIndex
        while position != self.states[index].endIndex {
            let since = self.states[index].values[position].firingSince
            let transition = self.states[index].values[position]
                .evaluate(at: time, longestStep: self.timeline.longestStep)
            let (labels, state) = self.states[index][position]
            self.states[index].formIndex(after: &position)
            if state.isExpired(at: time) { expired.append(labels) }
            guard let transition, let since = state.firingSince ?? since else { continue }
            changes.append((labels, self.alert(transition, of: rule, labels: labels, since: since, state: state)))
        }
        for labels in expired { self.states[index][labels] = nil }
        return changes
    }

    private func alert(
        _ transition: AlertState.Transition,
        of rule: AlertRule,
        labels: LabelSet,
        since start: AlertTime,
        state: AlertState
    ) -> Alert {
        let now = self.timeline.now
        let isDataMissing = transition == .forgotten
        let elapsed = (now.elapsed - start.elapsed).inSeconds
        return Alert(
            rule: rule,
            status: transition == .began ? .firing : .resolved,
            labels: self.labels.merging(labels.pairs.map { ($0.name, $0.value) }) { $1 },
            value: isDataMissing ? nil : state.value,
            startsAt: start.date,
            // The time of day may have been set back.
            updatedAt: now.date >= start.date ? now.date : start.date.addingTimeInterval(elapsed).clamped,
            isDataMissing: isDataMissing,
            wording: state.wording
        )
    }
}
