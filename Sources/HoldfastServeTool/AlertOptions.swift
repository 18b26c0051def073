// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import ArgumentParser
import HoldfastAlerts

/// Where the server sends alerts.
struct AlertOptions: ParsableArguments {
    @Option(
        name: .long,
        help: ArgumentHelp("A URL that gets alerts, in the JSON of Prometheus Alertmanager.", valueName: "url")
    )
    var alertsWebhook: String?
    @Option(
        name: .long,
        help: ArgumentHelp("A program that gets each alert as JSON on its input.", valueName: "path"),
        completion: .file()
    )
    var alertsCommand: String?

    /// The service that evaluates the rules and sends the alerts.
    func watch(_ exposition: Exposition, settings: ServeSettings, page: CurrentAlerts) throws -> AlertWatch {
        AlertWatch(
            webhook: self.alertsWebhook ?? settings["alerts.webhook"],
            command: self.alertsCommand ?? settings["alerts.command"],
            page: page
        ) {
            await exposition.text()
        }
    }
}
#endif
