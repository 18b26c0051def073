// SPDX-License-Identifier: Apache-2.0

/// Alerts that are delivered together.
public struct AlertNotification: Sendable, Hashable {
    /// The alerts that are new in this notification, the urgent ones first.
    public let alerts: [Alert]
    /// Other alerts of the same group that were reported before and still fire.
    public let ongoing: [Alert]
    /// The labels that all alerts of the group have.
    public let groupLabels: [String: String]
    /// The number of alerts that were left out because too many were waiting for delivery.
    public let omitted: Int

    /// Creates a notification.
    ///
    /// - Parameters:
    ///   - alerts: The new alerts.
    ///   - ongoing: Other alerts of the same group that still fire.
    ///   - groupLabels: The labels that all alerts of the group have.
    ///   - omitted: The number of alerts that were left out.
    public init(_ alerts: [Alert], ongoing: [Alert] = [], groupLabels: [String: String] = [:], omitted: Int = 0) {
        // Sorting keeps the order of alerts that are equally urgent.
        self.alerts = alerts.enumerated().sorted {
            (Self.rank($0.element), $0.offset) < (Self.rank($1.element), $1.offset)
        }
        .map(\.element)
        self.ongoing = ongoing
        self.groupLabels = groupLabels
        self.omitted = omitted
    }

    /// `firing` while at least one alert of the group fires.
    public var status: Alert.Status {
        self.ongoing.isEmpty && self.alerts.allSatisfy { $0.status == .resolved } ? .resolved : .firing
    }

    /// The notification for a person: a line for each alert, and if there are many, a summary of the others.
    ///
    /// - Parameter limit: The largest number of lines.
    /// - Returns: The lines.
    public func lines(limit: Int = 10) -> [String] {
        let limit = max(limit, 1)
        guard self.alerts.count > limit || self.omitted > 0 else { return self.alerts.map(\.text) }
        let shown = self.alerts.prefix(limit - 1)
        var names: [String] = []
        var counts: [String: Int] = [:]
        for alert in self.alerts.dropFirst(shown.count) {
            let name = "\(alert.name) \(alert.status.rawValue)"
            if counts[name] == nil { names.append(name) }
            counts[name, default: 0] += 1
        }
        var groups = names.map { "\($0) (\(counts[$0] ?? 0))" }
        if self.omitted > 0 { groups.append("\(self.omitted) that could not be kept") }
        return shown.map(\.text)
            + ["\(self.alerts.count - shown.count + self.omitted) more alerts: \(groups.joined(separator: ", "))"]
    }

    private static func rank(_ alert: Alert) -> Int {
        if alert.status == .resolved { return 2 }
        return alert.severity == .critical ? 0 : 1
    }
}
