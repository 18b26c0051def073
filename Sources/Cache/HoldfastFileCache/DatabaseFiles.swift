// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem
import HoldfastTiers
import Synchronization

/// The three files of a cache database: `cache.db`, its write-ahead log, and the index of the log.
///
/// They are valid only together. Without the log, the last removals are undone, and without the index, processes no
/// longer see each other's changes. When one is lost, all are therefore discarded, and the cache begins empty.
struct DatabaseFiles {
    /// The identity of each file; `nil` for one that is missing.
    struct Identities: Sendable, Equatable {
        let database: FileIdentity?
        let log: FileIdentity?
        let index: FileIdentity?
    }

    /// Records for its lifetime that a connection of this process has files open.
    ///
    /// SQLite gives all connections of a process the same index, also one that was deleted.
    final class InUse: Sendable {
        fileprivate static let all = Mutex<[ObjectIdentifier: Identities]>([:])

        let identities: Identities

        init(_ identities: Identities) {
            self.identities = identities
            Self.all.withLock { $0[ObjectIdentifier(self)] = identities }
        }

        deinit { Self.all.withLock { [id = ObjectIdentifier(self)] in $0[id] = nil } }
    }

    /// The path of `cache.db`.
    let path: String

    private var directory: String { String(self.path.dropLast("cache.db".count)) }
    private var log: String { self.path + "-wal" }
    private var index: String { self.path + "-shm" }

    /// The files that are there now.
    var identities: Identities {
        Identities(
            database: StorePath.identity(of: self.path),
            log: StorePath.identity(of: self.log),
            index: StorePath.identity(of: self.index)
        )
    }

    /// What tells the database from a restored copy: its inode, and when the empty file `cache.id` last changed.
    ///
    /// A restore can get the same inode, and set each time of a file but that one. The empty file is created if it is missing.
    var origin: String {
        let witness = self.directory + "cache.id"
        let descriptor = open(witness, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        if descriptor >= 0 { close(descriptor) }
        var database = stat()
        var empty = stat()
        _ = lstat(self.path, &database)
        _ = lstat(witness, &empty)
        #if canImport(Darwin)
        let changed = empty.st_ctimespec
        #else
        let changed = empty.st_ctim
        #endif
        return "\(database.st_ino) \(changed.tv_sec) \(changed.tv_nsec)"
    }

    /// The size of the file system in bytes; `Int64.max` if it is unknown.
    var volumeSize: Int64 {
        var info = statvfs()
        guard statvfs(self.path, &info) == 0, info.f_blocks > 0 else { return .max }
        let (size, overflow) = Int64(clamping: info.f_blocks).multipliedReportingOverflow(by: Int64(info.f_frsize))
        return overflow ? .max : size
    }

    /// Runs work while no other connection opens or discards the files.
    ///
    /// - Throws: The error of the work, or `CacheError` if another process keeps the lock.
    func withLock<Result>(until busyTimeout: BusyTimeout, work: () throws -> Result) throws -> Result {
        // If this fails, so does the work, which tells why.
        try? StorePath.makeDirectory(String(self.directory.dropLast()))
        let descriptor = open(self.directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard descriptor >= 0 else { return try work() }
        defer {
            // A child process may have a copy of the descriptor.
            flock(descriptor, LOCK_UN)
            close(descriptor)
        }
        var attempt = 0
        while flock(descriptor, LOCK_EX | LOCK_NB) != 0, errno == EWOULDBLOCK {
            guard busyTimeout.shouldRetry(after: attempt) else {
                throw CacheError(.tierUnavailable, "another process keeps the directory \(self.directory) locked")
            }
            attempt += 1
        }
        return try work()
    }

    /// Discards what is left if one of the files was deleted.
    func discardIfIncomplete() {
        let found = self.identities
        // SQLite creates the index after the log, and deletes it before.
        let hasLostLog = found.index != nil && found.log == nil
        let hasChanged = InUse.all.withLock { $0.values.contains { $0.database == found.database && $0 != found } }
        if hasLostLog || hasChanged || found.database == nil { self.discard() }
    }

    /// Deletes the files, unless they are those of another program.
    func discard() {
        let descriptor = open(self.path, O_RDWR | O_CLOEXEC | O_NOFOLLOW)
        guard descriptor >= 0 || errno == ENOENT else { return }
        defer { if descriptor >= 0 { close(descriptor) } }
        guard descriptor < 0 || Self.isCache(descriptor) else { return }
        let log = open(self.log, O_RDWR | O_CLOEXEC | O_NOFOLLOW)
        // The database first: without its log, it would be taken for complete.
        for path in [self.path, self.index, self.log] { unlink(path) }
        // Idle processes keep the files open, and with them their room on the disk.
        for file in [descriptor, log] where file >= 0 { _ = ftruncate(file, 0) }
        if log >= 0 { close(log) }
    }

    /// Whether a file has the application ID of a cache, or no tables outside of its log.
    private static func isCache(_ descriptor: Int32) -> Bool {
        // The header of SQLite has the number of pages at byte 28, and the application ID at byte 68.
        var header = [UInt8](repeating: 0, count: 72)
        guard pread(descriptor, &header, header.count, 0) >= 0 else { return false }
        func number(at offset: Int) -> Int64 { header[offset..<offset + 4].reduce(0) { $0 << 8 | Int64($1) } }
        return number(at: 68) == CacheSchema.applicationID || number(at: 28) <= 1 && number(at: 68) == 0
    }
}
