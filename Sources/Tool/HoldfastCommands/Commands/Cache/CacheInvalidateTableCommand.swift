// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastAudit
import HoldfastConsole
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastSystem

/// `holdfast cache invalidate-table`.
package struct CacheInvalidateTableCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "invalidate-table",
        abstract: "Make all caches forget a table of PostgreSQL.",
        discussion: """
            Example:
              holdfast cache invalidate-table product --store postgres://shop@db/shop

            Run it after a change that fires no triggers, such as ALTER TABLE. The message travels through the change \
            feed, so it also reaches local caches. If the services keep their caches elsewhere, give --store the URL of \
            their feed. The command exits with 78 if no feed watches the table.
            """
    )

    @Argument(help: "The table, written as in SQL.") var table: String
    @OptionGroup var storage: StoreOptions
    @OptionGroup var audit: AuditOptions

    /// Creates the command for the argument parser.
    package init() {}

    /// Sends the message.
    package func run() async throws {
        let pool = try self.database()
        let shown = TerminalText.escaped(self.table)
        let change = AuditedChange(.invalidate, of: self.table, details: [["table": self.table]])
        try await self.audit.recording(change) {
            guard try await PostgresChangeFeed(pool).report(table: self.table) else {
                throw CommandFailure(
                    ExitStatus.configuration,
                    message:
                        "no change feed of \(pool) watches a table '\(shown)'; check the name, and schema= in the URL"
                )
            }
        }
        try Output.line("invalidated the table '\(shown)' in all caches that follow it")
    }

    /// Chooses the database as `HoldfastService.follow` does.
    private func database() throws -> PostgresPool {
        for case .postgres(let url) in try [self.storage.cachesURL(), self.storage.url()] {
            return try PostgresPool(url: url.text)
        }
        throw CommandFailure(ExitStatus.configuration, message: "name the table's database with --store postgres://…")
    }
}
