// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The open and locked file of an audit log.
///
/// Its functions block.
final class AuditFile {
    /// Writes bytes to a file descriptor like `write(2)`; tests replace it to simulate a full disk.
    typealias Write = @Sendable (_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer) -> Int

    /// The sizes of the parts at the end of a file in which the last entry is searched.
    private static let parts = [1 << 17, 1 << 24]

    let path: String
    private let descriptor: Int32
    private let writeBytes: Write
    /// The size in bytes.
    private(set) var size = 0

    /// Opens a file, or creates one with mode 0600, and locks it.
    init(path: String, write: @escaping Write) throws(AuditError) {
        self.path = path
        self.writeBytes = write
        self.descriptor = open(path, O_RDWR | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK, 0o600)
        guard self.descriptor >= 0 else { throw Self.failure(to: "open", path: path) }
        var status = stat()
        guard fstat(self.descriptor, &status) == 0 else { throw Self.failure(to: "read", path: path) }
        guard status.st_mode & S_IFMT == S_IFREG else {
            throw AuditError("\(path) is not a regular file, which an audit log needs")
        }
        try Self.lock(self.descriptor, path: path)
        // Another process may have moved or extended the file before it was locked.
        guard self.isStill(at: path), fstat(self.descriptor, &status) == 0 else { throw Self.inUse(path) }
        self.size = Int(status.st_size)
    }

    deinit { if self.descriptor >= 0 { close(self.descriptor) } }

