// SPDX-License-Identifier: Apache-2.0

#if Vapor
import ArgumentParser
import HoldfastCore
import HoldfastStoreCommands
import HoldfastTerminal
import HoldfastVapor
public import Vapor

extension Application {
    /// Adds the command `holdfast`, with `jobs`, `ls`, `why`, `doctor` and `sql` of the program of that name.
    ///
    /// They work on the store of `app.holdfast`, and end the process with the exit codes of that program. Call the function
    /// before `useHoldfast`, which then starts no service for them. So they also work while the database refuses the
    /// application; but `configure` cannot use locks or caches then, and `withMigrationLock` skips its work.
    public func useHoldfastCommands() { self.asyncCommands.use(HoldfastCommands(), as: "holdfast") }
}

/// Passes the arguments after `holdfast` from Vapor's parser to that of the commands.
private struct HoldfastCommands: OperatorCommand {
    var help: String { Root.configuration.abstract }

    @concurrent
    func run(using context: inout CommandContext) async {
        let service = context.application.holdfast
        var arguments = context.input.arguments
        // A later option replaces an earlier one.
        if arguments.first == "sql", let schema = ApplicationStore(service).schema {
            arguments.insert(contentsOf: ["--schema", schema], at: 1)
        }
        await CommandRunner.run {
            let parsed = try Root.parseAsRoot(arguments)
            guard var command = parsed as? any StoreCommand<ApplicationStore> else { return parsed }
            command.storage = ApplicationStore(service)
            return command
        } otherwise: { error in
            Root.end(after: error, in: arguments)
        }
    }

    func end(after error: LockError) -> Never { CommandFailure(error).end() }

    /// Vapor takes `--help` out of the arguments.
    func outputHelp(using context: inout CommandContext) {
        let command = Root.configuration.subcommands.first {
            $0.configuration.commandName == context.input.arguments.first
        }
        try? Output.line(Root.helpMessage(for: command ?? Root.self))
    }
}

private struct Root: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "holdfast",
        abstract: "Inspect the locks of Holdfast, and list, run, retry and pause its jobs.",
        subcommands: [
            JobsCommand<ApplicationStore>.self, ListCommand<ApplicationStore>.self, WhyCommand<ApplicationStore>.self,
            DoctorCommand<ApplicationStore>.self, SQLCommand.self,
        ]
    )
}
#endif
