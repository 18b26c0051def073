// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// The JSON that Prometheus Alertmanager sends to webhooks, version 4.
///
/// Its documentation is at https://prometheus.io/docs/alerting/latest/configuration/#webhook_config.
struct AlertmanagerMessage: Encodable, Sendable {
    struct Entry: Encodable, Sendable {
        let status: String
        let labels: [String: String]
        let annotations: [String: String]
        let startsAt: String
        let endsAt: String
        let generatorURL: String
        let fingerprint: String
    }

    private enum CodingKeys: String, CodingKey {
        case receiver
        case status
        case alerts
        case reason = "notification_reason"
        case groupLabels
        case commonLabels
        case commonAnnotations
        case externalURL
        case version
        case groupKey
        case truncatedAlerts
    }

    /// What Alertmanager sends as the end of an alert that fires.
    private static let noEnd = "0001-01-01T00:00:00Z"

    let receiver: String
    let status: String
    let alerts: [Entry]
    let reason: String
    let groupLabels: [String: String]
    let commonLabels: [String: String]
    let commonAnnotations: [String: String]
    let externalURL: String
    let version = "4"
    let groupKey: String
    let truncatedAlerts: Int

    /// - Parameters:
    ///   - notification: The alerts.
    ///   - receiver: The name of the receiver.
    ///   - externalURL: The address of a page that shows more.
    init(_ notification: AlertNotification, receiver: String, externalURL: String) {
        self.receiver = receiver
        self.status = notification.status.rawValue
        self.alerts = (notification.alerts + notification.ongoing).map { Self.entry($0, externalURL: externalURL) }
        self.reason = Self.reason(of: notification)
        self.groupLabels = notification.groupLabels
        self.commonLabels = Self.common(self.alerts.map(\.labels))
        self.commonAnnotations = Self.common(self.alerts.map(\.annotations))
        self.externalURL = externalURL
        self.groupKey = "{}:{\(Self.text(of: notification.groupLabels))}"
        self.truncatedAlerts = notification.omitted
    }

    static func entry(_ alert: Alert, externalURL: String) -> Entry {
        var labels = alert.labels
        labels["alertname"] = alert.name
        labels["severity"] = alert.severity.rawValue
        var annotations = ["summary": alert.summary, "value": alert.measured]
        if !alert.advice.isEmpty { annotations["description"] = alert.advice }
        if !alert.nextStep.isEmpty { annotations["next_step"] = alert.nextStep }
        return Entry(
            status: alert.status.rawValue,
            labels: labels,
            annotations: annotations,
            startsAt: AlertText.timestamp(alert.startsAt),
            endsAt: alert.endsAt.map(AlertText.timestamp) ?? Self.noEnd,
            generatorURL: externalURL,
            fingerprint: Self.fingerprint(of: labels)
        )
    }

    private static func reason(of notification: AlertNotification) -> String {
        if notification.status == .resolved { return "all alerts resolved" }
        let firing = notification.alerts.filter { $0.status == .firing }
        if firing.isEmpty { return "some alerts resolved" }
        if firing.allSatisfy(\.isReminder) { return "repeat interval elapsed" }
        return notification.ongoing.isEmpty ? "first notification" : "new alerts added"
    }

    /// What all alerts have in common.
    private static func common(_ all: [[String: String]]) -> [String: String] {
        all.dropFirst().reduce(all.first ?? [:]) { common, one in common.filter { one[$0.key] == $0.value } }
    }

    private static func text(of labels: [String: String]) -> String {
        labels.sorted { $0.key < $1.key }.map { name, value in
            let escaped = value.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"").replacing("\n", with: "\\n")
            return "\(name)=\"\(escaped)\""
        }.joined(separator: ", ")
    }

    /// The hash by which Prometheus tells sets of labels apart: FNV-1a of 64 bits over the sorted names and values, each
    /// followed by a byte that UTF-8 does not have.
    static func fingerprint(of labels: [String: String]) -> String {
        var hash: UInt64 = 14_695_981_039_346_656_037
        for (name, value) in labels.sorted(by: { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }) {
            for text in [name, value] {
                for byte in Array(text.utf8) + [0xFF] { hash = (hash ^ UInt64(byte)) &* 1_099_511_628_211 }
            }
        }
        return Hex.text(of: hash)
    }
}

extension Encodable {
    /// The message as JSON.
    ///
    /// - Returns: The bytes.
    /// - Throws: `EncodingError`, which does not happen with strings and numbers.
    func json() throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Array(try encoder.encode(self))
    }
}
