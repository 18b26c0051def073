// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

#if canImport(FoundationEssentials)
package import FoundationEssentials
#else
package import Foundation
#endif

/// An open file that is closed when the value is destroyed.
///
/// Its functions block. Do not call them on Swift's concurrency pool.
package struct FileDescriptor: ~Copyable {
    /// The file descriptor of the operating system.
    package let rawValue: Int32
    private let path: String

    /// Opens a file, and creates it with mode 0600 if the flags include `O_CREAT`.
    ///
    /// If the last component of the path is a symbolic link, the call fails, unless `followsLinks` is set.
    package init(opening path: String, flags: Int32, followsLinks: Bool = false) throws(LockError) {
        self.rawValue = open(path, flags | O_CLOEXEC | (followsLinks ? 0 : O_NOFOLLOW), 0o600)
        self.path = path
        guard self.rawValue >= 0 else { throw Self.failure(to: "open", path: path) }
    }

    /// Opens a file; returns `nil` when it does not exist.
    package init?(ifExists path: String, flags: Int32) throws(LockError) {
        self.rawValue = open(path, flags | O_CLOEXEC | O_NOFOLLOW)
        self.path = path
        if self.rawValue < 0, errno == ENOENT { return nil }
        guard self.rawValue >= 0 else { throw Self.failure(to: "open", path: path) }
    }

    deinit {
        if self.rawValue >= 0 { close(self.rawValue) }
    }

    /// Returns whether the path still refers to this file.
    package func isStill(at path: String) -> Bool {
        var (own, found) = (stat(), stat())
        guard fstat(self.rawValue, &own) == 0, lstat(path, &found) == 0 else { return false }
        return own.st_dev == found.st_dev && own.st_ino == found.st_ino
    }

    /// Writes all bytes.
    ///
    /// Exceeding the file size limit of the process is reported as an error, like a full disk. The system also sends
    /// SIGXFSZ, which ends the process by default. The signal is therefore blocked in this thread and removed
    /// afterwards.
    package func write(_ bytes: Data) throws(LockError) {
        var (held, before) = (sigset_t(), sigset_t())
        sigemptyset(&held)
        sigaddset(&held, SIGXFSZ)
        pthread_sigmask(SIG_BLOCK, &held, &before)
        defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
        var rest = bytes
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(self.rawValue, $0.baseAddress, $0.count) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else {
                let failure = Self.failure(to: "write", path: self.path)
                var now = timespec()
                if sigismember(&before, SIGXFSZ) == 0 { sigtimedwait(&held, nil, &now) }
                throw failure
            }
            rest = rest.dropFirst(count)
        }
    }

    /// Reads all bytes up to the end of the file.
    package func readAll(limit: Int) throws(LockError) -> Data {
        var info = stat()
        guard fstat(self.rawValue, &info) == 0, info.st_mode & S_IFMT == S_IFREG else {
            throw LockError(.storeRefused, "\(self.path) is not a regular file")
        }
        var bytes = Data()
        var chunk = [UInt8](repeating: 0, count: 65536)
        while bytes.count <= limit {
            let count = read(self.rawValue, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw Self.failure(to: "read", path: self.path) }
            if count == 0 { break }
            bytes.append(contentsOf: chunk.prefix(count))
        }
        return bytes
    }

    /// Creates an error from `errno` of the last system call.
    package static func failure(to verb: String, path: String) -> LockError {
        let reason = errno
        let refusals = [EACCES, EPERM, EROFS, ELOOP, ENOSPC, EDQUOT, EISDIR, ENOENT, ENOTDIR, EFBIG]
        return LockError(
            refusals.contains(reason) ? .storeRefused : .storeUnavailable,
            "cannot \(verb) \(path): \(reason == ELOOP ? "it is a symbolic link" : String(cString: strerror(reason)))"
        )
    }
}
