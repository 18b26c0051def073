// SPDX-License-Identifier: Apache-2.0

/// How to start a program with `posix_spawn`.
///
/// The program gets a process group of its own, no signal that this process blocks or ignores, and no file descriptor
/// above standard error. NIO's sockets stay open across exec, so it would otherwise keep the connections of this process.
package struct ProcessLaunch {
    /// The reason why a program could not be started.
    package struct Failure: Error {
        /// The error number, such as `ENOENT`.
        package let code: Int32
    }

    #if canImport(Darwin)
    private typealias Actions = posix_spawn_file_actions_t?
    private typealias Attributes = posix_spawnattr_t?
    private static let ownFlags = POSIX_SPAWN_CLOEXEC_DEFAULT
    #else
    private typealias Actions = posix_spawn_file_actions_t
    private typealias Attributes = posix_spawnattr_t
    private static let ownFlags: Int32 = 0
    #endif

    private let arguments: [String]
    private let environment: [String: String]?
    private let input: Int32?
    private let output: String?

    /// Describes a launch.
    ///
    /// - Parameters:
    ///   - arguments: The program, which is searched in `PATH` unless it has a slash, and its arguments.
    ///   - environment: All variables, or `nil` for those of this process.
    ///   - input: The file descriptor for standard input, or `nil` for no input.
    ///   - output: The file to which standard output and standard error are appended, or `nil` for those of this process.
    package init(_ arguments: [String], environment: [String: String]? = nil, input: Int32?, output: String? = nil) {
        (self.arguments, self.environment, self.input, self.output) = (arguments, environment, input, output)
    }

    /// Starts the program, and returns its process ID.
    package func start() throws(Failure) -> pid_t {
        #if canImport(Darwin)
        var (actions, attributes): (Actions, Attributes) = (nil, nil)
        #else
        var (actions, attributes) = (Actions(), Attributes())
        #endif
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        self.redirect(in: &actions)
        Self.closeOtherDescriptors(in: &actions)
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        Self.isolate(in: &attributes)

        let arguments = self.arguments.map { strdup($0) } + [nil]
        let variables = (self.environment ?? [:]).map { strdup("\($0.key)=\($0.value)") } + [nil]
        defer { for string in arguments + variables { free(string) } }
        let program = self.arguments.first ?? ""
        var pid: pid_t = 0
        let code =
            self.environment == nil
            ? posix_spawnp(&pid, program, &actions, &attributes, arguments, environ)
            : posix_spawnp(&pid, program, &actions, &attributes, arguments, variables)
        guard code == 0 else { throw Failure(code: code) }
        return pid
    }

    private func redirect(in actions: inout Actions) {
        if let input = self.input {
            posix_spawn_file_actions_adddup2(&actions, input, STDIN_FILENO)
        } else {
            posix_spawn_file_actions_addopen(&actions, STDIN_FILENO, "/dev/null", O_RDONLY, 0)
        }
        if let output = self.output {
            posix_spawn_file_actions_addopen(&actions, STDOUT_FILENO, output, O_WRONLY | O_CREAT | O_APPEND, 0o600)
            posix_spawn_file_actions_adddup2(&actions, STDOUT_FILENO, STDERR_FILENO)
        }
    }

    private static func closeOtherDescriptors(in actions: inout Actions) {
        #if canImport(Darwin)
        // POSIX_SPAWN_CLOEXEC_DEFAULT closes all that no action names.
        for descriptor in [STDOUT_FILENO, STDERR_FILENO] where fcntl(descriptor, F_GETFD) >= 0 {
            posix_spawn_file_actions_addinherit_np(&actions, descriptor)
        }
        #else
        // The fixed range also covers what other threads open after the listing.
        let higher = DirectoryListing.names(in: "/dev/fd/").compactMap { Int32($0) }.filter { $0 >= 1024 }
        for descriptor in Array(3..<1024) + higher { posix_spawn_file_actions_addclose(&actions, descriptor) }
        #endif
    }

    private static func isolate(in attributes: inout Attributes) {
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigfillset(&signals)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setpgroup(&attributes, 0)
        let flags = POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | Self.ownFlags
        posix_spawnattr_setflags(&attributes, Int16(flags))
    }
}
