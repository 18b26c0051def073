// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastPostgresKit
import HoldfastSystem
import Synchronization
public import Vapor

extension Application {
    private static let migrationLock: Resource = "migrations"

    /// Runs work while no other replica migrates; use it if `configure` calls `autoMigrate()` itself.
    ///
    /// A replica that waits logs for whom, and in `serve` and `queues` it also waits for a database that is down.
    /// On PostgreSQL, it also waits for a replica that has lost the lock and is still migrating. If the work prepares or
    /// reverts a migration of Fluent, or throws, all replicas invalidate what they have cached of followed tables.
    ///
    /// Under `App holdfast` the work is skipped, so that those commands also run while the database refuses the application.
    ///
    /// - Parameter work: The migration.
    /// - Throws: The error of the work, or `LockError`.
    public func withMigrationLock(_ work: () async throws -> Void) async throws {
        guard !self.runsOperatorCommand else { return }
        self.guardDatabases()
        let hasLock = Mutex(false)
        async let _: Void = self.logWait { hasLock.withLock { $0 } }
        let options = LockOptions(lease: .seconds(60))
        // A server waits for its database, as it does without a migration; another command fails.
        try await RetrySchedule(base: .seconds(1), cap: .seconds(1)).retrying(
            while: { error in
                self.runsJobs && !hasLock.withLock { $0 }
                    && (error as? LockError)?.isWaitedOut(afterSuccess: true) == true
            },
            sleep: { try await Task.sleep(for: $0) },
            {
                try await self.holdfast.locks.withLock(Self.migrationLock, options: options) { _ in
                    hasLock.withLock { $0 = true }
                    try await self.withAdvisoryLock { try await self.migrate(by: work) }
                }
            }
        )
    }

    private func migrate(by work: () async throws -> Void) async throws {
        let before = try await self.appliedMigrations()
        do { try await work() } catch {
            await self.invalidateFollowedTables()
            throw error
        }
        if (try? await self.appliedMigrations()) != before { await self.invalidateFollowedTables() }
    }

    /// Names the holder of the lock after a second, and then twice a minute.
    private func logWait(until hasLock: @Sendable () -> Bool) async {
        var pause = Duration.seconds(1)
        while (try? await Task.sleep(for: pause)) != nil, !hasLock() {
            let holder = try? await self.holdfast.locks.holders(of: Self.migrationLock).first
            guard !hasLock() else { return }
            self.logger.notice("waiting for a migration by \(holder?.name ?? "another process, or for the database")")
            pause = .seconds(30)
        }
    }

    private func appliedMigrations() async throws -> [String] {
        try await self.migrator.setupIfNeeded().get()
        return try await self.migrator.previewRevertAllBatches().get().map { $0.0.name }.sorted()
    }

    /// An error is only logged, because the migration has taken effect.
    private func invalidateFollowedTables() async {
        let end = ContinuousClock.now + .seconds(10)
        do {
            try await RecordedWork.pauses.retrying(
                while: { _ in .now < end },
                sleep: { try await Task.sleep(for: $0) },
                self.holdfast.invalidateFollowedTables
            )
        } catch {
            let cause = ErrorText.forLog(error)
            self.logger.error("caches can keep rows from before the migration until they expire: \(cause)")
        }
    }
}

/// Fluent's command `migrate`, under the lock.
struct LockedMigrateCommand: AsyncCommand {
    let migrate: MigrateCommand
    var help: String { self.migrate.help }

    func run(using context: CommandContext, signature: MigrateCommand.Signature) async throws {
        try await context.application.withMigrationLock {
            try await self.migrate.run(using: context, signature: signature)
        }
    }
}
#endif
