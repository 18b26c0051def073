// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastAlerts
import Synchronization
import Testing

/// The body and the headers that a webhook got.
private final class Requests: Sendable {
    let all = Mutex<[(url: String, headers: [String: String], body: [UInt8])]>([])

    func sink(answering status: Int = 200) -> WebhookAlertSink {
        WebhookAlertSink(url: "http://hook", headers: ["Authorization": "Bearer x"], externalURL: "http://vm:8600") {
            url,
            headers,
            body in
            self.all.withLock { $0.append((url, headers, body)) }
            return status
        }
    }

    func sink(to url: String) -> WebhookAlertSink {
        WebhookAlertSink(url: url) { url, headers, body in
            self.all.withLock { $0.append((url, headers, body)) }
            return 200
        }
    }

    func json(_ index: Int = 0) throws -> [String: Any] {
        let body = self.all.withLock { $0[index].body }
        return try #require(try JSONSerialization.jsonObject(with: Data(body)) as? [String: Any])
    }
}

@Suite("Webhook")
struct WebhookTests {
    /// What Alertmanager 0.25 sends for the same alert, from its begin and from its end.
    private static func reference(status: String, endsAt: String) -> String {
        #"""
        {"receiver":"holdfast","status":"\#(status)","alerts":[{"status":"\#(status)","labels":{"alertname":
        "HoldfastRenewalsUnanswered","job":"naïve \"q\"","severity":"critical","store":"redis"},"annotations":{"description":
        "Run holdfast doctor.","summary":"The redis store does not answer."},"startsAt":"2026-12-21T03:12:00Z","endsAt":
        "\#(endsAt)","generatorURL":"","fingerprint":"69adf49f217e00b2"}],"groupLabels":{"alertname":
        "HoldfastRenewalsUnanswered"},"commonLabels":{"alertname":"HoldfastRenewalsUnanswered","job":"naïve \"q\"",
        "severity":"critical","store":"redis"},"commonAnnotations":{"description":"Run holdfast doctor.","summary":
        "The redis store does not answer."},"externalURL":"http://vm:8600","version":"4","groupKey":
        "{}:{alertname=\"HoldfastRenewalsUnanswered\"}","truncatedAlerts":0}
        """#
    }

    @Test("the JSON is that of Alertmanager")
    func body() async throws {
        let (begin, end) = MessageTests.outage(labels: ["job": "naïve \"q\""])
        let expected = [
            Self.reference(status: "firing", endsAt: "0001-01-01T00:00:00Z"),
            Self.reference(status: "resolved", endsAt: "2026-12-21T03:26:00Z"),
        ]
        for (alert, text) in zip([begin, end], expected) {
            let requests = Requests()
            try await requests.sink().deliver(
                AlertNotification([try #require(alert)], groupLabels: ["alertname": "HoldfastRenewalsUnanswered"])
            )
            var (ours, theirs) = (
                try requests.json(),
                try #require(
                    try JSONSerialization.jsonObject(with: Data(text.replacing("\n", with: "").utf8)) as? [String: Any]
                )
            )
            // Later versions have this member, and annotations are free texts.
            #expect(ours.removeValue(forKey: "notification_reason") is String)
            #expect(ours.removeValue(forKey: "commonAnnotations") is [String: String])
            theirs["commonAnnotations"] = nil
            var (alerts, references) = (ours["alerts"] as? [[String: Any]], theirs["alerts"] as? [[String: Any]])
            #expect(alerts?.first?["annotations"] is [String: String])
            #expect(alerts?.first?["generatorURL"] as? String == "http://vm:8600")
            for member in ["annotations", "generatorURL"] {
                alerts?[0][member] = nil
                references?[0][member] = nil
            }
            (ours["alerts"], theirs["alerts"]) = (alerts, references)
            #expect(ours as NSDictionary == theirs as NSDictionary)
        }
    }

    @Test("the group of a rule fires until its last alert is over")
    func group() async throws {
        var program = WatchedProgram([.gauge(calm: .zero)])
        program.set("load", ["host": "a"], to: 20)
        program.set("load", ["host": "b"], to: 20)
        let begin = program.pass()
        program.set("load", ["host": "a"], to: 0)
        let end = program.pass()
        let requests = Requests()
        try await requests.sink().deliver(AlertNotification(end, ongoing: [begin[1]], omitted: 2))
        let json = try requests.json()
        #expect(json["status"] as? String == "firing")
        #expect((json["alerts"] as? [[String: Any]])?.compactMap { $0["status"] as? String } == ["resolved", "firing"])
        #expect(json["commonLabels"] as? [String: String] == ["alertname": "Busy", "severity": "warning"])
        #expect(json["notification_reason"] as? String == "some alerts resolved")
        #expect(json["truncatedAlerts"] as? Int == 2)
    }

    @Test("the request has its headers")
    func headers() async throws {
        let requests = Requests()
        try await requests.sink().deliver(AlertNotification([.test(at: .now)]))
        let request = try #require(requests.all.withLock { $0.first })
        #expect(request.url == "http://hook")
        #expect(request.headers["Content-Type"] == "application/json")
        #expect(request.headers["Authorization"] == "Bearer x")
    }

    @Test(
        "a login in the URL becomes Basic authentication, and the rest stays",
        arguments: [
            ("https://ops:a%2Fb:c@hook:8443/a%2Fb?k=x%2By+z&e", "https://hook:8443/a%2Fb?k=x%2By+z&e", "ops:a/b:c"),
            ("http://ops:p@ss@[::1]/a", "http://[::1]/a", "ops:p@ss"),
            ("http://token@hook", "http://hook", "token:"),
            ("http://:secret@hook", "http://hook", ":secret"),
            (" http://hook/a@b?to=c@d\n", "http://hook/a@b?to=c@d", nil),
        ]
    )
    func login(url: String, target: String, login: String?) async throws {
        let requests = Requests()
        try await requests.sink(to: url).deliver(AlertNotification([.test(at: .now)]))
        let request = try #require(requests.all.withLock { $0.first })
        #expect(request.url == target)
        #expect(request.headers["Authorization"] == login.map { "Basic \(Data($0.utf8).base64EncodedString())" })
    }

    @Test(
        "a URL at which nothing can arrive is refused, without its secret",
        arguments: [
            "", "hook/sesame", "ftp://hook/sesame", "http:///sesame", "http://ops:sesame/x@hook", "http://hook#sesame",
            "http://hook:99999/sesame", "http://hook:0/sesame", "http://ops:sesame%FF@hook", "http://ho ok/sesame",
            "https://discord.com/api/webhooks/1/sesame",
        ]
    )
    func invalid(_ url: String) async {
        let error = await #expect(throws: AlertRefusal.self) {
            try await Requests().sink(to: url).deliver(AlertNotification([.test(at: .now)]))
        }
        #expect(error?.description.contains("sesame") != true)
    }

    @Test("the error of a client does not show the secrets of the URL")
    func secrets() async {
        struct Failure: Error { let request: String }
        let sink = WebhookAlertSink(url: "http://ops:sesame@hook/sesame2?key=sesame3") { url, headers, _ in
            throw Failure(request: "\(url) \(headers)")
        }
        let error = await #expect(throws: (any Error).self) { try await sink.deliver(AlertNotification([])) }
        let text = error.map { "\($0)" } ?? ""
        #expect(text.contains("http://hook") && !text.contains("sesame") && !text.contains("b3Bz"), "\(text)")
    }

    @Test(
        "a chat gets text",
        arguments: [
            "https://hooks.slack.com/triggers/T0/1/x", "http://proxy/services/T000/B000/XXXX",
            "https://chat/hooks/abcdefghijklmnopqrstuvwx01", "https://discord.com/api/webhooks/1/x/slack",
        ]
    )
    func chat(_ url: String) async throws {
        let requests = Requests()
        let alert = try #require(MessageTests.outage(labels: ["job": "<!channel>"]).begin)
        try await requests.sink(to: url).deliver(AlertNotification([alert]))
        let text = alert.text.replacing("<!channel>", with: "&lt;!channel&gt;")
        #expect(try requests.json() as? [String: String] == ["text": text])
    }

    @Test func `a name cannot become a link or a mention in a chat`() async throws {
        let requests = Requests()
        let alert = try #require(MessageTests.outage(labels: ["job": "``` @all [a](b)"]).begin)
        try await requests.sink(to: "https://hooks.slack.com/triggers/T0/1/x").deliver(AlertNotification([alert]))
        #expect(
            try requests.json() as? [String: String] == ["text": "```\n\(alert.text.replacing("`", with: "'"))\n```"]
        )
    }

    @Test("Alertmanager gets a list, in which a firing alert ends after the next repeats")
    func alertmanager() async throws {
        let requests = Requests()
        let sink = requests.sink(to: "http://manager/prefix/api/v2/alerts")
        let end = try #require(MessageTests.outage().end)
        let now = Date.now
        try await sink.deliver(AlertNotification([.test(at: now), end]))
        let body = Data(requests.all.withLock { $0[0].body })
        let alerts = try #require(try JSONSerialization.jsonObject(with: body) as? [[String: Any]])
        #expect(alerts.map { ($0["labels"] as? [String: String])?["alertname"] } == ["HoldfastTest", end.name])
        let ends = alerts.compactMap { $0["endsAt"] as? String }
        #expect(ends[0] > (now + 180).formatted(.iso8601) && ends[1] == "2026-12-21T03:26:00Z")
        #expect(sink.refreshInterval == .seconds(60) && requests.sink().refreshInterval == nil)
    }

    @Test(
        "the address of an Alertmanager gets the path of its API once",
        arguments: ["http://manager/a?k=v", "http://manager/a/?k=v", "http://manager/a/api/v2/alerts?k=v"]
    )
    func path(_ url: String) async throws {
        let sink = WebhookAlertSink(to: try WebhookURL(url, isAlertmanager: true), labels: [:]) { url, _, _ in
            url == "http://manager/a/api/v2/alerts?k=v" ? 200 : 404
        }
        try await sink.deliver(AlertNotification([.test(at: .now)]))
    }

    @Test("a refusal is final, a failure is not", arguments: [301, 400, 401, 404, 408, 429, 500, 503])
    func statuses(_ status: Int) async {
        let error = await #expect(throws: (any Error).self) {
            try await Requests().sink(answering: status).deliver(AlertNotification([.test(at: .now)]))
        }
        #expect((error is AlertRefusal) == ![408, 429, 500, 503].contains(status))
    }
}
