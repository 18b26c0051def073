// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// An alert as Alertmanager accepts it at `POST /api/v2/alerts`.
///
/// Alertmanager keeps alerts in memory only, and ends each at its `endsAt`. A firing alert is therefore sent again and
/// again with an end in the near future: it returns after a restart of Alertmanager, and ends if its sender dies.
struct PostedAlert: Encodable, Sendable {
    /// The time between two messages about a firing alert.
    static let refreshInterval: Duration = .seconds(60)

    let labels: [String: String]
    let annotations: [String: String]
    let startsAt: String
    let endsAt: String
    let generatorURL: String?

    /// - Parameters:
    ///   - alert: The alert.
    ///   - labels: Labels that it gets unless it has them.
    ///   - externalURL: The address of a page that shows more.
    ///   - now: The time of the message.
    init(_ alert: Alert, labels: [String: String], externalURL: String, at now: Date) {
        let entry = AlertmanagerMessage.entry(alert, externalURL: externalURL)
        self.labels = labels.merging(entry.labels) { $1 }
        self.annotations = entry.annotations
        self.startsAt = entry.startsAt
        // As with Prometheus, three messages in a row may be lost.
        self.endsAt = AlertText.timestamp(alert.endsAt ?? max(now, alert.startsAt) + 4 * Self.refreshInterval.inSeconds)
        self.generatorURL = externalURL.isEmpty ? nil : externalURL
    }
}
