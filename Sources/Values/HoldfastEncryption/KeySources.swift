// SPDX-License-Identifier: Apache-2.0

#if Encryption
import HoldfastSystem

extension KeyRing {
    /// Creates a ring of the keys in a file's text.
    ///
    /// - Parameter file: The text.
    /// - Throws: ``KeyRingError`` if no key is the primary one.
    public init(_ file: KeyFile) throws(KeyRingError) {
        let entries = file.entries
        guard let primary = entries.first(where: { $0.role == .primary }) else {
            throw file.failure(
                entries.isEmpty
                    ? "there are no keys; add a line: ID xaes-256-gcm primary KEY, with ID from: openssl rand -hex 4, "
                        + "and KEY from: openssl rand -base64 32"
                    : "no key is the primary one; write the word primary into the line of the key that encrypts"
            )
        }
        let others = entries.filter { $0.role != .primary }.map(\.key)
        try self.init(primary: primary.key, others: others + [file.keyForNames].compactMap(\.self))
    }

    /// Reads the keys in a file that only its owner can read.
    ///
    /// The file is small and read at once, so that this can be called on any thread.
    ///
    /// - Parameter path: The file; ``KeyFile`` describes its text.
    /// - Throws: ``KeyRingError`` with the file, the line, the cause and a step that helps.
    public init(contentsOf path: String) throws(KeyRingError) {
        try self.init(KeyFile(contentsOf: path))
    }

    /// Reads the keys in an environment variable.
    ///
    /// The value is the text of a file of keys. Where it must be a single line, `;`, `,` or `\n` stand between the
    /// keys.
    ///
    /// - Parameters:
    ///   - name: The name of the variable.
    ///   - environment: The variables; those of the process if `nil`.
    /// - Throws: ``KeyRingError`` with the variable, the cause and a step that helps.
    public init(environmentVariable name: String, in environment: [String: String]? = nil) throws(KeyRingError) {
        guard var text = (environment ?? ProcessInfo.processInfo.environment)[name] else {
            throw KeyRingError(
                "the environment variable is not set; set it to: ID xaes-256-gcm primary KEY",
                source: name
            )
        }
        if !text.contains(where: \.isNewline) {
            for separator in [";", ",", "\\n"] { text = text.replacing(separator, with: "\n") }
        }
        try self.init(KeyFile(text, source: name))
    }
}

extension KeyFile {
    /// The maximum size in bytes, which is that of several hundred keys.
    static let maximumLength = 65_536

    /// Reads a file that only its owner can read.
    ///
    /// A file that belongs to another user, as Docker and Kubernetes mount secrets, must not be writable by others.
    ///
    /// - Parameter path: The file.
    /// - Throws: ``KeyRingError`` with the file, the line, the cause and a step that helps.
    public init(contentsOf path: String) throws(KeyRingError) {
        let (status, bytes): (stat, [UInt8])
        do throws(FileError) {
            // A pipe without a writer would otherwise block the thread.
            let file = try FileDescriptor(opening: path, flags: O_RDONLY | O_NONBLOCK, followsLinks: true)
            (status, bytes) = (try file.status(), try file.readAll(limit: Self.maximumLength))
        } catch {
            throw KeyRingError(Self.problem(after: error), source: path)
        }
        if let problem = Self.problem(with: status, of: path, user: geteuid()) {
            throw KeyRingError(problem, source: path)
        }
        guard bytes.count <= Self.maximumLength else {
            throw KeyRingError(
                "the file is larger than \(Self.maximumLength) bytes; check the path, and remove old keys",
                source: path
            )
        }
        var encoding = String.Encoding.utf8
        guard let text = try? String(contentsOfFile: path, usedEncoding: &encoding) else {
            throw KeyRingError("the file cannot be read as text; save it as UTF-8", source: path)
        }
        try self.init(text, source: path)
    }

    /// The reason why a file is not safe for secrets, with a step that corrects it; `nil` if it is safe.
    static func problem(with status: stat, of path: String, user: uid_t) -> String? {
        let file = "'" + path.replacing("'", with: "'\\''") + "'"
        guard status.st_uid == user || user == 0 else {
            guard status.st_mode & 0o022 != 0 else { return nil }
            return
                "the file belongs to user \(status.st_uid), and other users can write to it; make a copy of your own: "
                + "install -m 600 \(file) COPY"
        }
        guard status.st_mode & 0o077 != 0 else { return nil }
        // The mode of a file on a read-only mount cannot be changed.
        if status.st_mode & 0o022 == 0, access(path, W_OK) != 0, errno == EROFS { return nil }
        return "other users can read the file; run: chmod 600 \(file)"
    }

    /// The reason why a file cannot be read, with a step that corrects it.
    private static func problem(after error: FileError) -> String {
        switch error.code {
        case ENOENT, ENOTDIR: "there is no such file; correct the path, or create the file with mode 600"
        case EACCES: "user \(geteuid()) cannot read the file; make this user its owner with chown"
        case FileError.notRegular: "this is not a regular file; name the file that contains the keys"
        default: "the file cannot be read: \(error.reason)"
        }
    }
}
#endif
