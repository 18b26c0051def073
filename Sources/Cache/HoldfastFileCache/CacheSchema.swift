// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem
import HoldfastTiers

/// The tables of a cache directory.
///
/// - `meta`: one row with the ID of the boot to which all times belong, the last version, and the size of all entries.
/// - `entries`: one row for each entry and tombstone. `ends` is the time at which the entry ends, and `blocked` that of the
///   tombstone. The value is in `payload`, or in the file `file`.
/// - `marks`: the generations of invalidations; see ``GenerationKind``.
/// - `messages`: the last messages of the bus.
/// - `origin`: one row with the ``DatabaseFiles/origin`` of the file; version 0.7 neither has nor needs it.
enum CacheSchema {
    /// The version of the tables, which must be raised with every change that older programs cannot read.
    static let version: Int64 = 1
    /// The application ID, "HCac" in ASCII, which distinguishes the file from other SQLite databases.
    static let applicationID: Int64 = 0x4843_6163
    /// The size of the write-ahead log, in pages of 4 KiB, at which it is copied into the file.
    private static let checkpointPages: ClosedRange<Int64> = 64...2000

    /// Opens a database, creates missing tables, and empties the tables of another boot.
    ///
    /// A power failure can undo the last transactions, and so the last invalidations. Therefore no entry outlives a boot.
    ///
    /// - Parameters:
    ///   - path: The file, which must exist.
    ///   - origin: What tells the file from a copy, whose entries end because it lacks the removals since.
    ///   - clock: The clock of the present boot.
    ///   - busyTimeout: The limit for waiting until other processes unlock the file.
    ///   - room: The size of the file system, of which the log takes about a sixteenth at most.
    /// - Returns: The open database.
    /// - Throws: `CacheError` if the file is not a cache, or an error of the database.
    static func open(_ path: String, origin: String, clock: BootClock, busyTimeout: BusyTimeout, room: Int64) throws
        -> SQLiteDatabase
    {
        let database = try SQLiteDatabase(path: path, busyTimeout: busyTimeout)
        let isNew = try database.integer("SELECT count(*) FROM sqlite_master") == 0
        if try !isNew && database.integer("PRAGMA application_id") != Self.applicationID {
            throw CacheError(.tierRefused, "\(path) is a database of another program; choose another directory")
        }
        try database.enterWAL(busyTimeout: busyTimeout)
        try database.run("PRAGMA synchronous=NORMAL")
        try database.run("PRAGMA trusted_schema=OFF")
        let pages = min(max(room / 16 / 4096, Self.checkpointPages.lowerBound), Self.checkpointPages.upperBound)
        database.copyLog(atPages: Int(pages))
        try database.transaction {
            let found = try database.integer("PRAGMA user_version") ?? 0
            guard found <= Self.version else {
                throw CacheError(
                    .tierRefused,
                    "\(path) has format \(found), and this program knows only \(Self.version); upgrade the program"
                )
            }
            if found == 0 {
                try database.runOnce(Self.tables)
                try database.run(
                    "INSERT INTO meta (boot, last, size) VALUES (?, ?, 0)",
                    binding: [clock.bootID, WallClock.microseconds]
                )
                try database.run("PRAGMA application_id=\(Self.applicationID)")
                try database.run("PRAGMA user_version=\(Self.version)")
            }
            try Self.endEntriesOfCopy(in: database, origin: origin)
            guard try database.text("SELECT boot FROM meta") != clock.bootID else { return }
            for table in ["entries", "marks", "messages"] { try database.run("DELETE FROM \(table)") }
            // Versions and generations grow, whatever was lost: they are higher than the time at which they are given.
            try database.run(
                "UPDATE meta SET boot = ?, size = 0, last = max(last, ?)",
                binding: [clock.bootID, WallClock.microseconds]
            )
        }
        return database
    }

    /// Ends all entries if the file was another one before; their versions stay, because other processes may be loading.
    private static func endEntriesOfCopy(in database: SQLiteDatabase, origin: String) throws {
        try database.run("CREATE TABLE IF NOT EXISTS origin (id INTEGER PRIMARY KEY, file TEXT NOT NULL) STRICT")
        let stored = try database.text("SELECT file FROM origin")
        guard stored != origin else { return }
        try database.run("REPLACE INTO origin VALUES (1, ?)", binding: [origin])
        guard stored != nil else { return }
        try database.run("UPDATE entries SET ends = 0")
        try database.run("UPDATE meta SET last = max(last, ?)", binding: [WallClock.microseconds])
    }

    private static let tables = """
        CREATE TABLE meta (boot TEXT NOT NULL, last INTEGER NOT NULL, size INTEGER NOT NULL) STRICT;
        CREATE TABLE entries (
            id INTEGER PRIMARY KEY, namespace BLOB NOT NULL, key BLOB NOT NULL,
            version INTEGER NOT NULL, token INTEGER NOT NULL, ground INTEGER,
            written INTEGER NOT NULL, ends INTEGER NOT NULL, blocked INTEGER NOT NULL,
            used INTEGER NOT NULL, size INTEGER NOT NULL, file TEXT, payload BLOB,
            UNIQUE (namespace, key)
        ) STRICT;
        CREATE INDEX by_end ON entries (max(ends, blocked));
        CREATE INDEX by_use ON entries (used) WHERE size > 0;
        CREATE INDEX by_file ON entries (file) WHERE file IS NOT NULL;
        CREATE TABLE marks (
            namespace BLOB NOT NULL, kind INTEGER NOT NULL, text BLOB NOT NULL, mark INTEGER NOT NULL,
            ends INTEGER NOT NULL, PRIMARY KEY (namespace, kind, text)
        ) STRICT, WITHOUT ROWID;
        CREATE INDEX marks_by_end ON marks (ends);
        CREATE TABLE messages (id INTEGER PRIMARY KEY AUTOINCREMENT, body BLOB NOT NULL, sent INTEGER NOT NULL) STRICT;
        """
}
