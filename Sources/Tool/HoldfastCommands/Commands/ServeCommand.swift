// SPDX-License-Identifier: Apache-2.0

package import ArgumentParser
import HoldfastConsole
import HoldfastSystem

/// `holdfast serve`, which is a program of its own: the other commands start without a web server.
package struct ServeCommand: ParsableCommand {
    /// The name of the command.
    static let name = "serve"
    private static let program = "holdfast-serve"

    /// The name and the help text.
    package static let configuration = CommandConfiguration(
        commandName: Self.name,
        abstract: "Serve locks over HTTP, with a page and metrics that show them.",
        discussion: """
            This command starts the program holdfast-serve, which is missing. `make install` and the Debian package \
            install both programs; `holdfast serve --help` then lists all options.
            """
    )

    /// Creates the command for the argument parser.
    package init() {}

    /// Becomes the server, if the arguments of this program ask for it.
    ///
    /// Returns if the parser has to handle them.
    static func replaceProcessIfWanted() {
        var arguments = CommandLine.arguments.dropFirst()
        if arguments == ["help", Self.name] { arguments = [Self.name, "--help"] }
        guard arguments.first == Self.name else { return }
        let failure = Self.become(arguments.dropFirst())
        // This program has a help text for those who do not have the server.
        guard arguments.contains("--help") || arguments.contains("-h") else { failure.end() }
    }

    /// Replaces this process with the server: the program beside this one, or else the one in `PATH`.
    ///
    /// - Parameter options: The arguments of the server.
    /// - Returns: Why it could not be started.
    private static func become(_ options: ArraySlice<String>) -> CommandFailure {
        var buffer = [CChar](repeating: 0, count: 4096)
        let length = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        let own = String(decoding: buffer.prefix(max(0, length)).map { UInt8(bitPattern: $0) }, as: UTF8.self)
        let beside = own.lastIndex(of: "/").map { own[...$0] + Self.program } ?? ""
        let arguments = ([Self.program] + options).map { strdup($0) } + [nil]
        // HUP reloads the server, and must not end it while it starts.
        signal(SIGHUP, SIG_IGN)
        // One that is there and cannot be started is an error: the one in PATH may be of another version.
        execvp(access(String(beside), F_OK) == 0 ? String(beside) : Self.program, arguments)
        let message =
            errno == ENOENT
            ? "\(Self.program) is neither beside this program nor in PATH; `make install` installs both programs"
            : "cannot start \(Self.program): \(Errno.text)"
        for argument in arguments { free(argument) }
        return CommandFailure(ExitStatus.unavailable, message: message)
    }
}
