// SPDX-License-Identifier: Apache-2.0

/// A condition over metrics, and what to tell people when it holds.
///
/// ```swift
/// let rule = AlertRule("JobsWaiting", when: .value(of: "jobs_waiting"), is: .above(100), for: .seconds(300))
/// ```
///
/// The built-in rules can be changed in the same way as any other value:
///
/// ```swift
/// var slow = AlertRule.lockWaitSlow
/// slow.condition.limit = .above(20)
/// ```
public struct AlertRule: Sendable, Hashable {
    /// A measure and its limit.
    public struct Condition: Sendable, Hashable {
        /// The number that is compared.
        public var measure: AlertMeasure
        /// The limit.
        public var limit: AlertLimit

        /// Creates a condition.
        ///
        /// - Parameters:
        ///   - measure: The number that is compared.
        ///   - limit: The limit.
        public init(_ measure: AlertMeasure, is limit: AlertLimit) {
            self.measure = measure
            self.limit = limit
        }
    }

    /// The name of the alert; the label `alertname` in Alertmanager.
    ///
    /// Of several rules with one name, the last one counts.
    public var name: String
    /// How urgent the alert is.
    public var severity = AlertSeverity.warning
    /// The condition.
    public var condition: Condition
    /// A second condition that must hold as well.
    ///
    /// The alert ends when either condition ends.
    public var provided: Condition?
    /// How long the condition must hold before the alert begins.
    public var duration: Duration
    /// How long the condition must be over before the alert ends.
    public var calm: Duration = .seconds(300)
    /// There is one alert for each combination of these labels.
    ///
    /// Series that differ in other labels are added up.
    public var labels: [String]
    /// What is wrong, in one sentence.
    ///
    /// `{store}` stands for the label `store`.
    public var summary = ""
    /// What it means, and what helps.
    ///
    /// `{store}` stands for the label `store`.
    public var advice = ""
    /// The first command to run.
    public var nextStep = ""
    /// The condition in the language of Prometheus, for a rule that no measure can express.
    var query: String?

    /// Creates a rule.
    ///
    /// - Parameters:
    ///   - name: The name of the alert.
    ///   - measure: The number that is compared.
    ///   - limit: The limit.
    ///   - duration: How long the condition must hold before the alert begins.
    ///   - labels: There is one alert for each combination of these labels.
    public init(
        _ name: String,
        when measure: AlertMeasure,
        is limit: AlertLimit,
        for duration: Duration = .zero,
        per labels: [String] = []
    ) {
        self.name = name
        self.condition = Condition(measure, is: limit)
        self.duration = duration
        self.labels = labels
    }

    /// The conditions, the main one first.
    var conditions: [Condition] { [self.condition] + (self.provided.map { [$0] } ?? []) }

    /// The names of all metrics that the rule needs.
    public var metrics: Set<String> { Set(self.conditions.flatMap { $0.measure.inputs.map(\.name) }) }
}

/// How urgent an alert is.
public enum AlertSeverity: String, Sendable, Hashable, CaseIterable, Comparable {
    /// Somebody should look at it during the day.
    case warning
    /// Somebody should look at it now.
    case critical

    /// Whether one severity is less urgent than another one.
    public static func < (left: AlertSeverity, right: AlertSeverity) -> Bool { left == .warning && right == .critical }
}
