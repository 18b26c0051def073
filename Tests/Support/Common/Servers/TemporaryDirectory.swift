// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem
import Synchronization

/// Private directories for tests.
///
/// Directories that still exist when the process exits normally are removed then. Servers that are shared by all tests
/// rely on this.
package enum TemporaryDirectory {
    private static let present = Mutex<Set<String>>([])
    private static let isRemovedAtExit: Bool =
        atexit {
            for path in TemporaryDirectory.present.withLock({ $0 }) { TemporaryDirectory.remove(path) }
        } == 0

    /// Creates a directory that only this user can access.
    ///
    /// - Parameters:
    ///   - prefix: The start of the directory name.
    ///   - base: The parent directory, or `nil` for the default one.
    /// - Returns: The path.
    /// - Throws: ``LockError`` when the directory cannot be created.
    package static func make(prefix: String, in base: String? = nil) throws -> String {
        let base = base ?? getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp"
        // On macOS, TMPDIR ends with a slash.
        var template = Array("\(base)\(base.hasSuffix("/") ? "" : "/")\(prefix)XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else {
            throw LockError(.storeUnavailable, "no temporary directory in \(base): error \(errno)")
        }
        let path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        if Self.isRemovedAtExit { self.present.withLock { _ = $0.insert(path) } }
        return path
    }

    /// Removes a file, or a directory with its content.
    ///
    /// - Parameter path: The path.
    package static func remove(_ path: String) {
        var facts = stat()
        // A symbolic link is removed itself; its target is kept.
        if lstat(path, &facts) == 0, facts.st_mode & S_IFMT == S_IFDIR {
            for name in DirectoryListing.names(in: path) { Self.remove("\(path)/\(name)") }
            rmdir(path)
        } else {
            unlink(path)
        }
        self.present.withLock { _ = $0.remove(path) }
    }
}
