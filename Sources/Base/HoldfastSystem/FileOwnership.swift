// SPDX-License-Identifier: Apache-2.0

/// The owner, group and mode that a new file needs, so that the users of its path keep their access.
package struct FileOwnership: Sendable {
    private let user: uid_t
    private let group: gid_t
    /// The permission bits.
    package var mode: mode_t

    /// The ownership of an existing file.
    package init(of status: stat) {
        (self.user, self.group, self.mode) = (status.st_uid, status.st_gid, status.st_mode & 0o777)
    }

    /// The ownership for a file that root creates in the directory of another user: that user, with mode 0600.
    ///
    /// With `sudo -E`, that is the home directory. In all other cases the result is `nil`, and the file belongs to its creator.
    package init?(inheritedFrom directory: String) {
        var status = stat()
        guard geteuid() == 0, stat(directory, &status) == 0, status.st_uid != 0 else { return nil }
        self.init(of: status)
        self.mode = 0o600
    }

    /// The ownership for a file at a path: that of the regular file which is there, or else the inherited one.
    package init?(for path: String) {
        var status = stat()
        if lstat(path, &status) == 0 {
            guard status.isRegularFile else { return nil }
            self.init(of: status)
        } else {
            self.init(inheritedFrom: path.lastIndex(of: "/").map { String(path[...$0]) } ?? ".")
        }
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

    /// Gives a file that root has just created the owner and the group, and leaves its mode.
    package func giveOwner(to descriptor: Int32) { _ = fchown(descriptor, self.user, self.group) }

    /// Gives a file that this process has just created all of the ownership, or none of it.
    ///
    /// - Returns: `false` if the process may not choose this owner and group.
    /// - Throws: ``FileError`` if the mode cannot be set.
    package func giveExactly(to file: borrowing FileDescriptor) throws(FileError) -> Bool {
        let status = try file.status()
        if status.st_uid != self.user || status.st_gid != self.group {
            guard fchown(file.rawValue, self.user, self.group) == 0 else { return false }
        }
        try file.setMode(self.mode)
        return true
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
