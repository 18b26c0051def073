// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The path of the lock file: the one that the user gave, or the default one.
package struct LockFilePath: Sendable {
    /// The absolute path, or `nil` if there is none.
    ///
    /// There is none if neither `XDG_STATE_HOME` nor `HOME` is an absolute path, or if the given path is relative and
    /// the working directory was deleted.
    let file: String?
    /// The path that the user gave.
    private let given: StorePath?
    /// The two directories of the default file, if the environment has two.
    private let directories: StateDirectories?
    /// The home directory that contains the default file.
    private let home: String?

    /// Creates a path from a given one, or finds the default file if it is `nil` or empty.
    init(_ path: String?) {
        if let path, !path.isEmpty {
            let given = StorePath(path)
            (self.file, self.given, self.directories, self.home) = (given.file, given, nil, nil)
            return
        }
        let environment = ProcessInfo.processInfo.environment
        let file = Self.defaultFile(environment)
        (self.file, self.given, self.directories) = (file, nil, StateDirectories(environment))
        self.home = environment["HOME"].flatMap { file?.hasPrefix($0 + "/") == true ? $0 : nil }
    }

    /// Returns `$XDG_STATE_HOME/holdfast/locks.db`, or else `~/.local/state/holdfast/locks.db`.
    ///
    /// Both paths lead to the same file; see ``StateDirectories``. A relative `XDG_STATE_HOME` is ignored, as the XDG Base
    /// Directory Specification demands.
    package static func defaultFile(_ environment: [String: String]) -> String? {
        if let state = environment["XDG_STATE_HOME"], state.hasPrefix("/") { return state + "/holdfast/locks.db" }
        guard let home = environment["HOME"], home.hasPrefix("/") else { return nil }
        return home + "/.local/state/holdfast/locks.db"
    }

    /// Creates the file if it is missing, checks it, and returns its path; see `StorePath`.
    func prepared() throws(LockError) -> String {
        if let given = self.given { return try given.prepared() }
        guard var file = self.file else {
            throw LockError(
                .storeRefused,
                "neither XDG_STATE_HOME nor HOME is an absolute path; give the store a path or set one of them"
            )
        }
        // Users such as `nobody` have a home directory that does not exist, which must not be created.
        if let home = self.home, access(home, F_OK) != 0, errno == ENOENT {
            throw LockError(.storeRefused, "the home directory \(home) does not exist; give the store a path")
        }
        if let directories = self.directories { file = try directories.united() + "/locks.db" }
        StateDirectories.removeDeadLink(StorePath.directory(of: file))
        return try StorePath(file).prepared(mayCreateForOthers: true)
    }
}