    /// Creates an empty file with the owner, group and mode of this one at its path, after this one was moved away.
    func createSuccessor() {
        var status = stat()
        let next = open(self.path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard next >= 0 else { return }
        defer { close(next) }
        // Another group must not get the rights of this one.
        guard fstat(self.descriptor, &status) == 0, fchown(next, status.st_uid, status.st_gid) == 0 else { return }
        fchmod(next, status.st_mode & 0o777)
    }

    private static func lock(_ descriptor: Int32, path: String) throws(AuditError) {
        while flock(descriptor, LOCK_EX | LOCK_NB) != 0 {
            if errno == EWOULDBLOCK { throw Self.inUse(path) }
            guard errno == EINTR else { throw Self.failure(to: "lock", path: path) }
        }
    }

    private static func inUse(_ path: String) -> AuditError {
        AuditError("another process writes the audit log \(path); give each process a file of its own")
    }

    /// Creates an error from `errno` of the last system call.
    static func failure(to verb: String, path: String) -> AuditError {
        let reason = errno == ELOOP ? "it is a symbolic link" : String(cString: strerror(errno))
        return AuditError("cannot \(verb) \(path): \(reason)")
    }

    /// Whether the path still refers to this file, which `logrotate` and people can move away.
    func isStill(at path: String) -> Bool {
        var (own, found) = (stat(), stat())
        guard fstat(self.descriptor, &own) == 0, lstat(path, &found) == 0 else { return false }
        return own.st_dev == found.st_dev && own.st_ino == found.st_ino
    }

    // MARK: - Writing

    /// Appends bytes.
    ///
    /// A file size limit of the process is an error like a full disk. The system also sends SIGXFSZ, which ends the
    /// process by default, so the signal is blocked in this thread and removed afterwards.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: The number of bytes that were written, and why it was not all of them.
    func append(_ bytes: [UInt8]) -> (count: Int, error: AuditError?) {
        var (blocked, before) = (sigset_t(), sigset_t())
        sigemptyset(&blocked)
        sigaddset(&blocked, SIGXFSZ)
        pthread_sigmask(SIG_BLOCK, &blocked, &before)
        defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
        // `logrotate` can make the file shorter with its option `copytruncate`.
        var status = stat()
        if fstat(self.descriptor, &status) == 0 { self.size = Int(status.st_size) }
        var written = 0
        while written < bytes.count {
            let count = bytes[written...].withUnsafeBytes { self.writeBytes(self.descriptor, $0) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else {
                let error = Self.failure(to: "write", path: self.path)
                var now = timespec()
                if sigismember(&before, SIGXFSZ) == 0 { sigtimedwait(&blocked, nil, &now) }
                return (written, error)
            }
            written += count
            self.size += count
        }
        return (written, nil)
    }

    /// Removes bytes from the end.
    ///
    /// - Parameter count: The number of bytes.
    /// - Returns: Whether it was possible; not for a file with the attribute `append-only`.
    func removeLast(_ count: Int) -> Bool {
        guard ftruncate(self.descriptor, off_t(self.size - count)) == 0 else { return false }
        self.size -= count
        return true
    }

    /// Waits until everything is on the disk.
    func flush() throws(AuditError) {
        guard fdatasync(self.descriptor) == 0 else { throw Self.failure(to: "write", path: self.path) }
    }

    // MARK: - Reading the end

    /// The end of a file.
    struct End {
        /// The last entry that is unchanged; `nil` if there is none.
        var head: AuditHead?
        /// The number of bytes of an incomplete last line.
        var incomplete = 0
        /// Whether only the end of the line is missing after the last entry.
        var lacksNewline = false
    }

    /// Finds the last entry.
    func end() throws(AuditError) -> End {
        var end = End()
        for length in Self.parts where end.head == nil {
            let bytes = try Self.lastBytes(length, of: self.descriptor, path: self.path)
            end.incomplete = bytes.count - (bytes.lastIndex(of: UInt8(ascii: "\n")).map { $0 + 1 } ?? 0)
            if let link = AuditLine.link(of: bytes.suffix(end.incomplete)), link.isUnchanged {
                return End(head: link.head, lacksNewline: true)
            }
            end.head = Self.lastHead(in: bytes.dropLast(end.incomplete))
            if bytes.count < length { break }
        }
        guard end.head != nil || self.size == end.incomplete && !self.isForeign else {
            throw AuditError("\(self.path) does not end like an audit log; move it away, or name another file")
        }
        return end
    }

    /// Whether the file begins with anything but the start of an entry, and so belongs to another program.
    private var isForeign: Bool {
        let start = Array(AuditLine.start.prefix(self.size))
        var found = [UInt8](repeating: 0, count: start.count)
        return pread(self.descriptor, &found, found.count, 0) != found.count || found != start
    }

    /// Finds the last entry of a file that another process may use; `nil` if there is none that can be read.
    static func head(ofFile path: String) throws(AuditError) -> AuditHead? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        guard let bytes = try? Self.lastBytes(Self.parts[0], of: descriptor, path: path),
            let head = Self.lastHead(in: bytes[...])
        else { return nil }
        // A process that is about to begin a new file keeps the lock of the old one until then.
        try Self.lock(descriptor, path: path)
        return head
    }

    private static func lastHead(in bytes: ArraySlice<UInt8>) -> AuditHead? {
        for line in bytes.split(separator: UInt8(ascii: "\n")).reversed() {
            let end = line.last == UInt8(ascii: "\r") ? 1 : 0
            if let link = AuditLine.link(of: line.dropLast(end)), link.isUnchanged { return link.head }
        }
        return nil
    }

    private static func lastBytes(_ count: Int, of descriptor: Int32, path: String) throws(AuditError) -> [UInt8] {
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw Self.failure(to: "read", path: path) }
        var place = max(0, status.st_size - off_t(count))
        var (bytes, chunk) = ([UInt8](), [UInt8](repeating: 0, count: 1 << 16))
        while bytes.count < count {
            let found = pread(descriptor, &chunk, min(chunk.count, count - bytes.count), place)
            if found < 0, errno == EINTR { continue }
            guard found >= 0 else { throw Self.failure(to: "read", path: path) }
            if found == 0 { break }
            bytes += chunk[..<found]
            place += off_t(found)
        }
        return bytes
    }
}
