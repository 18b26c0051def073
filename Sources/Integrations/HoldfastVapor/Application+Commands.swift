// SPDX-License-Identifier: Apache-2.0

#if Vapor
package import HoldfastCore
package import Vapor

/// A command that opens the store itself, and has to work although that refuses the service.
package protocol OperatorCommand: AnyAsyncCommand {
    /// Ends the process with the message and the exit code that the command has for an error.
    func end(after error: LockError) -> Never
}

/// What the command of this process means for Holdfast.
extension Application {
    /// The first argument that ConsoleKit does not take as an answer; `nil` if the default command runs.
    private var commandName: String? {
        let name = self.environment.arguments.dropFirst().first { !["-y", "--yes", "-n", "--no"].contains($0) }
        // Test runners, and programs that boot without a command, have arguments of their own.
        return name.flatMap { $0.hasPrefix("-") || self.environment == .testing && !self.hasCommand($0) ? nil : $0 }
    }

    private var asksForHelp: Bool {
        self.environment.arguments.contains { ["-h", "--help", "--autocomplete"].contains($0) }
    }

    /// Whether schedules and elections begin at the boot.
    var runsJobs: Bool { !self.asksForHelp && [nil, "serve", "queues"].contains(self.commandName) }

    var operatorCommand: (any OperatorCommand)? {
        self.commandName.flatMap { self.asyncCommands.commands[$0] } as? any OperatorCommand
    }

    var runsOperatorCommand: Bool { self.operatorCommand != nil }

    /// The name of the command, if the user has written it.
    var ownCommand: String? {
        guard let name = self.commandName, self.hasCommand(name), !self.asksForHelp, !self.runsOperatorCommand else {
            return nil
        }
        return ["migrate", "routes", "boot"].contains(name) ? nil : name
    }

    private func hasCommand(_ name: String) -> Bool {
        self.asyncCommands.commands[name] != nil || self.commands.commands[name] != nil
    }
}
#endif
