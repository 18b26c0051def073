// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// The path of a database file, and the checks of whether it is safe to use.
///
/// A user who can write to the file or replace it can take any lock and read the secret IDs of grants. Therefore the
/// file must belong to this user, or be shared with this user through a group, and no other user may be able to replace
/// it in its directory. Root can use the files of all users and does not change their owners.
package struct StorePath: Sendable {
    /// The absolute path, or `nil` if the given path is relative and the working directory was deleted.
    package let file: String?

    /// Creates a store path; a relative one starts at the current working directory.
    package init(_ path: String) {
        let current = path.hasPrefix("/") ? "/" : FileManager.default.currentDirectoryPath
        self.file = path.hasPrefix("/") ? path : current.isEmpty ? nil : current + "/" + path
    }

    /// Creates the directory (mode 0700) and the file (mode 0600) if they are missing, and checks existing ones.
    ///
    /// - Parameter mayCreateForOthers: Whether root may create the file in the directory of another user.
    /// - Returns: The path of the file.
    /// - Throws: `LockError`.
    package func prepared(mayCreateForOthers: Bool = false) throws(LockError) -> String {
        guard let file = self.file else {
            throw LockError(
                .storeRefused,
                "the path of the store is relative, and the current directory was deleted; use an absolute path"
            )
        }
        let directory = Self.directory(of: file)
        try Self.makeDirectory(directory)
        let isThere = Self.identity(of: file) != nil
        let isShared = try Self.checkDirectory(directory, mayBeOfOthers: isThere || mayCreateForOthers)
        for sibling in [file + "-wal", file + "-shm"] { try Self.checkFile(sibling, mayBeMissing: true) }
        // An existing file is not opened: closing it would drop all locks that this process has on it, including those
        // of other store objects (see fcntl(2)).
        if !isThere {
            let descriptor = open(file, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0o600)
            guard descriptor >= 0 || errno == EEXIST else { throw PathFailure.error(errno, path: file) }
            if descriptor >= 0 {
                if isShared { fchmod(descriptor, 0o660) }
                FileOwnership(inheritedFrom: directory)?.giveOwner(to: descriptor)
                close(descriptor)
            }
        }
        try Self.checkFile(file, mayBeMissing: false)
        for sibling in [file + "-wal", file + "-shm"] { Self.letIn(sibling, like: file) }
        return file
    }

    /// Returns the directory part of an absolute path.
    package static func directory(of file: String) -> String {
        guard let slash = file.lastIndex(of: "/"), slash != file.startIndex else { return "/" }
        return String(file[..<slash])
    }

    /// Returns the identity of a file, which changes when another file replaces it.
    package static func identity(of path: String, followingLinks: Bool = false) -> FileIdentity? {
        var info = stat()
        guard (followingLinks ? stat(path, &info) : lstat(path, &info)) == 0 else { return nil }
        return FileIdentity(device: info.device, inode: UInt64(info.st_ino))
    }

    // MARK: - Whose files are

    /// Creates a directory and its missing parents, with access for this user only.
    package static func makeDirectory(_ path: String) throws(LockError) {
        var info = stat()
        if stat(path, &info) == 0 { return }
        let parent = Self.directory(of: path)
        if parent != path { try Self.makeDirectory(parent) }
        guard mkdir(path, 0o700) == 0 else {
            if errno == EEXIST { return }
            throw PathFailure.error(errno, path: path)
        }
        let descriptor = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        guard descriptor >= 0 else { return }
        FileOwnership(inheritedFrom: parent)?.giveOwner(to: descriptor)
        close(descriptor)
    }

    /// Gives a file or directory beside the database the same owner, group and permissions as the database.
    package static func letIn(_ descriptor: Int32, like database: String) {
        var wanted = stat()
        var found = stat()
        guard stat(database, &wanted) == 0, fstat(descriptor, &found) == 0 else { return }
        let isRoot = geteuid() == 0
        guard isRoot || found.st_uid == geteuid() else { return }
        if found.st_gid != wanted.st_gid || (isRoot && found.st_uid != wanted.st_uid) {
            _ = fchown(descriptor, isRoot ? wanted.st_uid : found.st_uid, wanted.st_gid)
        }
        var mode = Self.sharedMode(of: wanted)
        if found.st_mode & S_IFMT == S_IFDIR { mode |= (mode & 0o440) >> 2 }
        if found.st_mode & 0o777 != mode { fchmod(descriptor, found.st_mode & S_ISGID | mode) }
    }

    /// Gives a file beside the database the same group and permissions, without opening the file.
    ///
    /// Closing it would drop the locks that this process has on it.
    private static func letIn(_ path: String, like database: String) {
        var wanted = stat()
        var found = stat()
        // For root, SQLite itself gives the file to the owner of the database.
        guard stat(database, &wanted) == 0, lstat(path, &found) == 0, found.st_uid == geteuid(), geteuid() != 0 else {
            return
        }
        if found.st_gid != wanted.st_gid { _ = lchown(path, found.st_uid, wanted.st_gid) }
        let mode = Self.sharedMode(of: wanted)
        if found.st_mode & 0o777 != mode { chmod(path, mode) }
    }

    private static func sharedMode(of info: stat) -> mode_t { info.st_mode & 0o020 != 0 ? 0o660 : 0o600 }

    // MARK: - Checks

    /// Checks that no other user can replace files in a directory.
    ///
    /// - Returns: Whether a group shares the directory of another user. A new file is then shared with the group too.
    private static func checkDirectory(_ path: String, mayBeOfOthers: Bool) throws(LockError) -> Bool {
        var info = stat()
        guard stat(path, &info) == 0 else { throw PathFailure.error(errno, path: path) }
        guard info.st_mode & S_IFMT == S_IFDIR else {
            throw LockError(.storeRefused, "\(path) is not a directory; choose another path")
        }
        let isSticky = info.st_mode & S_ISVTX != 0
        guard info.st_mode & 0o002 == 0 || isSticky else {
            throw LockError(.storeRefused, "everybody may write to the directory \(path); run chmod 700 on it")
        }
        try Self.checkFileSystem(path)
        if info.st_uid == geteuid() || (info.st_uid == 0 && isSticky) { return false }
        if geteuid() == 0 {
            guard mayBeOfOthers else {
                throw LockError(
                    .storeRefused,
                    "the directory \(path) belongs to user \(info.st_uid) and does not have the file yet; begin to use it as "
                        + "that user, or choose another directory"
                )
            }
            return false
        }
        guard info.st_mode & 0o020 != 0, faccessat(AT_FDCWD, path, W_OK | X_OK, AT_EACCESS) == 0 else {
            throw LockError(
                .storeRefused,
                "the directory \(path) belongs to user \(info.st_uid), not to \(geteuid()); choose one of your own, or "
                    + "have its owner let your group in (chmod 2770)"
            )
        }
        return true
    }

    /// Refuses network file systems, where each machine has its own locks and its own shared memory for the file.
    private static func checkFileSystem(_ path: String) throws(LockError) {
        guard FileSystemKind(of: path)?.isNetwork == true else { return }
        throw LockError(
            .storeRefused,
            "\(path) is on a network file system, where SQLite cannot coordinate; choose a local path, or the Redis store"
        )
    }

    private static func checkFile(_ path: String, mayBeMissing: Bool) throws(LockError) {
        var info = stat()
        guard lstat(path, &info) == 0 else {
            if mayBeMissing, errno == ENOENT { return }
            throw PathFailure.error(errno, path: path)
        }
        guard info.isRegularFile else {
            throw LockError(
                .storeRefused,
                "\(path) is a symbolic link or not a regular file; use the path of the file itself"
            )
        }
        guard info.st_mode & 0o002 == 0 else {
            throw LockError(
                .storeRefused,
                "others may write to \(path), and so change everything in it; run chmod 600 on it"
            )
        }
        // SQLite has a separate write-ahead log, and so separate locks, for each name of a file.
        guard info.st_nlink <= 1 else {
            throw LockError(.storeRefused, "\(path) has a second name (a hard link); remove one of them")
        }
        guard info.st_uid != geteuid(), geteuid() != 0 else { return }
        guard info.st_mode & 0o020 != 0, faccessat(AT_FDCWD, path, R_OK | W_OK, AT_EACCESS) == 0 else {
            throw LockError(
                .storeRefused,
                "\(path) belongs to user \(info.st_uid), not to \(geteuid()); choose a path of your own, or have its "
                    + "owner let your group in: chmod -R g+rwX \(Self.directory(of: path))"
            )
        }
    }
}

/// The device and inode that identify a file.
package struct FileIdentity: Sendable, Hashable {
    let device: UInt64
    let inode: UInt64
}
