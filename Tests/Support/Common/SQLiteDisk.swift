// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTesting

/// A small file system for a lock file, which can fill up or refuse writes while the file is open; it needs root on Linux.
package final class SQLiteDisk: Sendable {
    /// Whether this process can mount one.
    package static var isAvailable: Bool { geteuid() == 0 && access("/dev/loop-control", W_OK) == 0 }

    /// The path of the lock file.
    package let file: String
    private let directory: String

    package init() async throws {
        self.directory = try TemporaryDirectory.make(prefix: "holdfast-disk-")
        self.file = "\(self.directory)/disk/locks.db"
        // Blocks as on a usual disk; the doc comment of SQLiteLockStore says what smaller ones do.
        try await self.run(
            "truncate -s 64m image; mkfs.ext4 -q -b 4096 image; mkdir disk; mount -o loop image disk; chmod 700 disk"
        )
    }

    deinit {
        try? Process.run(URL(filePath: "/bin/umount"), arguments: ["-l", "\(self.directory)/disk"]).waitUntilExit()
        TemporaryDirectory.remove(self.directory)
    }

    /// Fills the disk, or makes room; the log is emptied, because SQLite would use its pages again.
    package func setFull(_ isFull: Bool) async throws {
        let fill = "cat /dev/zero >>disk/filling || sync -f disk"
        let checkpoint = "import sqlite3; sqlite3.connect('disk/locks.db').execute('PRAGMA wal_checkpoint(TRUNCATE)')"
        try await self.run(isFull ? "python3 -c \"\(checkpoint)\"; \(fill); \(fill)" : "rm disk/filling")
    }

    /// Makes the file and its log immutable, or writable again.
    package func setReadOnly(_ isReadOnly: Bool) async throws {
        try await self.run("chattr \(isReadOnly ? "+" : "-")i disk/locks.db disk/locks.db-wal")
    }

    private func run(_ script: String) async throws {
        try await ChildProcess.shell("cd '\(self.directory)'; \(script)")
    }
}
