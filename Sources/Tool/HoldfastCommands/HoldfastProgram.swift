// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastSupport
import HoldfastSystem

/// The program `holdfast`.
public enum HoldfastProgram {
    /// The version of this release.
    package static let version = Release.version

    /// Runs the command in the arguments, and ends the process.
    public static func main() async -> Never {
        ServeCommand.replaceProcessIfWanted()
        SignalRelay.shared.start()
        var arguments = Array(CommandLine.arguments.dropFirst())
        // The parser must not read the command after --.
        if Self.takesCommand(arguments), let end = arguments.firstIndex(of: "--") { arguments.removeSubrange(end...) }
        arguments = EmptyValues.separated(arguments)
        if Self.takesCommand(arguments) { arguments = JoinedOptions.separated(arguments) }
        // The parser's own --version would need the versions of all libraries at every start.
        if arguments == ["--version"] { Self.printVersion() }
        guard CText.arguments.prefix(while: { $0 != .terminator }).allSatisfy(\.isUTF8) else {
            CommandFailure(
                ExitStatus.usage,
                message: "an argument is not valid UTF-8; only the command after -- can contain other bytes"
            )
            .end()
        }
        if Self.takesCommand(arguments), !CText.arguments.contains(.terminator),
            let mended = ForgottenDashes.mended(arguments)
        {
            let line = TerminalText.escaped(mended.joined(separator: " "))
            CommandFailure(ExitStatus.usage, message: "write -- before the command: holdfast \(line)").end()
        }
        await Self.run {
            try HoldfastCommand.parseAsRoot(arguments)
        } otherwise: { error in
            Self.end(error, arguments: arguments)
        }
    }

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

    /// Ends the process after an error of the parser: help goes to stdout unchanged, an error is one line with advice.
    private static func end(_ error: any Error, arguments: [String]) -> Never {
        guard HoldfastCommand.exitCode(for: error) != .success else { HoldfastCommand.exit(withError: error) }
        if let name = arguments.first, let hint = UnknownCommand.hint(for: name) {
            CommandFailure(ExitStatus.usage, message: "there is no command '\(TerminalText.escaped(name))' (\(hint))")
                .end()
        }
        let message = HoldfastCommand.message(for: error).split(separator: "\n").first.map(String.init) ?? "\(error)"
        let command = arguments.first.map { " \($0)" } ?? ""
        let hint =
            Self.takesCommand(arguments) && !CText.arguments.contains(.terminator) && !arguments.contains("-c")
            ? "write -- before the command: holdfast\(command) NAME -- COMMAND"
            : CacheCommand.hint(for: arguments)
                ?? "see holdfast\(HoldfastCommand.path(of: arguments)) --help"
        CommandFailure(ExitStatus.usage, message: "\(TerminalText.escaped(message)) (\(hint))").end()
    }

    private static func takesCommand(_ arguments: [String]) -> Bool { ["run", "elect"].contains(arguments.first) }

    private static func printVersion() -> Never {
        let libraries = StoreFactory.libraries.map { "\($0.name) \($0.version)" }.joined(separator: ", ")
        try? Output.line("holdfast \(Self.version)\(libraries.isEmpty ? "" : " (\(libraries))")")
        exit(ExitStatus.success)
    }
}
