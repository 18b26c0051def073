// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// A lock that marks the database as in use: a shared `flock(2)` on `PATH-boot` while the database is open.
///
/// The grants of another boot may be deleted only while no process uses the database, because a container can see
/// another boot ID than the rest of the machine.
final class BootGuard: Sendable {
    private let descriptor: Int32
    private let path: String

    init(database: String) throws(LockError) {
        self.path = database + "-boot"
        self.descriptor = open(self.path, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0o600)
        guard self.descriptor >= 0 else { throw PathFailure.error(errno, path: self.path) }
        StorePath.letIn(self.descriptor, like: database)
    }

    deinit { close(self.descriptor) }

    /// Marks the database as in use.
    ///
    /// - Returns: Whether it succeeded; `false` while another process has exclusive access.
    func share() -> Bool { flock(self.descriptor, LOCK_SH | LOCK_NB) == 0 }

    /// Gets exclusive access, if no other process uses the database.
    ///
    /// - Returns: Whether it succeeded. The access ends with a call of ``share()``.
    func claim() -> Bool { flock(self.descriptor, LOCK_EX | LOCK_NB) == 0 }
}
