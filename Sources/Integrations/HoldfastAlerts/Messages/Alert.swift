// SPDX-License-Identifier: Apache-2.0

public import HoldfastSystem

/// A message: an alert begins, ends, or still fires.
public struct Alert: Sendable, Hashable {
    /// Whether the condition holds.
    public enum Status: String, Sendable, Hashable {
        /// It holds.
        case firing
        /// It is resolved.
        case resolved
    }

    /// The rule behind the alert.
    public let rule: AlertRule
    /// Whether the condition holds.
    public let status: Status
    /// What the alert is about, such as the name of a cache.
    public let labels: [String: String]
    /// The value that was compared with the limit.
    ///
    /// `nil` if there were no events.
    public let value: Double?
    /// When the condition began to hold.
    public let startsAt: Date
    /// The time of this message.
    public let updatedAt: Date
    /// Whether this alert was reported before and still fires.
    public internal(set) var isReminder = false
    /// Whether the alert ended because its metrics are gone.
    public internal(set) var isDataMissing = false
    /// The words that came with its series.
    var wording: AlertWording?

    /// The name of the alert.
    public var name: String { self.rule.name }
    /// How urgent the alert is.
    public var severity: AlertSeverity { self.rule.severity }
    /// When the condition was over; `nil` while it holds.
    public var endsAt: Date? { self.status == .resolved ? self.updatedAt : nil }

    /// An alert that tests whether a sink works.
    ///
    /// ```swift
    /// try await sink.deliver(AlertNotification([.test(at: .now)]))
    /// ```
    ///
    /// - Parameter date: The present time.
    /// - Returns: The alert.
    public static func test(at date: Date) -> Alert {
        let rule = AlertRule("HoldfastTest", when: .value(of: "test"), is: .above(0))
            .says("This is a test.", advice: "Alerts arrive here.", nextStep: "nothing to do")
        return Alert(
            rule: rule,
            status: .firing,
            labels: [:],
            value: 1,
            startsAt: date.clamped,
            updatedAt: date.clamped
        )
    }

    /// Identifies the alert among those of all rules, from its begin to its end.
    struct Identity: Hashable {
        let name: String
        let labels: [String: String]
    }

    var identity: Identity { Identity(name: self.name, labels: self.labels) }
}
