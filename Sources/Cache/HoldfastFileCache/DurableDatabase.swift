// SPDX-License-Identifier: Apache-2.0

import Dispatch
import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem
import HoldfastTiers
import Synchronization

/// The file `durable.db` beside `cache.db`, which a reboot or a full disk does not empty.
///
/// Times are µs of the wall clock, because rows outlive a boot.
final class DurableDatabase: DurableTable {
    private struct Open {
        let database: SQLiteDatabase
        let file: FileIdentity?
    }

    private static let tables = """
        CREATE TABLE IF NOT EXISTS records (
            namespace BLOB NOT NULL, key BLOB NOT NULL, version INTEGER NOT NULL, written INTEGER NOT NULL,
            ends INTEGER NOT NULL, payload BLOB, PRIMARY KEY (namespace, key)
        ) STRICT;
        CREATE INDEX IF NOT EXISTS by_end ON records (ends);
        """
    /// Held while the file is created, which drops the locks that this process has on it.
    private static let preparing = Mutex(())

    private let path: StorePath
    private let queue = DispatchQueue(label: "holdfast.durable-values")
    private let open = Mutex<Open?>(nil)

    init(directory: String) { self.path = StorePath(directory + "/durable.db") }

    /// Whether the file exists; any other call creates it.
    var exists: Bool { StorePath.identity(of: self.path.file ?? "") != nil }

    func read(_ keys: [String], in namespace: String) async throws -> [TierEntry] {
        try await self.perform { database, now in
            try keys.map { key in
                let entry = try database.first(
                    "SELECT payload, version, written FROM records WHERE namespace = ? AND key = ? AND ends > ?",
                    binding: [Array(namespace.utf8), Array(key.utf8), now]
                ) { row in
                    TierEntry(
                        payload: row.optionalBytes(0),
                        version: UInt64(clamping: row.integer(1)),
                        age: .microseconds(max(0, now - row.integer(2)))
                    )
                }
                return entry ?? .absent
            }
        }
    }

    func write(_ row: DurableRow, in namespace: String) async throws -> Bool {
        try await self.perform { database, now in
            let written = now - row.entry.age.nanoseconds / 1000
            let ends = now + row.timeToLive.nanoseconds / 1000
            let expected = row.expected.map { Int64(clamping: $0) }
            var changes = 0
            try database.transaction {
                changes = try database.run(
                    """
                    INSERT INTO records VALUES (?1, ?2, ?3, ?4, ?5, ?6) ON CONFLICT (namespace, key) DO UPDATE
                    SET version = ?3, written = ?4, ends = ?5, payload = ?6
                    WHERE ?7 IS NULL OR version IN (?3, ?7) OR ends <= ?8
                    """,
                    binding: [
                        Array(namespace.utf8), Array(row.key.utf8), Int64(clamping: row.entry.version), written, ends,
                        row.entry.payload, expected, now,
                    ]
                )
                try database.run(
                    "DELETE FROM records WHERE rowid IN (SELECT rowid FROM records WHERE ends <= ? LIMIT 16)",
                    binding: [now]
                )
            }
            return changes > 0
        }
    }

    func keys(in namespace: String, from start: String) async throws -> [String] {
        try await self.perform { database, _ in
            try database.rows(
                "SELECT key FROM records WHERE namespace = ? AND key >= ? AND payload IS NOT NULL ORDER BY key LIMIT ?",
                binding: [Array(namespace.utf8), Array(start.utf8), CacheLimits.maximumBatch]
            ) { String(decoding: $0.optionalBytes(0) ?? [], as: UTF8.self) }
        }
    }

    func clear(_ keys: [String], in namespace: String) async throws {
        try await self.perform { database, now in
            let end = now + CacheLimits.longestLife.nanoseconds / 1000
            try database.transaction {
                for key in keys {
                    try database.run(
                        "UPDATE records SET version = 1, payload = NULL, ends = min(ends, ?) WHERE namespace = ? AND key = ?",
                        binding: [end, Array(namespace.utf8), Array(key.utf8)]
                    )
                }
            }
        }
    }

    /// Runs statements on the thread of the file, and gives them the time.
    private func perform<Reply: Sendable>(_ work: @escaping @Sendable (SQLiteDatabase, Int64) throws -> Reply)
        async throws -> Reply
    {
        try await withCheckedThrowingContinuation { continuation in
            self.queue.async {
                do { continuation.resume(returning: try work(try self.database(), WallClock.microseconds)) } catch {
                    continuation.resume(throwing: FileCacheFailure.error(error, path: self.path.file ?? ""))
                }
            }
        }
    }

    /// Returns the connection, and opens the file again if it was deleted or replaced.
    private func database() throws -> SQLiteDatabase {
        if let open = self.open.withLock({ $0 }), open.file == StorePath.identity(of: self.path.file ?? "") {
            return open.database
        }
        self.open.withLock { $0 = nil }
        let path = try Self.preparing.withLock { _ in try self.path.prepared() }
        let busyTimeout = BusyTimeout(limit: CacheDatabase.busyLimit)
        let database = try SQLiteDatabase(path: path, busyTimeout: busyTimeout)
        try database.enterWAL(busyTimeout: busyTimeout)
        try database.runOnce("PRAGMA synchronous=FULL; PRAGMA trusted_schema=OFF")
        database.copyLog(atPages: 1000)
        try database.transaction { try database.runOnce(Self.tables) }
        self.open.withLock { $0 = Open(database: database, file: StorePath.identity(of: path)) }
        return database
    }
}
