// SPDX-License-Identifier: Apache-2.0

import Synchronization

/// Keeps the alerts that fire now, for a page that shows them.
public final class CurrentAlerts: AlertSink {
    private let alerts = Mutex<[Alert.Identity: Alert]>([:])

    /// Creates a sink without alerts.
    public init() {}

    /// `page`.
    public var name: String { "page" }

    /// The alerts that fire now, the oldest first.
    public var firing: [Alert] {
        self.alerts.withLock { Array($0.values) }.sorted { ($0.startsAt, $0.name) < ($1.startsAt, $1.name) }
    }

    /// A line for each of them.
    public var lines: [String] { self.firing.flatMap { AlertNotification([$0]).lines(limit: 1) } }

    /// Notes what began and what ended.
    ///
    /// - Parameter notification: The alerts.
    public func deliver(_ notification: AlertNotification) async {
        self.alerts.withLock { alerts in
            for alert in notification.alerts { alerts[alert.identity] = alert.status == .firing ? alert : nil }
        }
    }
}
