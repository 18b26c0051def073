// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// Sends alerts to a webhook, to a chat or to Prometheus Alertmanager.
///
/// | URL | body |
/// |---|---|
/// | its path ends with `/api/v2/alerts` | what Prometheus sends to Alertmanager, repeated each minute |
/// | an incoming webhook of Slack or Mattermost, or one of Discord that ends with `/slack` | `{"text": …}` |
/// | any other | what Alertmanager sends to webhooks, so that its receivers work without changes |
///
/// `user:password@` in the URL is sent as Basic authentication. The program brings the HTTP client:
///
/// ```swift
/// WebhookAlertSink(url: "https://alerts.example.com/hook") { url, headers, body in
///     var request = HTTPClientRequest(url: url)
///     request.method = .POST
///     for (name, value) in headers { request.headers.add(name: name, value: value) }
///     request.body = .bytes(body)
///     return Int(try await client.execute(request, timeout: .seconds(30)).status.code)
/// }
/// ```
public struct WebhookAlertSink: AlertSink {
    /// Sends a POST request with headers and a body to a URL, and returns the status of the answer.
    public typealias Send = @Sendable (_ url: String, _ headers: [String: String], _ body: [UInt8]) async throws -> Int

    private let url: Result<WebhookURL, AlertRefusal>
    private var headers = ["Content-Type": "application/json", "User-Agent": "holdfast"]
    private var receiver = "holdfast"
    private var externalURL = ""
    /// Labels by which Alertmanager tells the alerts of this program from those of others.
    private var labels: [String: String] = [:]
    private let send: Send

    /// Creates a sink.
    ///
    /// - Parameters:
    ///   - url: The address of the webhook. It does not appear in messages, because it can contain a secret. If it is
    ///     not valid, each delivery is refused with the reason.
    ///   - headers: Further headers, such as `Authorization`.
    ///   - receiver: The name of the receiver in the JSON.
    ///   - externalURL: The address of a page for people, such as that of `holdfast serve`.
    ///   - send: Sends a POST request, and returns the status of the answer. Is cancelled after 30 s.
    public init(
        url: String,
        headers: [String: String] = [:],
        receiver: String = "holdfast",
        externalURL: String = "",
        send: @escaping Send
    ) {
        self.url = Result { () throws(AlertRefusal) in try WebhookURL(url) }
        self.headers.merge(headers) { $1 }
        self.receiver = receiver
        self.externalURL = externalURL
        self.send = send
    }

    /// Creates a sink for a valid URL, with labels for the alerts that it sends to Alertmanager.
    package init(to url: WebhookURL, labels: [String: String], send: @escaping Send) {
        self.url = .success(url)
        self.labels = labels
        self.send = send
    }

    private var isAlertmanager: Bool { (try? self.url.get().format) == .alertmanager }

    /// `webhook` or `alertmanager`.
    public var name: String { self.isAlertmanager ? "alertmanager" : "webhook" }
    /// The alerts of a rule together, as in most configurations of Alertmanager.
    ///
    /// Receivers open one incident for a group, and close it when all of its alerts are over.
    public var grouping: AlertGrouping { .byRule }
    /// A minute for Alertmanager, which ends an alert that is not repeated.
    public var refreshInterval: Duration? { self.isAlertmanager ? PostedAlert.refreshInterval : nil }

    /// Sends the alerts.
    ///
    /// - Parameter notification: The alerts.
    /// - Throws: ``AlertRefusal`` if the webhook answers with a status that does not permit another attempt. After 408,
    ///   429 and from 500 on the delivery is repeated.
    public func deliver(_ notification: AlertNotification) async throws {
        let url = try self.url.get()
        var headers = self.headers
        if !headers.keys.contains(where: { $0.lowercased() == "authorization" }) {
            headers["Authorization"] = url.authorization
        }
        let status: Int
        do {
            status = try await self.send(url.target, headers, self.body(of: notification, as: url.format))
        } catch {
            let message = url.redacted("\(error)")
            if message == "\(error)" { throw error }
            throw error is AlertRefusal ? AlertRefusal(message) : AlertDeliveryFailure(description: message)
        }
        switch status {
        case 200..<300: return
        case 408, 429, 500...: throw AlertDeliveryFailure(description: "the answer was \(status)")
        default: throw AlertRefusal("the answer was \(status)")
        }
    }

    private func body(of notification: AlertNotification, as format: WebhookURL.Format) throws -> [UInt8] {
        switch format {
        case .webhook:
            return try AlertmanagerMessage(notification, receiver: self.receiver, externalURL: self.externalURL).json()
        case .alertmanager:
            return try notification.alerts.map {
                PostedAlert($0, labels: self.labels, externalURL: self.externalURL, at: .now)
            }.json()
        case .chat:
            return try ["text": Self.chatText(of: notification)].json()
        }
    }

    /// Returns the lines of a notification so that no name or error in them becomes a link, a mention or other markup.
    private static func chatText(of notification: AlertNotification) -> String {
        // Slack reads <…> as a link or a mention, also in a block of code.
        let text = notification.lines(limit: 5).joined(separator: "\n")
            .replacing("&", with: "&amp;").replacing("<", with: "&lt;").replacing(">", with: "&gt;")
        let hasMarkup = notification.alerts.contains { alert in
            alert.wording != nil
                || alert.labels.values.contains { $0.unicodeScalars.contains(where: Self.markup.contains) }
        }
        guard hasMarkup else { return text }
        let code = String.UnicodeScalarView(text.unicodeScalars.map { $0 == "`" ? "'" : $0 })
        return "```\n\(code)\n```"
    }

    private static let markup = Set("*_~`[@#|:".unicodeScalars)
}
