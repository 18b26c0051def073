// SPDX-License-Identifier: Apache-2.0

package import HoldfastConsole
import HoldfastSystem

/// Explains why a command could not be started.
///
/// The system reports "No such file or directory" also for a script whose interpreter is missing, and for a program
/// whose dynamic loader is missing.
package struct StartProblem: Sendable {
    /// The file with the name of the command.
    package struct File: Sendable {
        /// The path.
        package let path: String
        /// Whether it is a directory.
        package let isDirectory: Bool
        /// Whether this user can execute it.
        package let isExecutable: Bool
        /// The first bytes; empty if they cannot be read.
        package let start: [UInt8]

        /// Describes a file.
        package init(path: String, isDirectory: Bool = false, isExecutable: Bool = true, start: [UInt8] = []) {
            self.path = path
            self.isDirectory = isDirectory
            self.isExecutable = isExecutable
            self.start = start
        }
    }

    private let command: String
    private let error: Int32
    private let file: File?
    private let searchPath: String

    /// Finds the cause.
    ///
    /// - Parameters:
    ///   - command: The command as the user wrote it.
    ///   - error: The error number of `exec`.
    package init(of command: CText, error: Int32) {
        let name = String(decoding: command.bytes, as: UTF8.self)
        self.init(command: name, error: error, file: Self.files(named: name).first, searchPath: Self.searchPath)
    }

    /// Finds out why a command will not start, without starting it; `nil` if nothing speaks against it.
    package init?(before name: String) {
        let files = Self.files(named: name)
        let usable = files.first { $0.isExecutable && !$0.isDirectory }
        if let usable, Self.interpreter(in: usable.start).map({ Self.find($0) != nil }) ?? true { return nil }
        let error = usable == nil && !files.isEmpty ? EACCES : ENOENT
        self.init(command: name, error: error, file: usable ?? files.first, searchPath: Self.searchPath)
    }

    private static var searchPath: String { Environment.process["PATH"] ?? "/bin:/usr/bin" }

    private static func files(named name: String) -> [File] {
        let paths = name.contains("/") ? [name] : Self.searchPath.split(separator: ":").map { "\($0)/\(name)" }
        return paths.compactMap(Self.find)
    }

    /// Creates a problem from known facts.
    package init(command: String, error: Int32, file: File?, searchPath: String) {
        self.command = command
        self.error = error
        self.file = file
        self.searchPath = searchPath
    }

    /// The cause, and how to correct it.
    package var text: String { "cannot run '\(TerminalText.escaped(self.command))': \(self.cause)" }

    private var cause: String {
        guard let file = self.file else {
            guard self.error == ENOENT else { return Errno.text(for: self.error) }
            if let shell = self.shellAdvice { return shell }
            guard !self.command.contains("/") else { return Errno.text(for: self.error) }
            return "it was not found in $PATH (\(TerminalText.escaped(self.searchPath))); use its full path"
        }
        let path = TerminalText.escaped(file.path)
        if file.isDirectory { return "it is a directory" }
        if self.error == EACCES, !file.isExecutable { return "it is not executable; run: chmod +x \(path)" }
        guard self.error == ENOENT else { return Errno.text(for: self.error) }
        if file.start.starts(with: [0x7F] + Array("ELF".utf8)) {
            return "its dynamic loader is missing; the program was built for another system"
        }
        guard let interpreter = Self.interpreter(in: file.start) else { return Errno.text(for: self.error) }
        if interpreter.hasSuffix("\r") {
            return "it has Windows line endings, so its interpreter \(interpreter.dropLast()) was not found; "
                + "run: sed -i 's/\\r$//' \(path)"
        }
        return "its interpreter, \(TerminalText.escaped(interpreter)), is missing; see its first line"
    }

    /// What to write for a command that only a shell understands.
    private var shellAdvice: String? {
        let name = TerminalText.escaped(self.command)
        if self.command.prefixMatch(of: /[A-Za-z_][A-Za-z0-9_]*=/) != nil {
            return "it sets a variable, which is the work of a shell; use: env \(name) COMMAND"
        }
        guard self.command.contains(" ") || Self.builtins.contains(self.command) else { return nil }
        return "it is a command line of a shell and not a program; use: sh -c \(ShellText.quoted(self.command))"
    }

    private static let builtins: Set = [
        ".", "alias", "cd", "eval", "exec", "export", "for", "if", "set", "source", "ulimit", "umask", "unset", "while",
    ]

    /// The interpreter in the first line of a script.
    private static func interpreter(in start: [UInt8]) -> String? {
        guard start.starts(with: Array("#!".utf8)) else { return nil }
        let line = start.dropFirst(2).prefix { $0 != UInt8(ascii: "\n") }
        return line.split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "\t") }.first.map {
            String(decoding: $0, as: UTF8.self)
        }
    }

    private static func find(_ path: String) -> File? {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        let isFile = status.isRegularFile
        return File(
            path: path,
            isDirectory: status.st_mode & S_IFMT == S_IFDIR,
            isExecutable: access(path, X_OK) == 0,
            start: isFile ? Self.start(of: path) : []
        )
    }

    private static func start(of path: String) -> [UInt8] {
        (try? FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true).read(count: 256)) ?? []
    }
}
