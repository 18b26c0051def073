// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
package import HoldfastSystem
import HoldfastTerminal
import Synchronization

/// Small files with secrets, which only their owner can read and which are replaced atomically.
package enum SecretFile {
    /// The maximum size in bytes; a grant or a URL is much smaller.
    private static let maximumLength = 65_536
    /// The content of pipes by their paths: a pipe can be read once, and a command can need its content several times.
    private static let pipes = Mutex<[String: String]>([:])

    /// Reads a file that only its owner can read.
    ///
    /// - Parameter path: The file, or a pipe such as `<(pass show redis)`.
    /// - Returns: Its text.
    /// - Throws: ``CommandFailure``.
    package static func text(of path: String) throws -> String {
        if let text = Self.pipes.withLock({ $0[path] }) { return text }
        let shown = TerminalText.escaped(path)
        do {
            let file = try FileDescriptor(opening: path, flags: O_RDONLY, followsLinks: true)
            let status = try file.status()
            if status.isRegularFile, let problem = Self.problem(with: status, of: path, user: geteuid()) {
                throw CommandFailure(ExitStatus.configuration, message: "\(shown) \(problem)")
            }
            let text = try Self.text(of: file, at: path)
            if !status.isRegularFile { Self.pipes.withLock { $0[path] = text } }
            return text
        } catch let error as FileError {
            throw CommandFailure(error, to: "read", name: shown)
        }
    }

    /// The reason why a file is not safe for a secret, with the command that corrects it; `nil` if it is safe.
    private static func problem(with status: stat, of path: String, user: uid_t) -> String? {
        let file = ShellText.quoted(path)
        guard status.st_uid == user || user == 0 else {
            // Docker and Kubernetes mount secrets as files of root that every user in the container can read.
            guard status.st_mode & 0o022 != 0 else { return nil }
            return "belongs to user \(status.st_uid), and other users can write to it; make your own copy: "
                + "install -m 600 \(file) COPY"
        }
        guard status.st_mode & 0o077 != 0 else { return nil }
        // The mode of a file on a read-only mount cannot be changed.
        if access(path, W_OK) != 0, errno == EROFS, status.st_mode & 0o022 == 0 { return nil }
        return "can be read by other users; run: chmod 600 \(file)"
    }

    /// The URL in a file: its only line, or the value of `HOLDFAST_STORE` if it sets variables as for a shell or Docker.
    ///
    /// Empty lines and comments do not count.
    ///
    /// - Throws: ``CommandFailure``, also when the file names several stores and does not say which is meant.
    package static func url(of path: String) throws -> String {
        if let store = try Self.value(of: "HOLDFAST_STORE", in: path) { return store }
        let lines = try Self.lines(of: path)
        let variables = lines.compactMap(Self.variable)
        guard let first = lines.first else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "\(TerminalText.escaped(path)) is empty; it must contain the URL of the store"
            )
        }
        // One URL under another name is meant; of several, one may be the database of another program.
        guard variables.count < 2, lines.count(where: { $0.contains("://") }) < 2 else {
            throw CommandFailure(
                ExitStatus.configuration,
                message: "\(TerminalText.escaped(path)) has several lines and none sets HOLDFAST_STORE; "
                    + "add HOLDFAST_STORE=URL"
            )
        }
        return variables.first?.value ?? first
    }

    /// The value that a file gives a variable; `nil` if it sets none of that name.
    ///
    /// - Throws: ``CommandFailure``.
    package static func value(of name: String, in path: String) throws -> String? {
        try Self.lines(of: path).compactMap(Self.variable).last { $0.name == name }?.value
    }

    private static func lines(of path: String) throws -> [String] {
        try Self.text(of: path).split(whereSeparator: \.isNewline)
            .map { URLText.trimmed(String($0)) }.filter { !$0.isEmpty && !$0.hasPrefix("#") }
    }

    /// Reads `NAME=value` and `export NAME="value"`, also with spaces around the `=`; `nil` for anything else.
    private static func variable(_ line: String) -> (name: String, value: String)? {
        guard let match = line.wholeMatch(of: /(?:export\s+)?([A-Za-z_][A-Za-z0-9_]*)\s*=\s*(.*)/) else { return nil }
        let value = match.output.2
        // A # after a space begins a comment, unless it is within quotation marks.
        let quoted = value.prefixMatch(of: /(?:"[^"]*"|'[^']*')(?=\s*(?:#|$))/)
        let end = quoted?.range.upperBound ?? value.firstRange(of: " #")?.lowerBound ?? value.endIndex
        return (String(match.output.1), URLText.trimmed(String(value[..<end])))
    }

    /// Reads an open file, or a pipe, which must have UTF-8.
    package static func text(of file: borrowing FileDescriptor, at path: String) throws -> String {
        let shown = TerminalText.escaped(path)
        let status = try file.status()
        guard status.isRegularFile, status.st_size <= Self.maximumLength else {
            return try Self.text(from: file.rawValue, named: shown)
        }
        return try TextFile.text(at: path, failingWith: ExitStatus.configuration)
    }

    /// Reads UTF-8 from a descriptor to its end.
    package static func text(from descriptor: Int32, named name: String) throws -> String {
        let bytes: [UInt8]
        do { bytes = try FileDescriptor(borrowing: descriptor).readToEnd(limit: Self.maximumLength) } catch {
            throw CommandFailure(error, to: "read", name: name)
        }
        guard bytes.count <= Self.maximumLength else {
            throw CommandFailure(ExitStatus.configuration, message: "\(name) is too long to be a grant or a URL")
        }
        guard let text = String(bytes: bytes, encoding: .utf8) else {
            throw CommandFailure(ExitStatus.configuration, message: "\(name) is not UTF-8 text; save it as UTF-8")
        }
        return text
    }

    /// Replaces a regular file atomically, readable by its owner only; writes to a pipe or device directly.
    ///
    /// The file keeps its owner, its group, and the rights of its owner.
    ///
    /// - Throws: ``CommandFailure``; a regular file is then unchanged.
    package static func write(_ text: String, to path: String) throws {
        let shown = TerminalText.escaped(path)
        do {
            switch Self.kind(of: path) {
            case nil, S_IFREG: try Self.replace(path, with: text)
            case S_IFLNK:
                guard let target = realpath(path, nil) else {
                    let message = "cannot write \(shown): it is a broken symbolic link"
                    throw CommandFailure(ExitStatus.configuration, message: message)
                }
                defer { free(target) }
                try Self.write(text, to: String(cString: target))
            default:
                let file = try FileDescriptor(opening: path, flags: O_WRONLY, followsLinks: true)
                try Output.write(text, to: file.rawValue)
            }
        } catch let error as FileError {
            throw CommandFailure(error, to: "write", name: shown)
        }
    }

    /// Whether the path is a regular file, which can be replaced.
    package static func isRegular(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.isRegularFile
    }

    /// Whether there is a file.
    package static func exists(_ path: String) -> Bool { Self.kind(of: path) != nil }

    /// Removes a regular file, and nothing else.
    package static func remove(_ path: String) {
        if Self.kind(of: path) == S_IFREG { unlink(path) }
    }

    private static func kind(of path: String) -> mode_t? {
        var status = stat()
        return lstat(path, &status) == 0 ? status.st_mode & S_IFMT : nil
    }

    private static func replace(_ path: String, with text: String) throws {
        let replacement = try FileReplacement(of: path)
        var ownership = FileOwnership(for: path)
        ownership?.mode &= 0o700
        if let ownership, !ownership.give(to: replacement.file.rawValue) {
            let message = "cannot write \(TerminalText.escaped(path)): only its owner and root can replace it"
            throw CommandFailure(ExitStatus.configuration, message: message)
        }
        try Output.write(text, to: replacement.file.rawValue)
        // After a power cut, an empty file in place of the keys would lose every encrypted value.
        try replacement.file.flush()
        try replacement.commit()
    }
}
