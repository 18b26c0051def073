// SPDX-License-Identifier: Apache-2.0

/// An open file that is closed when the value is destroyed.
///
/// Its functions repeat system calls that a signal interrupts. They block, so do not call them on Swift's concurrency
/// pool unless the file is small.
///
/// swift-system would be one more package for every user, and has neither `flock` nor `fsync`.
package struct FileDescriptor: ~Copyable {
    /// The number of bytes to read at once from a file of unknown size.
    package static let chunkSize = 1 << 16

    /// The file descriptor of the operating system.
    package let rawValue: Int32
    private let path: String
    private let followsLinks: Bool
    private let isOwned: Bool

    /// Opens a file, which child processes do not inherit.
    ///
    /// - Parameters:
    ///   - path: The file.
    ///   - flags: The flags of `open(2)`.
    ///   - mode: The mode of a file that `O_CREAT` creates.
    ///   - followsLinks: Whether the last component of the path may be a symbolic link.
    /// - Throws: ``FileError``.
    package init(opening path: String, flags: Int32, mode: mode_t = 0o600, followsLinks: Bool = false) throws(FileError)
    {
        let flags = flags | O_CLOEXEC | (followsLinks ? 0 : O_NOFOLLOW)
        let descriptor = Self.uninterrupted { open(path, flags, mode) }
        guard descriptor >= 0 else { throw FileError(to: "open", path: path) }
        self.rawValue = descriptor
        self.path = path
        self.followsLinks = followsLinks
        self.isOwned = true
    }

    /// Opens a file; returns `nil` when it does not exist.
    package init?(ifExists path: String, flags: Int32, followsLinks: Bool = false) throws(FileError) {
        do {
            self = try FileDescriptor(opening: path, flags: flags, followsLinks: followsLinks)
        } catch {
            guard error.code == ENOENT else { throw error }
            return nil
        }
    }

    /// Uses a descriptor that stays open, such as that of stdin.
    package init(borrowing descriptor: Int32) {
        self.rawValue = descriptor
        self.path = "descriptor"
        self.followsLinks = false
        self.isOwned = false
    }

    deinit { if self.isOwned { close(self.rawValue) } }

    /// The type, size, owner and times of the file.
    package func status() throws(FileError) -> stat {
        var status = stat()
        try self.call(to: "read") { fstat(self.rawValue, &status) }
        return status
    }

    /// Returns whether a path still refers to this file, which others can rename or remove.
    package func isStill(at path: String) -> Bool {
        var found = stat()
        guard let own = try? self.status(), (self.followsLinks ? stat(path, &found) : lstat(path, &found)) == 0
        else { return false }
        return own.st_dev == found.st_dev && own.st_ino == found.st_ino
    }

    // MARK: - Reading

    /// Reads a regular file to its end, and refuses a pipe or device, which may never end.
    ///
    /// - Parameter limit: The expected maximum size.
    /// - Returns: The bytes; `limit + 1` of them if the file is larger.
    /// - Throws: ``FileError``.
    package func readAll(limit: Int) throws(FileError) -> [UInt8] {
        guard try self.status().isRegularFile else {
            throw FileError(to: "read", path: self.path, code: FileError.notRegular)
        }
        return try self.readToEnd(limit: limit)
    }

    /// Like ``readAll(limit:)``, for any kind of file.
    package func readToEnd(limit: Int) throws(FileError) -> [UInt8] {
        var bytes: [UInt8] = []
        while bytes.count <= limit {
            let count = min(Self.chunkSize - 1, limit - bytes.count) + 1
            let chunk = try self.read(count: count)
            bytes += chunk
            if chunk.count < count { break }
        }
        return bytes
    }

    /// Reads a number of bytes at an offset or at the current position; fewer only at the end of the file.
    package func read(count: Int, at offset: Int? = nil) throws(FileError) -> [UInt8] {
        try self.read(atLeast: count, atMost: count, at: offset)
    }

    /// Reads the bytes that are available, and waits only if there are none; empty at the end of the file.
    package func readAvailable(atMost count: Int = FileDescriptor.chunkSize) throws(FileError) -> [UInt8] {
        try self.read(atLeast: min(1, count), atMost: count, at: nil)
    }

    private func read(atLeast minimum: Int, atMost maximum: Int, at offset: Int?) throws(FileError) -> [UInt8] {
        let descriptor = self.rawValue
        var code: Int32 = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: maximum) { buffer, filled in
            while filled < minimum, let start = buffer.baseAddress?.advanced(by: filled) {
                let count = Self.uninterrupted {
                    guard let offset else { return HoldfastSystem.read(descriptor, start, maximum - filled) }
                    return pread(descriptor, start, maximum - filled, off_t(offset + filled))
                }
                if count < 0 { code = errno }
                guard count > 0 else { return }
                filled += count
            }
        }
        guard code == 0 else { throw FileError(to: "read", path: self.path, code: code) }
        return bytes
    }

    // MARK: - Writing

    /// Writes all bytes.
    ///
    /// - Parameters:
    ///   - bytes: The bytes.
    ///   - write: A function like `write(2)`. With the default, exceeding the file size limit of the process is an
    ///     error, like a full disk, and does not end the process.
    /// - Throws: ``FileError``; some bytes may have been written.
    package func write(
        _ bytes: some Collection<UInt8>,
        using write: (_ descriptor: Int32, _ bytes: UnsafeRawBufferPointer) -> Int = FileSizeLimit.write
    ) throws(FileError) {
        let descriptor = self.rawValue
        let code = bytes.withContiguousStorageIfAvailable { buffer -> Int32 in
            var rest = UnsafeRawBufferPointer(buffer)
            while !rest.isEmpty {
                let count = Self.uninterrupted { write(descriptor, rest) }
                guard count > 0 else { return count < 0 ? errno : ENOSPC }
                rest = UnsafeRawBufferPointer(rebasing: rest[count...])
            }
            return 0
        }
        guard let code else { return try self.write(Array(bytes), using: write) }
        guard code == 0 else { throw FileError(to: "write", path: self.path, code: code) }
    }

    /// Cuts the file to a size.
    package func truncate(to size: Int) throws(FileError) {
        try self.call(to: "truncate") { ftruncate(self.rawValue, off_t(size)) }
    }

    /// Sets the permission bits.
    func setMode(_ mode: mode_t) throws(FileError) {
        try self.call(to: "write") { fchmod(self.rawValue, mode) }
    }

    /// Waits until the file would survive a power cut.
    ///
    /// - Parameter includingTimes: Whether that also applies to its time of modification.
    /// - Throws: ``FileError``; it is then unknown which bytes are on the disk.
    package func flush(includingTimes: Bool = true) throws(FileError) {
        try self.call(to: "flush") {
            #if canImport(Darwin)
            // Darwin's `fsync` leaves the bytes in the cache of the drive, but some file systems have nothing else.
            if fcntl(self.rawValue, F_FULLFSYNC) != -1 { return 0 }
            return errno == ENOTSUP || errno == ENOTTY || errno == EINVAL ? fsync(self.rawValue) : -1
            #else
            return includingTimes ? fsync(self.rawValue) : fdatasync(self.rawValue)
            #endif
        }
    }

    // MARK: - Locking

    /// Waits for the exclusive `flock(2)` lock of the file, which is held until the file is unlocked or closed.
    package func lock() throws(FileError) {
        try self.call(to: "lock") { flock(self.rawValue, LOCK_EX) }
    }

    /// Locks the file without waiting; returns `false` if another descriptor has the lock.
    package func tryLock() throws(FileError) -> Bool {
        if Self.uninterrupted({ flock(self.rawValue, LOCK_EX | LOCK_NB) }) == 0 { return true }
        guard errno == EWOULDBLOCK else { throw FileError(to: "lock", path: self.path) }
        return false
    }

    /// Releases the lock at once, even if a child process that is starting has a copy of the descriptor.
    package func unlock() { flock(self.rawValue, LOCK_UN) }

    // MARK: - System calls

    private func call(to action: String, _ systemCall: () -> Int32) throws(FileError) {
        guard Self.uninterrupted(systemCall) == 0 else { throw FileError(to: action, path: self.path) }
    }

    private static func uninterrupted<Result: SignedInteger>(_ systemCall: () -> Result) -> Result {
        while true {
            let result = systemCall()
            if result >= 0 || errno != EINTR { return result }
        }
    }
}
