// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The two directories in which the programs of one user look for the default lock file.
///
/// A login session can set `XDG_STATE_HOME`, but cron, sudo and ssh do not. A job must use the same locks in both
/// environments, so one of the directories is a symbolic link to the other. Programs that know only one of them follow
/// the link. The real directory is the usual one, unless a program of an older version used the other one when the link
/// was created.
package struct StateDirectories: Sendable {
    /// `$XDG_STATE_HOME/holdfast`.
    let named: String
    /// `~/.local/state/holdfast`.
    let usual: String

    /// The number of attempts if another program changes the directories at the same time.
    private static let attempts = 20

    /// Reads the directories from an environment; `nil` if it has only one.
    package init?(_ environment: [String: String]) {
        guard let state = environment["XDG_STATE_HOME"], state.hasPrefix("/"),
            let home = environment["HOME"], home.hasPrefix("/")
        else { return nil }
        (self.named, self.usual) = (state + "/holdfast", home + "/.local/state/holdfast")
        if self.named == self.usual { return nil }
    }

    /// Links the two directories to each other, so that both contain the same lock file.
    ///
    /// If this user can use only one of them, the result is that one.
    ///
    /// - Returns: The directory to use.
    /// - Throws: `LockError` if both have a lock file that is in use.
    package func united() throws(LockError) -> String {
        for _ in 0..<Self.attempts {
            for path in [self.named, self.usual] { Self.removeDeadLink(path) }
            switch (Self.target(of: self.named), Self.target(of: self.usual)) {
            case (let named?, let usual?):
                if named == usual {
                    if Self.isLink(self.usual) { _ = self.moveToUsual() }
                    // Another program can have created a directory between the steps of the move.
                    guard Self.target(of: self.named) == Self.target(of: self.usual) else { continue }
                    return self.named
                }
                guard Self.isUsable(self.usual) else { return self.named }
                guard Self.isUsable(self.named) else { return self.usual }
                if Self.replace(self.named, by: self.usual) || Self.replace(self.usual, by: self.named) { continue }
                // Another process can have linked them in the meantime.
                if Self.target(of: self.named) == Self.target(of: self.usual) { return self.named }
                throw LockError(
                    .storeUnavailable,
                    "you have two lock files in use, in \(self.named) and in \(self.usual), which do not share locks; "
                        + "end the programs that use one of them, and the files are united"
                )
            case (.some, nil):
                guard self.moveToUsual() || Self.link(self.usual, to: self.named) else { return self.named }
            case (nil, _):
                do throws(LockError) { try StorePath.makeDirectory(self.usual) } catch { return self.named }
                guard Self.link(self.named, to: self.usual) else { return self.usual }
            }
        }
        return self.named
    }

    /// Returns the identity of the directory that a path leads to, or `nil`; follows symbolic links.
    private static func target(of path: String) -> FileIdentity? {
        StorePath.identity(of: path, followingLinks: true)
    }

    private static func isUsable(_ path: String) -> Bool {
        faccessat(AT_FDCWD, path, R_OK | W_OK | X_OK, AT_EACCESS) == 0
    }

    /// Creates a symbolic link to a directory.
    ///
    /// - Returns: Whether there is now a file or a link at the path.
    private static func link(_ path: String, to directory: String) -> Bool {
        let parent = StorePath.directory(of: path)
        do throws(LockError) { try StorePath.makeDirectory(parent) } catch { return false }
        guard symlink(directory, path) == 0 else { return errno == EEXIST }
        var info = stat()
        if geteuid() == 0, stat(parent, &info) == 0 { _ = lchown(path, info.st_uid, info.st_gid) }
        return true
    }

    private static func isLink(_ path: String) -> Bool {
        var info = stat()
        return lstat(path, &info) == 0 && info.st_mode & S_IFMT == S_IFLNK
    }

    /// Removes a symbolic link if its target does not exist.
    static func removeDeadLink(_ path: String) {
        if Self.isLink(path), Self.target(of: path) == nil { unlink(path) }
    }

    /// Moves the directory in `XDG_STATE_HOME` to the usual path with its lock file, unless the file is in use.
    ///
    /// - Returns: Whether the directory was moved and replaced by a link.
    private func moveToUsual() -> Bool {
        let file = self.named + "/locks.db"
        let guardian = StorePath.identity(of: file) == nil ? nil : try? BootGuard(database: file)
        if StorePath.identity(of: file) != nil, guardian?.claim() != true { return false }
        do throws(LockError) { try StorePath.makeDirectory(StorePath.directory(of: self.usual)) } catch { return false }
        let wasLink = Self.isLink(self.usual)
        if wasLink { unlink(self.usual) }
        guard rename(self.named, self.usual) == 0 else {
            // The two paths can be on different file systems.
            if wasLink { _ = Self.link(self.usual, to: self.named) }
            return false
        }
        return Self.link(self.named, to: self.usual)
    }

    /// Replaces a directory by a symbolic link, unless its lock file is in use.
    ///
    /// - Returns: Whether the directory was replaced.
    private static func replace(_ old: String, by new: String) -> Bool {
        let file = old + "/locks.db"
        guard StorePath.identity(of: file) != nil else { return Self.move(old, linkingTo: new) != nil }
        // No process can begin to use the file before this function returns.
        guard let guardian = try? BootGuard(database: file), guardian.claim(), let clock = try? BootClock(),
            let database = try? SQLiteDatabase(path: file, busyTimeout: BusyTimeout(limit: .milliseconds(200))),
            let token = try? Schema.lastToken(ofUnused: database, clock), (try? Self.raise(new, above: token)) != nil
        else { return false }
        // SQLite would look for the log under its old path, which then leads to the log of the other file.
        database.keepLogApart()
        guard let aside = Self.move(old, linkingTo: new) else { return false }
        // A process that opened the file before the move and waits for the guard must not take locks in it.
        _ = try? database.run("PRAGMA user_version=\(Schema.retiredVersion)")
        for suffix in ["", "-wal", "-shm", "-boot"] { unlink("\(aside)/locks.db\(suffix)") }
        try? FileManager.default.removeItem(atPath: "\(aside)/locks.db\(SignalSocket.suffix)")
        rmdir(aside)
        return true
    }

    /// Raises the token counter of the lock file in a directory to at least a given token.
    private static func raise(_ directory: String, above token: Int64) throws {
        let file = directory + "/locks.db"
        guard StorePath.identity(of: file) != nil else { return }
        let database = try SQLiteDatabase(path: file, busyTimeout: BusyTimeout(limit: .seconds(1)))
        if try database.integer("PRAGMA user_version") == 0 { return }
        try database.run("UPDATE meta SET token = max(token, ?)", binding: [token])
    }

    /// Renames a directory and puts a symbolic link in its place.
    ///
    /// - Returns: The new path of the directory, or `nil` if it could not be replaced.
    private static func move(_ old: String, linkingTo new: String) -> String? {
        let aside = "\(old).\(getpid()).old"
        guard rename(old, aside) == 0 else { return nil }
        guard symlink(new, old) == 0 else {
            // If another program has created the directory again, this fails, and nothing has to be restored.
            rename(aside, old)
            return nil
        }
        // This fails if the directory is not empty.
        rmdir(aside)
        return aside
    }
}
