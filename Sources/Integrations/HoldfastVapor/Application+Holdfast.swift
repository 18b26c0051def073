// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
public import HoldfastCache
public import HoldfastSetup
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
    ///     of Vapor's template, such as `DATABASE_HOST`.
    ///   - configuration: Settings and further observers.
    /// - Throws: `LockError` when the URL is invalid or the server refuses this program, but not if it is down.
    public func useHoldfast(url: String? = nil, configuration: HoldfastConfiguration = HoldfastConfiguration())
        async throws
    {
        let url = url ?? HoldfastService.databaseURL(in: Environment.get)
        try await self.useHoldfast(HoldfastService(postgres: url, logger: self.logger, configuration: configuration))
    }

    /// Starts a service, and stops it after the requests in flight and before the databases.
    ///
    /// Migrations then run under the lock `migrations`. Jobs that are added afterwards begin when the application has
    /// booted, and not at all in the commands `migrate` and `routes`.
    ///
    /// - Parameter service: A service with any store.
    /// - Throws: `LockError` when the store refuses this program, or the application already has a service.
    public func useHoldfast(_ service: HoldfastService) async throws {
        guard self.storage[HoldfastKey.self] == nil else {
            throw LockError(.invalidArgument, "useHoldfast was called before")
        }
        // Not in a hook: `app.testing()` runs only those that cannot wait.
        try await service.start()
        service.holdJobs()
        self.storage[HoldfastKey.self] = service
        // This adds Fluent's hooks and its command first, so that it stops last.
        _ = self.databases
        self.lifecycle.use(HoldfastLifecycle(arguments: self.environment.arguments))
        self.environment.arguments.removeAll { $0 == "--auto-migrate" || $0 == "--auto-revert" }
        if let migrate = self.asyncCommands.commands["migrate"] as? MigrateCommand {
            self.asyncCommands.use(LockedMigrateCommand(migrate: migrate), as: "migrate")
        }
        self.middleware.use(ErrorLog())
    }

    /// Runs work while no other replica migrates; use it if `configure` calls `autoMigrate()` itself.
    ///
    /// - Parameter work: The migration.
    /// - Throws: The error of the work, or `LockError`.
    public func withMigrationLock(_ work: () async throws -> Void) async throws {
        try await self.holdfast.locks.withLease("migrations", options: LockOptions(lease: .seconds(60))) { _ in
            try await work()
        }
    }
}

private struct HoldfastLifecycle: LifecycleHandler {
    let arguments: [String]

    func willBootAsync(_ app: Application) async throws {
        if self.arguments.contains("--auto-revert") { try await app.withMigrationLock { try await app.autoRevert() } }
        if self.arguments.contains("--auto-migrate") { try await app.withMigrationLock { try await app.autoMigrate() } }
    }

    func didBoot(_ app: Application) {
        if !["migrate", "routes"].contains(app.environment.arguments.dropFirst().first) { app.holdfast.releaseJobs() }
    }

    func shutdownAsync(_ app: Application) async {
        await app.server.shutdown()
        await app.holdfast.shutDown()
    }

    func shutdown(_ app: Application) {
        try? app.eventLoopGroup.any().makeFutureWithTask { await self.shutdownAsync(app) }.wait()
    }
}

private struct LockedMigrateCommand: AsyncCommand {
    let migrate: MigrateCommand
    var help: String { self.migrate.help }

    func run(using context: CommandContext, signature: MigrateCommand.Signature) async throws {
        try await context.application.withMigrationLock {
            try await self.migrate.run(using: context, signature: signature)
        }
    }
}
#endif
