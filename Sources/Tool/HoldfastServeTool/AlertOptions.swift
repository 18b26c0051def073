// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastSystem
import ArgumentParser
import HoldfastAlerts
import HoldfastCommands
import HoldfastConsole

/// Where the server sends alerts.
struct AlertOptions: ParsableArguments {
    @Option(
        name: .long,
        help: ArgumentHelp(
            "A URL that gets alerts as Alertmanager sends them to webhooks, or as text if it is one of Slack or Mattermost. `ps` shows this option: if the URL contains a secret, use $HOLDFAST_SERVE_ALERTS_WEBHOOK.",
            valueName: "url"
        )
    )
    var alertsWebhook: String?
    @Option(
        name: .long,
        help: ArgumentHelp(
            "The URL of a Prometheus Alertmanager that gets alerts, such as http://localhost:9093.",
            valueName: "url"
        )
    )
    var alertsAlertmanager: String?
    @Option(
        name: .long,
        help: ArgumentHelp("A program that gets each alert as JSON on its input.", valueName: "path"),
        completion: .file()
    )
    var alertsCommand: String?

    /// The service that evaluates the rules and sends the alerts.
    ///
    /// - Throws: ``CommandFailure`` if alerts could not arrive where a setting says.
    func watch(_ exposition: Exposition, settings: ServeSettings, page: CurrentAlerts) throws -> AlertWatch {
        var sinks: [any AlertSink] = [page]
        let labels = ["job": "holdfast", "instance": ProcessInfo.processInfo.hostName]
        for (name, option) in [("webhook", self.alertsWebhook), ("alertmanager", self.alertsAlertmanager)] {
            guard let text = option ?? settings["alerts.\(name)"] else { continue }
            do {
                let url = try WebhookURL(text, isAlertmanager: name == "alertmanager")
                sinks.append(WebhookAlertSink(to: url, labels: labels, send: AlertWatch.send))
            } catch { throw Self.failure(of: name, reason: error.description) }
        }
        if let command = self.alertsCommand ?? settings["alerts.command"] {
            if let problem = StartProblem(before: command) { throw Self.failure(of: "command", reason: problem.text) }
            sinks.append(CommandAlertSink([command]))
        }
        return AlertWatch(exposition, sinks: sinks)
    }

    private static func failure(of name: String, reason: String) -> CommandFailure {
        CommandFailure(ExitStatus.configuration, message: "--alerts-\(name) (alerts.\(name)): \(reason)")
    }
}
#endif
