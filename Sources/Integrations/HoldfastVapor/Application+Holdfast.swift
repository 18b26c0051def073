// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
import HoldfastCache
import HoldfastCore
import HoldfastPostgresClient
public import Metrics
public import Vapor

extension Application {
    private struct HoldfastKey: StorageKey { typealias Value = HoldfastService }

    /// The locks, caches and jobs of the application, from `useHoldfast` until the shutdown.
    public var holdfast: HoldfastService {
        guard let service = self.storage[HoldfastKey.self] else {
            fatalError("call app.useHoldfast() in configure first")
        }
        return service
    }

    /// Starts Holdfast in a PostgreSQL database, with the application's logger.
    ///
    /// - Parameters:
    ///   - url: The URL of the database, or `memory:`. By default it is `DATABASE_URL`, or else is made of the variables
    ///     of Vapor's template, such as `DATABASE_HOST`. If it requires TLS, the server is verified, as Fluent does.
    ///   - metrics: Gets the metrics of locks, jobs and caches, such as a `PrometheusMetrics`. By default they go to
    ///     `MetricsSystem` if that has been bootstrapped, unless the configuration has observers for them.
    ///   - configuration: Settings and further observers.
    /// - Throws: `LockError` when the URL is invalid or the server refuses this program, but not if it is down.
    public func useHoldfast(
        url: String? = nil,
        metrics: (any MetricsFactory)? = nil,
        configuration: HoldfastConfiguration = HoldfastConfiguration()
    )
        async throws
    {
        let factory = MetricsSystem.factory
        let isWanted = !(factory is NOOPMetricsHandler) && !configuration.hasMetrics
        let metrics = metrics ?? (isWanted ? factory : nil)
        try await self.useHoldfast(self.service(at: url, metrics: metrics, with: configuration))
    }

    /// Starts a service, and stops it after the requests in flight and before the databases.
    ///
    /// Call it after `databases.use` and before the first query; otherwise the boot fails, since a transaction could hang.
    /// Migrations then run under the lock `migrations`. Jobs that are added afterwards begin when the application has
    /// booted for the command `serve` or `queues`, and otherwise with `startHoldfastJobs()`.
    ///
    /// - Parameter service: A service with any store.
    /// - Throws: `LockError` when the store refuses this program, or the application already has a service.
    public func useHoldfast(_ service: HoldfastService) async throws {
        guard self.storage[HoldfastKey.self] == nil else {
            throw LockError(.invalidArgument, "useHoldfast was called before")
        }
        // Not in a hook: `app.testing()` runs only those that cannot wait.
        if !self.runsOperatorCommand { try await service.start() }
        service.holdJobs()
        self.storage[HoldfastKey.self] = service
        // This also adds Fluent's hooks and its command first, so that it stops last.
        self.guardDatabases()
        self.lifecycle.use(HoldfastLifecycle(arguments: self.environment.arguments))
        self.environment.arguments.removeAll { $0 == "--auto-migrate" || $0 == "--auto-revert" }
        if let migrate = self.asyncCommands.commands["migrate"] as? MigrateCommand {
            self.asyncCommands.use(LockedMigrateCommand(migrate: migrate), as: "migrate")
        }
        self.middleware.use(ErrorLog())
        self.middleware.use(RateLimitHeaders(), at: .beginning)
    }

    /// Begins the schedules and elections in a command other than `serve` and `queues`.
    public func startHoldfastJobs() { self.holdfast.releaseJobs() }

    private func service(at url: String?, metrics: (any MetricsFactory)?, with configuration: HoldfastConfiguration)
        throws -> HoldfastService
    {
        let url = PostgresURL.verifyingServer(url ?? HoldfastService.databaseURL(in: Environment.get))
        do {
            return try HoldfastService(
                postgres: url,
                logger: self.logger,
                metrics: metrics,
                configuration: configuration
            )
        } catch {
            if let command = self.operatorCommand, let error = error as? LockError { command.end(after: error) }
            throw error
        }
    }
}

private struct HoldfastLifecycle: LifecycleHandler {
    let arguments: [String]

    func willBoot(_ app: Application) { app.guardDatabases() }

    func willBootAsync(_ app: Application) async throws {
        self.willBoot(app)
        if self.arguments.contains("--auto-revert") { try await app.withMigrationLock { try await app.autoRevert() } }
        if self.arguments.contains("--auto-migrate") { try await app.withMigrationLock { try await app.autoMigrate() } }
    }

    func didBoot(_ app: Application) throws {
        if !app.runsOperatorCommand {
            try app.requireGuardedDatabases()
            BodyStream.warnIfUnsupported(by: app)
        }
        if app.runsJobs { return app.startHoldfastJobs() }
        guard app.holdfast.holdsJobs, let command = app.ownCommand else { return }
        app.logger.info("Holdfast runs no jobs in the command \(command), unless that calls startHoldfastJobs()")
    }

    func shutdownAsync(_ app: Application) async {
        await app.server.shutdown()
        await app.holdfast.shutDown()
    }

    func shutdown(_ app: Application) {
        try? app.eventLoopGroup.any().makeFutureWithTask { await self.shutdownAsync(app) }.wait()
    }
}
#endif
