// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastSystem

/// `holdfast`.
package struct HoldfastCommand: AsyncParsableCommand {
    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: "holdfast",
        abstract: "Run commands under locks, and inspect locks and shared caches.",
        discussion: """
            Examples:
              holdfast run nightly -- ./job.sh   run a job while holding the lock 'nightly'
              holdfast ls                        list locks and their holders
              holdfast why nightly               explain why a lock is not free

            --store or $HOLDFAST_STORE selects the store that keeps the locks:
            \(StoreKind.with(.locks).table)

            `sqlite:` without a path is a file for your processes on this machine. Once that file exists, it is the \
            default. If the shared caches are in another store, name it with --caches-store or $HOLDFAST_CACHES_STORE.

            To print a completion script for your shell:
              holdfast --generate-completion-script bash|zsh|fish
            """,
        version: "holdfast \(HoldfastProgram.version)",
        subcommands: [
            RunCommand.self, ElectCommand.self, AcquireCommand.self, RenewCommand.self, ReleaseCommand.self,
            ListCommand<StoreOptions>.self, JobsCommand<StoreOptions>.self, ShowCommand.self,
            WhyCommand<StoreOptions>.self, GraphCommand.self, WatchCommand.self,
            TopCommand.self, SlowCommand.self, ProfileCommand.self, ServeCommand.self, RevokeCommand.self,
            CacheCommand.self,
            KeysCommand.self, TokensCommand.self, AuditCommand.self, DoctorCommand<StoreOptions>.self,
            MonitoringCommand.self,
            SQLCommand.self, BenchCommand.self, BenchWorkerCommand.self,
            StampedeWorkerCommand.self, DemoCommand.self, DemoWorkerCommand.self,
        ]
    )

    /// Creates the command for the argument parser.
    package init() {}
}
