// SPDX-License-Identifier: Apache-2.0

#if Vapor
import Fluent
import HoldfastCore
import PostgresNIO
import Vapor

/// The configuration of a database whose driver returns a ``GuardedDatabase``.
///
/// Holdfast keeps a lock while it waits for a handler, a job or a migration. So their plain transactions have to end too.
private struct GuardedConfiguration: DatabaseConfiguration {
    private struct Driver: DatabaseDriver {
        let base: any DatabaseDriver

        func makeDatabase(with context: DatabaseContext) -> any Database {
            self.base.makeDatabase(with: context).guarded(by: nil)
        }

        func shutdown() { self.base.shutdown() }

        @concurrent
        func shutdownAsync() async { await self.base.shutdownAsync() }
    }

    var base: any DatabaseConfiguration

    var middleware: [any AnyModelMiddleware] {
        get { self.base.middleware }
        set { self.base.middleware = newValue }
    }

    func makeDriver(for databases: Databases) -> any DatabaseDriver {
        Driver(base: self.base.makeDriver(for: databases))
    }
}

extension Application {
    /// Guards each database that has not been used yet; a driver that exists stays, because others may refer to it.
    func guardDatabases() {
        for id in self.databases.ids() {
            guard let base = self.databases.configuration(for: id), !(base is GuardedConfiguration) else { continue }
            self.databases.use(GuardedConfiguration(base: base), as: id, isDefault: false)
        }
    }

    /// Throws if a database of PostgreSQL was used before Holdfast could guard it.
    ///
    /// Fluent shows a driver only by its databases, so this creates the missing pools. They open no connection yet.
    func requireGuardedDatabases() throws {
        self.guardDatabases()
        for id in self.databases.ids() {
            let database = self.db(id)
            guard database is any PostgresDatabase, !(database is GuardedDatabase) else { continue }
            throw LockError(
                .invalidArgument,
                """
                the database \(id.string) was used before Holdfast could guard it, so its transactions could hang or lose \
                their writes; call databases.use, then useHoldfast, and only then use the database
                """
            )
        }
    }
}
#endif
