// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTerminal

/// `holdfast sql`.
package struct SQLCommand: ParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "sql",
        abstract: "Print the SQL that installs, migrates or repairs locks and caches in PostgreSQL.",
        discussion: """
            Examples:
              holdfast sql > migrations/042_holdfast.sql
              holdfast sql --grant shop | psql -v ON_ERROR_STOP=1 postgres://owner@db.internal/shop

            You need it if the role of your programs may not create tables, if migrations own your schema, or if \
            `holdfast doctor` says so. \
            The SQL can run any number of times, also while programs of an earlier version hold locks. \
            This command connects to nothing.
            """
    )

    @Option(name: .long, help: ArgumentHelp("The schema, as in ?schema= of the store's URL.", valueName: "name"))
    var schema = PostgresSettings().schema
    @Option(name: .long, help: ArgumentHelp("Also give this role the rights that it needs.", valueName: "role"))
    var grant: [String] = []

    /// Creates the command for the argument parser.
    package init() {}

    /// Prints the statements.
    package func run() throws {
        let parts = try [
            PostgresLockStore.installationSQL(schema: self.schema),
            PostgresCacheTier.installationSQL(schema: self.schema),
            PostgresCacheTier.persistenceSQL(schema: self.schema),
        ]
        let rights = try self.grant.map { try PostgresScript.grant(parts.joined(), to: $0, in: self.schema) }
        try Output.line((parts + rights).joined(separator: "\n"))
    }
}
