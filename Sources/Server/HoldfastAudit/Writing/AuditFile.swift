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
    private let file: FileDescriptor
    private let writeBytes: Write
    /// The size in bytes.
    private(set) var size = 0

    /// Opens a file, or creates one with mode 0600, and locks it.
    init(path: String, write: @escaping Write) throws(AuditError) {
        let file: FileDescriptor
        do { file = try FileDescriptor(opening: path, flags: O_RDWR | O_APPEND | O_CREAT | O_NONBLOCK) } catch {
            throw AuditError(error.message)
        }
        guard try Self.status(of: file).isRegularFile else {
            throw AuditError("\(path) is not a regular file, which an audit log needs")
        }
        try Self.lock(file, path: path)
        // Another process may have moved or extended the file before it was locked.
        guard file.isStill(at: path) else { throw Self.inUse(path) }
        self.size = Int(try Self.status(of: file).st_size)
        self.path = path
        self.file = file
        self.writeBytes = write
    }

    /// Creates an empty file with the owner, group and mode of this one at its path, after this one was moved away.
    func createSuccessor() {
        guard let next = try? FileDescriptor(opening: self.path, flags: O_WRONLY | O_CREAT | O_EXCL) else { return }
        _ = try? FileOwnership(of: self.file.status()).giveExactly(to: next)
    }

    private static func status(of file: borrowing FileDescriptor) throws(AuditError) -> stat {
        do { return try file.status() } catch { throw AuditError(error.message) }
    }

    private static func lock(_ file: borrowing FileDescriptor, path: String) throws(AuditError) {
        do { if try file.tryLock() { return } } catch { throw AuditError(error.message) }
        throw Self.inUse(path)
    }

    private static func inUse(_ path: String) -> AuditError {
        AuditError("another process writes the audit log \(path); give each process a file of its own")
    }

    /// Whether the path still refers to this file, which `logrotate` and people can move away.
    func isStill(at path: String) -> Bool { self.file.isStill(at: path) }

    // MARK: - Writing

    /// Appends bytes.
    ///
    /// - Parameter bytes: The bytes.
    /// - Returns: The number of bytes that were written, and why it was not all of them.
    func append(_ bytes: [UInt8]) -> (count: Int, error: AuditError?) {
        // `logrotate` can make the file shorter with its option `copytruncate`.
        if let status = try? self.file.status() { self.size = Int(status.st_size) }
        var written = 0
        defer { self.size += written }
        do {
            try self.file.write(bytes) { descriptor, rest in
                let count = self.writeBytes(descriptor, rest)
                written += max(0, count)
                return count
            }
            return (written, nil)
        } catch {
            return (written, AuditError(error.message))
        }
    }

    /// Removes bytes from the end.
    ///
    /// - Parameter count: The number of bytes.
    /// - Returns: Whether it was possible; not for a file with the attribute `append-only`.
    func removeLast(_ count: Int) -> Bool {
        guard (try? self.file.truncate(to: self.size - count)) != nil else { return false }
        self.size -= count
        return true
    }

    /// Waits until everything is on the disk.
    func flush() throws(AuditError) {
        do { try self.file.flush(includingTimes: false) } catch {
            throw AuditError(error.reworded(to: "write").message)
        }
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
            let bytes = try Self.lastBytes(length, of: self.file)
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
        return (try? self.file.read(count: start.count, at: 0)) != start
    }

    /// Finds the last entry of a file that another process may use; `nil` if there is none that can be read.
    static func head(ofFile path: String) throws(AuditError) -> AuditHead? {
        guard let file = try? FileDescriptor(opening: path, flags: O_RDONLY | O_NONBLOCK) else { return nil }
        guard let bytes = try? Self.lastBytes(Self.parts[0], of: file), let head = Self.lastHead(in: bytes[...])
        else { return nil }
        // A process that is about to begin a new file keeps the lock of the old one until then.
        try Self.lock(file, path: path)
        return head
    }

    private static func lastHead(in bytes: ArraySlice<UInt8>) -> AuditHead? {
        for line in bytes.split(separator: UInt8(ascii: "\n")).reversed() {
            let end = line.last == UInt8(ascii: "\r") ? 1 : 0
            if let link = AuditLine.link(of: line.dropLast(end)), link.isUnchanged { return link.head }
        }
        return nil
    }

    private static func lastBytes(_ count: Int, of file: borrowing FileDescriptor) throws(AuditError) -> [UInt8] {
        let size = Int(try Self.status(of: file).st_size)
        do { return try file.read(count: min(count, size), at: max(0, size - count)) } catch {
            throw AuditError(error.message)
        }
    }
}
