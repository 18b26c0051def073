// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastCore
import HoldfastSystem
import HoldfastTerminal

/// Gives all programs with these commands the same exit codes and messages.
package enum CommandRunner {
    /// Runs a command and ends the process, with the exit code and one line for its error.
    ///
    /// - Parameters:
    ///   - parse: Returns the command.
    ///   - end: Ends the process after any other error, such as one of the parser.
    package static func run(
        _ parse: () throws -> any ParsableCommand,
        otherwise end: (any Error) -> Never
    ) async -> Never {
        do {
            var command = try parse()
            if var command = command as? any AsyncParsableCommand {
                try await command.run()
            } else {
                try command.run()
            }
            exit(ExitStatus.success)
        } catch let failure as CommandFailure {
            failure.end()
        } catch let error as LockError {
            CommandFailure(error).end()
        } catch let error as CacheError {
            CommandFailure(error).end()
        } catch is CancellationError {
            CommandFailure(signal: SIGINT).end()
        } catch {
            end(error)
        }
    }
}

extension ParsableCommand {
    /// Ends the process after an error of the parser: help goes to stdout unchanged, an error is one line with advice.
    package static func end(after error: any Error, in arguments: [String], hint: String? = nil) -> Never {
        guard self.exitCode(for: error) != .success else { self.exit(withError: error) }
        let message = self.message(for: error).split(separator: "\n").first.map(String.init) ?? "\(error)"
        let hint = hint ?? "see holdfast\(self.path(of: arguments)) --help"
        CommandFailure(ExitStatus.usage, message: "\(TerminalText.escaped(message)) (\(hint))").end()
    }

    /// The names of the subcommands with which the arguments begin, each after a space.
    package static func path(of arguments: [String]) -> String {
        var (path, commands) = ("", self.configuration.subcommands)
        for argument in arguments {
            guard let command = commands.first(where: { $0.configuration.commandName == argument }) else { break }
            path += " \(argument)"
            commands = command.configuration.subcommands
        }
        return path
    }
}
