// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// What shows that a file has changed.
struct FileStamp: Sendable, Hashable {
    private let device: UInt64
    private let inode: UInt64
    private let size: Int64
    private let seconds: Int
    private let nanoseconds: Int

    /// Reads the stamp of a file; `nil` if there is none.
    init?(path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        self.init(status)
    }

    fileprivate init(_ status: stat) {
        self.device = UInt64(status.st_dev)
        self.inode = UInt64(status.st_ino)
        self.size = Int64(status.st_size)
        (self.seconds, self.nanoseconds) = (status.st_mtim.tv_sec, status.st_mtim.tv_nsec)
    }

    /// Whether a further change is sure to change the stamp.
    ///
    /// File systems count time in steps of up to two seconds. Two changes within a step can look like one.
    var isFinal: Bool {
        var now = timespec()
        clock_gettime(CLOCK_REALTIME, &now)
        return now.tv_sec - self.seconds > 2
    }
}

/// Reads and replaces the file of a policy.
enum PolicyStorage {
    /// The maximum size in bytes, which is that of several thousand clients.
    static let maximumLength = 1_048_576

    /// The content of a file, and the stamp that it had before it was read.
    struct Content: Sendable {
        let bytes: [UInt8]
        let stamp: FileStamp
        fileprivate let status: stat
    }

    /// Reads a file.
    ///
    /// - Throws: ``AccessPolicyError`` also if every user can write to the file, and so give itself any role.
    static func read(_ path: String) throws(AccessPolicyError) -> Content {
        // A pipe without a writer would otherwise block the thread.
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 || errno != ENOENT else {
            throw AccessPolicyError("there is no such file; `holdfast tokens new` creates it", source: path)
        }
        guard descriptor >= 0 else { throw Self.systemFailure("cannot read this file", at: path) }
        defer { close(descriptor) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { throw Self.systemFailure("cannot read this file", at: path) }
        guard status.st_mode & S_IFMT == S_IFREG else {
            throw AccessPolicyError("this is not a regular file", source: path)
        }
        guard status.st_mode & S_IWOTH == 0 else {
            throw AccessPolicyError("every user can write to this file; run: chmod o-w FILE", source: path)
        }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16_384)
        while bytes.count <= Self.maximumLength {
            let count = Glibc.read(descriptor, &chunk, chunk.count)
            if count < 0, errno == EINTR { continue }
            guard count >= 0 else { throw Self.systemFailure("cannot read this file", at: path) }
            guard count > 0 else { return Content(bytes: bytes, stamp: FileStamp(status), status: status) }
            bytes += chunk[..<count]
        }
        throw AccessPolicyError("the file is larger than 1 MiB", source: path)
    }

    /// Changes a file, or creates it, while no other process changes it in the same way.
    ///
    /// The new file replaces the old one at once, with the same owner and mode. It has no secrets: a new file can be
    /// read by every user as far as the umask allows.
    ///
    /// - Parameters:
    ///   - path: The file. A symbolic link stays one.
    ///   - change: Returns the new text. Its argument is `nil` if there is no file, or an empty one.
    /// - Throws: ``AccessPolicyError``, also that of `change`. The file is then unchanged.
    static func change(
        _ path: String,
        _ change: ([UInt8]?) throws(AccessPolicyError) -> String
    ) throws(AccessPolicyError) {
        let target = Self.resolved(path)
        var link = stat()
        guard lstat(target, &link) != 0 || link.st_mode & S_IFMT != S_IFLNK else {
            throw AccessPolicyError("this is a broken symbolic link", source: path)
        }
        let folder = target.lastIndex(of: "/").map { String(target[...$0]) } ?? "."
        let lock = open(folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard lock >= 0 else { throw Self.systemFailure("cannot open this folder", at: folder) }
        defer { close(lock) }
        while flock(lock, LOCK_EX) != 0 {
            guard errno == EINTR else { throw Self.systemFailure("cannot write this file", at: path) }
        }
        let former = access(target, F_OK) == 0 ? try Self.read(target) : nil
        let text = try change(former.flatMap { $0.bytes.isEmpty ? nil : $0.bytes })
        try Self.replace(target, with: Array(text.utf8), like: former?.status)
    }

    private static func replace(_ path: String, with bytes: [UInt8], like former: stat?) throws(AccessPolicyError) {
        let temporary = "\(path).\(getpid()).tmp"
        let descriptor = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, former == nil ? 0o644 : 0o600)
        guard descriptor >= 0 else { throw Self.systemFailure("cannot write this file", at: path) }
        defer { close(descriptor) }
        do throws(AccessPolicyError) {
            if let former {
                // Only root can give a file to others. The server may run as the owner, and must be able to read it.
                guard
                    former.st_uid == geteuid() && former.st_gid == getegid()
                        || fchown(descriptor, former.st_uid, former.st_gid) == 0
                else {
                    throw AccessPolicyError("only the owner and root can change this file", source: path)
                }
                guard fchmod(descriptor, former.st_mode & 0o777) == 0 else {
                    throw Self.systemFailure("cannot write this file", at: path)
                }
            }
            var rest = bytes[...]
            while !rest.isEmpty {
                let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
                if count < 0, errno == EINTR { continue }
                guard count > 0 else { throw Self.systemFailure("cannot write this file", at: path) }
                rest = rest.dropFirst(count)
            }
            guard fsync(descriptor) == 0, rename(temporary, path) == 0 else {
                throw Self.systemFailure("cannot write this file", at: path)
            }
        } catch {
            unlink(temporary)
            throw error
        }
    }

    /// The file behind symbolic links.
    private static func resolved(_ path: String) -> String {
        guard let target = realpath(path, nil) else { return path }
        defer { free(target) }
        return String(cString: target)
    }

    private static func systemFailure(_ problem: String, at path: String) -> AccessPolicyError {
        AccessPolicyError("\(problem): \(String(cString: strerror(errno)))", source: path)
    }
}
