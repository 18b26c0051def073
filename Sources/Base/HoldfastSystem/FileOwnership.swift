// SPDX-License-Identifier: Apache-2.0

/// The owner, group and mode that a new file needs, so that those who use its place can still use it.
package struct FileOwnership: Sendable {
    private let user: uid_t
    private let group: gid_t
    /// The permission bits.
    package var mode: UInt32

    /// The ownership for a file at a path: that of the file which is there.
    ///
    /// Without one, root leaves the file to the owner of the directory, with mode 0600. Otherwise the result is `nil`,
    /// and the file belongs to its creator.
    package init?(for path: String) {
        var status = stat()
        if lstat(path, &status) == 0 {
            guard status.st_mode & S_IFMT == S_IFREG else { return nil }
            self.mode = status.st_mode & 0o777
        } else {
            let directory = path.lastIndex(of: "/").map { String(path[...$0]) } ?? "."
            guard geteuid() == 0, stat(directory, &status) == 0, status.st_uid != 0 else { return nil }
            self.mode = 0o600
        }
        (self.user, self.group) = (status.st_uid, status.st_gid)
    }

    /// Gives a file that this process has just created the ownership, as far as the process may.
    ///
    /// - Returns: Whether the same users have access. That needs the same group only if its rights differ from those of
    ///   others; another group never gets these rights.
    @discardableResult
    package func give(to descriptor: Int32) -> Bool {
        if fchown(descriptor, self.user, self.group) != 0 { _ = fchown(descriptor, .max, self.group) }
        var status = stat()
        guard fstat(descriptor, &status) == 0 else { return false }
        let mode = status.st_gid == self.group ? self.mode : self.mode & 0o707 | (self.mode & 0o007) << 3
        // Some file systems have one mode for all files.
        fchmod(descriptor, mode)
        return status.st_uid == self.user && mode == self.mode
    }

    /// Creates an empty file with the ownership, or a directory, unless the path exists.
    package func create(_ path: String, isDirectory: Bool = false) {
        guard !isDirectory || mkdir(path, 0o700) == 0 else { return }
        let flags = isDirectory ? O_RDONLY | O_DIRECTORY : O_WRONLY | O_CREAT | O_EXCL
        guard let file = try? FileDescriptor(opening: path, flags: flags) else { return }
        var ownership = self
        // Its owner writes to it in place, whatever the mode of its model.
        ownership.mode |= isDirectory ? 0o700 : 0o600
        ownership.give(to: file.rawValue)
    }
}
