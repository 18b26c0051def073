// SPDX-License-Identifier: Apache-2.0

import ArgumentParser
import HoldfastConsole
import HoldfastCore
import HoldfastSystem

/// The program `holdfast`.
package enum HoldfastProgram {
    /// The version of this release.
    package static let version = Release.version

    /// Runs the command in the arguments, and ends the process.
    package static func main() async -> Never {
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
        await CommandRunner.run {
            // The parser would first inspect all other commands, which scripts should not wait for.
            if arguments.first == "run", let run = try? RunCommand.parse(Array(arguments.dropFirst())) { return run }
            return try HoldfastCommand.parseAsRoot(arguments)
        } otherwise: { error in
            Self.end(error, arguments: arguments)
        }
    }

    /// Ends the process after an error of the parser, with the advice that only this program has.
    private static func end(_ error: any Error, arguments: [String]) -> Never {
        if HoldfastCommand.exitCode(for: error) != .success, let name = arguments.first,
            let hint = UnknownCommand.hint(for: name)
        {
            CommandFailure(ExitStatus.usage, message: "there is no command '\(TerminalText.escaped(name))' (\(hint))")
                .end()
        }
        let command = arguments.first.map { " \($0)" } ?? ""
        let hint =
            Self.takesCommand(arguments) && !CText.arguments.contains(.terminator) && !arguments.contains("-c")
            ? "write -- before the command: holdfast\(command) NAME -- COMMAND"
            : CacheCommand.hint(for: arguments)
        HoldfastCommand.end(after: error, in: arguments, hint: hint)
    }

    private static func takesCommand(_ arguments: [String]) -> Bool { ["run", "elect"].contains(arguments.first) }

    private static func printVersion() -> Never {
        let libraries = StoreFactory.libraries.map { "\($0.name) \($0.version)" }.joined(separator: ", ")
        try? Output.line("holdfast \(Self.version)\(libraries.isEmpty ? "" : " (\(libraries))")")
        exit(ExitStatus.success)
    }
}
