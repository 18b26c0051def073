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
import HoldfastSystem
import Hummingbird
import HummingbirdCore
import Logging
import ServiceLifecycle

/// `holdfast serve`.
struct ServeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "holdfast serve",
        abstract: "Serve locks for programs in any language, and a page that shows locks and caches.",
        discussion: """
            Examples:
              holdfast serve
              holdfast serve --listen 0.0.0.0:8600 --access /etc/holdfast/access.json
              holdfast serve --config /etc/holdfast/serve.yaml

            Routes:
              /         the page
              /v1       locks, caches, profiles and tokens; /v1/openapi.yaml describes them
              /health   the verdict on health, with its problems and the jobs
              /metrics  the state of the store, its locks and its caches, for Prometheus
              /livez    200 while the process handles requests
              /readyz   200 while the store grants locks, else 503

            Without tokens, the server answers only on this machine, and every program of it may take and revoke locks \
            and invalidate caches, but sees no values; requests through a proxy get only /livez and /readyz. \
            `holdfast tokens` makes tokens, and says what each client may do. Clients send them as \
            `Authorization: Bearer TOKEN`; browsers ask for them as a password.

            The settings of the file are listen, interval, store, access, tokenFile, insecure, rateLimit, \
            keyRateLimit, caches.store, caches.bus, audit.file, audit.keyFile, audit.kinds, \
            audit.allowUnrecordedChanges, audit.strict, tls.certificate, tls.key, tls.clients, alerts.webhook, \
            alerts.alertmanager and alerts.command. Each is also a variable: audit.keyFile is \
            HOLDFAST_SERVE_AUDIT_KEY_FILE. Options come first, then variables, then the file.

            The signal HUP reloads the certificates, the access file and the token file, and reopens the audit log.

            Alerts, such as lost locks and long waits, are printed, and sent to the webhook, to Alertmanager and to \
            the command.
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
    @OptionGroup(title: "Caches") var caches: ServedCacheOptions
    @OptionGroup(title: "TLS") var tls: TLSOptions
    @OptionGroup(title: "Alerts") var alerts: AlertOptions
    @OptionGroup var storage: StoreOptions

    /// The largest number of connections; others wait until one ends.
    private static let maximumConnections = 10_000

    /// Serves until a signal arrives.
    func run() async throws {
        let settings = try self.settings()
        let address = try Self.address(settings)
        let protection = try Protection(settings, listeningOn: address)
        let transport = try Transport(settings)
        let interval = try self.interval ?? settings.value(of: "interval", DurationText.parse) ?? .seconds(1)
        let storage = try self.storage(settings)
        let store = try storage.open()
        let name = store.capabilities.name
        let metrics = PrometheusMetrics()
        let locks = try LockService(store: store, observer: MetricsObserver(store: name, factory: metrics))
        let caches = try ServedCacheOptions.open(settings, beside: storage, locks: locks)
        let shown = try storage.names()
        // On a Redis that evicts, the page and the metrics work, and the routes of locks answer with its refusal.
        let evicting = caches == nil ? nil : try await storage.openIfEvicting()
        let watched = try evicting.map { try LockService(store: $0) } ?? locks
        if evicting != nil {
            Output.note("\(try storage.name()) may evict keys, so its caches are served, and no locks are granted")
        }
        let current = CurrentAlerts()
        let hasTokens = settings["access"] != nil
        let offers = LockDashboard.Server(store: shown, api: "v1", caches: caches, hasTokens: hasTokens)
        let dashboard = LockDashboard(locks: watched, interval: interval, alerts: current, server: offers)
        let exposition = Exposition(dashboard: dashboard, store: name, caches: caches, metrics: metrics)

        let alerts = try self.alerts.watch(exposition, settings: settings, page: current)
        let audit = try await protection.openAuditLog()
        let limits = RequestLimits(byClient: protection.limit, byKey: protection.keyLimit, on: locks) {
            Output.note(TerminalText.escaped($0))
        }
        let api = LockAPI(locks: locks, dashboard: dashboard, limits: limits, audit: audit)

        let router = Self.router(health: HealthCheck(locks: watched))
        let pages = router.group().add(middleware: AccessControl(protection.access, audit: audit))
        pages.group().add(middleware: Permission(.seeNames)).addRoutes(dashboard.routes())
        pages.addRoutes(api.routes(), atPath: "v1")
        pages.addRoutes(CacheAPI(sharing: caches, limits: limits, audit: audit).routes(), atPath: "v1")
        pages.addRoutes(TokenAPI(protection.access, limits: limits, audit: audit).routes(), atPath: "v1")
        pages.group().add(middleware: Permission(.scrape)).get("metrics") { request, _ in
            await exposition.response(to: request)
        }

        let reloading = Reloading(steps: protection.reloads + transport.reloads, audit: audit)
        let lockServices: [any Service] = evicting == nil ? [locks] : [RefusedLocks(locks: locks), watched]
        let logger = Logger(label: "holdfast")
        let application = Application(
            router: router,
            server: transport.builder,
            configuration: .init(
                address: .hostname(address.host, port: address.port),
                serverName: "holdfast",
                availableConnectionsDelegate: .maximum(Self.maximumConnections, logger: logger)
            ),
            // The last one ends first, so that the audit log records what the others do at their ends.
            services: (audit.map { [AuditWriting(log: $0)] } ?? []) + lockServices + [alerts, reloading],
            onServerRunning: { channel in
                let port = channel.localAddress?.port ?? address.port
                let host = address.host.contains(":") ? "[\(address.host)]" : address.host
                Output.note("\(shown) is served at \(transport.scheme)://\(host):\(port)")
            }
        )
        try await application.runService()
    }

    /// The router with the routes that need no token.
    private static func router(health: HealthCheck) -> Router<ServerRequestContext> {
        let router = Router(context: ServerRequestContext.self, options: .autoGenerateHeadEndpoints)
        router.add(middleware: HeadResponses())
        router.add(middleware: UnknownPath())
        router.get("livez") { _, _ in HealthReport() }
        router.get("readyz") { _, _ in await health.report() }
        return router
    }

    // MARK: - Settings

    private func settings() throws -> ServeSettings {
        try ServeSettings.refuseRepeatedOptions(in: CommandLine.arguments)
        var options = self.protection.values.merging(self.tls.values) { first, _ in first }
        options.merge(self.caches.values) { first, _ in first }
        options["listen"] = self.listen
        options["caches.store"] = self.storage.cachesStore
        let settings = try ServeSettings(
            file: self.config,
            environment: ProcessInfo.processInfo.environment,
            options: options
        )
        try settings.checkCombinations()
        return settings
    }

    private static func address(_ settings: ServeSettings) throws -> ListenAddress {
        guard let address = ListenAddress(settings["listen"] ?? "127.0.0.1:8600") else {
            throw CommandFailure(
                setting:
                    "\(settings.origin(of: "listen")) must be a port, or an address and a port such as 127.0.0.1:8600"
            )
        }
        return address
    }

    /// The options of the stores, with the setting `store` unless an option or `HOLDFAST_STORE` replaces it.
    private func storage(_ settings: ServeSettings) throws -> StoreOptions {
        var storage = self.storage
        storage.cachesStore = try settings["caches.store"] ?? self.storage.secondURLText()
        guard storage.store == nil, storage.storeFile == nil, let url = settings["store"] else { return storage }
        // This variable is meant for all commands, and may be set for another reason.
        if let other = Environment.process["HOLDFAST_STORE"], URLText.trimmed(other) != URLText.trimmed(url) {
            Output.note("HOLDFAST_STORE replaces \(TerminalText.escaped(settings.origin(of: "store")))")
            return storage
        }
        storage.store = url
        do { _ = try storage.url() } catch { throw settings.failure(of: "store", error: error) }
        return storage
    }
}
#endif
