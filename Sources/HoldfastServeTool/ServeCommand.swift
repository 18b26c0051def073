// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import ArgumentParser
import Holdfast
import HoldfastAccess
import HoldfastAlerts
import HoldfastCommands
import HoldfastConsole
import HoldfastCore
import HoldfastHummingbird
import HoldfastPrometheus
import HoldfastServer
import Hummingbird
import HummingbirdCore
import Logging
import ServiceLifecycle

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// `holdfast serve`.
struct ServeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "holdfast serve",
        abstract: "Serve locks for programs in any language, and a page that shows who holds and waits for them.",
        discussion: """
            Examples:
              holdfast serve
              holdfast serve --listen 0.0.0.0:8600 --access /etc/holdfast/access.json
              holdfast serve --config /etc/holdfast/serve.yaml

            Routes:
              /         the page
              /v1       locks over HTTP; /v1/openapi.yaml describes them
              /metrics  holders, waiters and the longest wait, for Prometheus
              /livez    200 while the process handles requests
              /readyz   200 while the store grants locks, else 503

            Without tokens, the server answers only on this machine, and every program of it may take and revoke locks. \
            `holdfast tokens` makes tokens, and says what each client may do. Clients send them as \
            `Authorization: Bearer TOKEN`; browsers ask for them as a password.

            Each option is also a variable, such as HOLDFAST_SERVE_TLS_KEY, and a setting of the file: listen, \
            interval, store, access, tokenFile, insecure, rateLimit, audit.file, audit.keyFile, audit.kinds, \
            audit.strict, tls.certificate, tls.key, tls.clients, alerts.webhook, alerts.alertmanager and \
            alerts.command.

            Alerts, such as lost locks and long waits, are printed, and sent to the webhook and the command.
            """
    )

    @Option(
        name: .long,
        help: ArgumentHelp("The port, or the address and the port (default: 127.0.0.1:8600).", valueName: "address")
    )
    var listen: String?
    @Option(
        name: .long,
        help: ArgumentHelp("A file with settings, in YAML or JSON.", valueName: "file"),
        completion: .file()
    )
    var config: String?
    @Option(
        name: .long,
        help: ArgumentHelp("The time between two reads of the store (default: 1s).", valueName: "duration"),
        transform: DurationText.parse
    )
    var interval: Duration?
    @OptionGroup(title: "Protection") var protection: ProtectionOptions
    @OptionGroup(title: "TLS") var tls: TLSOptions
    @OptionGroup(title: "Alerts") var alerts: AlertOptions
    @OptionGroup var storage: StoreOptions

    /// The largest number of connections; others wait until one ends.
    private static let maximumConnections = 10_000

    /// Serves until a signal arrives.
    func run() async throws {
        let settings = try ServeSettings(file: self.config, environment: ProcessInfo.processInfo.environment)
        guard let address = ListenAddress(self.listen ?? settings["listen"] ?? "127.0.0.1:8600") else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--listen must be a port, or an address and a port such as 127.0.0.1:8600"
            )
        }
        let protection = try await self.protection.protection(settings, listeningOn: address)
        let interval = try self.interval ?? settings["interval"].map(DurationText.parse) ?? .seconds(1)
        let server = try self.tls.server(settings)
        var storage = self.storage
        if storage.store == nil, storage.storeFile == nil, Environment.process["HOLDFAST_STORE"] == nil {
            storage.store = settings["store"]
        }
        let store = try storage.open()
        let (name, shown) = (store.capabilities.name, try storage.name())
        let metrics = PrometheusMetrics()
        let locks = try LockService(store: store, observer: MetricsObserver(store: name, factory: metrics))
        let current = CurrentAlerts()
        let dashboard = LockDashboard(locks: locks, interval: interval, api: "v1", alerts: current)
        let api = LockAPI(locks: locks, dashboard: dashboard, limit: protection.limit, audit: protection.audit)
        let exposition = Exposition(dashboard: dashboard, store: name, metrics: metrics)

        let router = Router(context: ServerRequestContext.self)
        router.add(middleware: UnknownPath())
        let health = HealthCheck(locks: locks)
        router.get("livez") { _, _ in HealthReport() }
        router.get("readyz") { _, _ in await health.report() }
        let pages = router.group().add(middleware: AccessControl(protection.access, audit: protection.audit))
        pages.group().add(middleware: Permission(.seeNames)).addRoutes(dashboard.routes())
        pages.addRoutes(api.routes(), atPath: "v1")
        pages.group().add(middleware: Permission(.scrape)).get("metrics") { request, _ in
            await exposition.response(to: request)
        }

        let alerts = try self.alerts.watch(exposition, settings: settings, page: current)
        let logger = Logger(label: "holdfast")
        let application = Application(
            router: router,
            server: server.builder,
            configuration: .init(
                address: .hostname(address.host, port: address.port),
                serverName: "holdfast",
                availableConnectionsDelegate: .maximum(Self.maximumConnections, logger: logger)
            ),
            // The last one ends first, so that the audit log records what the others do at their ends.
            services: (protection.audit.map { [AuditWriting(log: $0)] } ?? []) + [locks, alerts],
            onServerRunning: { channel in
                let port = channel.localAddress?.port ?? address.port
                let host = address.host.contains(":") ? "[\(address.host)]" : address.host
                Output.note("\(shown) is served at \(server.scheme)://\(host):\(port)")
            }
        )
        try await application.runService()
    }
}
#endif
