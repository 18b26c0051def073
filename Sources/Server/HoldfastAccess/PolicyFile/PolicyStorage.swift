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
        self.device = status.device
        self.inode = UInt64(status.st_ino)
        self.size = Int64(status.st_size)
        (self.seconds, self.nanoseconds) = (status.modified.tv_sec, status.modified.tv_nsec)
    }

    /// Whether a further change is sure to change the stamp.
    ///
    /// File systems count time in steps of up to two seconds. Two changes within a step can look like one.
    var isFinal: Bool { WallClock.sinceEpoch.components.seconds - Int64(self.seconds) > 2 }
}

/// Reads and replaces the file of a policy.
enum PolicyStorage {
    /// The maximum size in bytes, which is that of several thousand clients.
    static let maximumLength = 1_048_576

    /// The content of a file, and the stamp that it had before it was read.
    struct Content: Sendable {
        let bytes: [UInt8]
        fileprivate let status: stat

        var stamp: FileStamp { FileStamp(self.status) }
    }

    /// Reads a file.
    ///
    /// - Throws: ``AccessPolicyError`` also if every user can write to the file, and so give itself any role.
    static func read(_ path: String) throws(AccessPolicyError) -> Content {
        let content: Content
        do throws(FileError) {
            // A pipe without a writer would otherwise block the thread.
            let file = try FileDescriptor(opening: path, flags: O_RDONLY | O_NONBLOCK, followsLinks: true)
            let status = try file.status()
            content = Content(bytes: try file.readAll(limit: Self.maximumLength), status: status)
        } catch {
            let problem =
                switch error.code {
                case ENOENT: "there is no such file; `holdfast tokens new` creates it"
                case FileError.notRegular: "this is not a regular file"
                default: "cannot read this file: \(error.reason)"
                }
            throw AccessPolicyError(problem, source: path)
        }
        guard content.status.st_mode & S_IWOTH == 0 else {
            throw AccessPolicyError("every user can write to this file; run: chmod o-w FILE", source: path)
        }
        guard content.bytes.count <= Self.maximumLength else {
            throw AccessPolicyError("the file is larger than 1 MiB", source: path)
        }
        return content
    }

    /// Changes a file, or creates it, while no other process changes it in the same way.
    ///
    /// The new file replaces the old one at once, with the same owner and mode. It has no secrets: a new file can be
    /// read by every user as far as the umask allows.
    ///
    /// - Parameters:
    ///   - path: The file. A symbolic link stays one.
    ///   - waits: Whether to wait for another change; otherwise the error is ``busy(_:)``.
    ///   - change: Returns the new text. Its argument is `nil` if there is no file, or an empty one.
    /// - Throws: ``AccessPolicyError``, also that of `change`. The file is then unchanged.
    static func change(
        _ path: String,
        waits: Bool,
        _ change: ([UInt8]?) throws(AccessPolicyError) -> String
    ) throws(AccessPolicyError) {
        let target = Self.resolved(path)
        var link = stat()
        guard lstat(target, &link) != 0 || link.st_mode & S_IFMT != S_IFLNK else {
            throw AccessPolicyError("this is a broken symbolic link", source: path)
        }
        let folder = try Self.lockFolder(of: target, named: path, waits: waits)
        defer { folder.unlock() }
        let former = access(target, F_OK) == 0 ? try Self.read(target) : nil
        let text = try change(former.flatMap { $0.bytes.isEmpty ? nil : $0.bytes })
        let isReplaced: Bool
        do {
            isReplaced = try Self.replace(target, with: text, ownership: former.map { FileOwnership(of: $0.status) })
        } catch {
            throw AccessPolicyError("cannot write this file: \(error.reason)", source: target)
        }
        guard isReplaced else {
            throw AccessPolicyError("only the owner and root can change this file", source: target)
        }
    }

    /// Whether this process can replace a file with one of the same owner, and the mode of the file permits writing.
    static func isWritable(_ path: String) -> Bool {
        let target = Self.resolved(path)
        var status = stat()
        return stat(target, &status) == 0 && status.st_mode & S_IWUSR != 0 && [0, status.st_uid].contains(geteuid())
            && access(target, W_OK) == 0 && access(Self.folder(of: target), W_OK) == 0
    }

    /// The error of a change that does not wait for another one.
    static func busy(_ path: String) -> AccessPolicyError {
        AccessPolicyError("another process is changing this file; try again", source: path)
    }

    private static func folder(of path: String) -> String {
        path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
    }

    private static func lockFolder(
        of target: String,
        named path: String,
        waits: Bool
    ) throws(AccessPolicyError) -> FileDescriptor {
        let name = Self.folder(of: target)
        let folder: FileDescriptor
        do { folder = try FileDescriptor(opening: name, flags: O_RDONLY | O_DIRECTORY, followsLinks: true) } catch {
            throw AccessPolicyError("cannot open this folder: \(error.reason)", source: name)
        }
        var isLocked = true
        do throws(FileError) {
            if waits { try folder.lock() } else { isLocked = try folder.tryLock() }
        } catch {
            throw AccessPolicyError("cannot write this file: \(error.reason)", source: path)
        }
        guard isLocked else { throw Self.busy(path) }
        return folder
    }

    /// - Returns: `false` if the new file cannot have the ownership. The server may run as the owner, and must be able
    ///   to read it.
    private static func replace(_ path: String, with text: String, ownership: FileOwnership?) throws(FileError) -> Bool
    {
        let replacement = try FileReplacement(of: path, mode: ownership == nil ? 0o644 : 0o600)
        if let ownership, try !ownership.giveExactly(to: replacement.file) { return false }
        try replacement.file.write(text.utf8)
        try replacement.file.flush()
        try replacement.commit()
        return true
    }

    /// The file behind symbolic links.
    private static func resolved(_ path: String) -> String {
        guard let target = realpath(path, nil) else { return path }
        defer { free(target) }
        return String(cString: target)
    }
}
