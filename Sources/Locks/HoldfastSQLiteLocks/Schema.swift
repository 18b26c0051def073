// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSQLiteClient
import HoldfastSystem

/// The tables of the lock file, and the steps to open it.
///
/// - `meta`: one row with the boot ID to which all times belong, the last token, and the last arrival number (`place`).
/// - `grants`, `waiters`: one row for each grant and each waiting request; see ``GrantRow`` and ``WaiterRow``.
/// - `rests`: the end of the lock delay of each resource whose holder vanished.
/// - `ended`: the IDs of ended requests, so that late copies of their messages have no effect.
enum Schema {
    /// The version of the schema, which must be raised with every change that older programs cannot read.
    static let version: Int64 = 2
    /// The application ID, "Hold" in ASCII, which distinguishes lock files from other SQLite databases.
    static let applicationID: Int64 = 0x486F_6C64
    /// The number of tokens that are skipped after a reboot, which is more than a power failure can undo.
    ///
    /// With `synchronous=NORMAL`, a power failure can undo the commits since the last checkpoint. Tokens follow the
    /// clock, so the first commit with a token in a new ``tokenPeriod`` makes a checkpoint.
    static let bootGap = 2 * Self.tokenPeriod
    /// The tokens of about four seconds.
    static let tokenPeriod: Int64 = 1 << 22
    /// The size of the write-ahead log, in pages, at which it is copied into the file.
    ///
    /// It is 8 MiB, so that about 2000 commits share the cost of one `fsync`.
    static let checkpointPages = 8000

    /// Opens the file, creates missing tables, and removes the locks of another boot.
    ///
    /// Several processes can call it at the same time.
    ///
    /// - Parameters:
    ///   - path: The file, which must exist.
    ///   - clock: The clock of the current boot.
    ///   - busyTimeout: The limit for waiting until other processes unlock the file.
    ///   - boot: The guard that marks the file as in use.
    /// - Returns: The open database.
    /// - Throws: `LockError`, or an error of the database.
    static func open(
        _ path: String,
        clock: BootClock,
        busyTimeout: BusyTimeout,
        boot: BootGuard
    ) throws -> SQLiteDatabase {
        let database = try SQLiteDatabase(path: path, busyTimeout: busyTimeout)
        try Self.refuseForeign(database, path: path)
        // A command writes three pages of any size. Small pages take a fifth less processor time.
        try database.run("PRAGMA page_size=1024")
        try database.enterWAL(busyTimeout: busyTimeout)
        try database.run("PRAGMA synchronous=NORMAL")
        database.copyLog(atPages: Self.checkpointPages)
        try database.run("PRAGMA trusted_schema=OFF")
        var attempt = 0
        while try !Self.check(database, clock: clock, path: path, boot: boot) {
            guard busyTimeout.shouldRetry(after: attempt) else {
                throw LockError(
                    .storeRefused,
                    "processes that see another boot id (a container or another machine) use the lock file \(path); "
                        + "choose another path"
                )
            }
            attempt += 1
        }
        try ContentionIndexes.prepare(database)
        return database
    }

    /// Throws if the file is a database of another program, before anything in it is changed.
    private static func refuseForeign(_ database: SQLiteDatabase, path: String) throws {
        // The order matters: another process can create the tables and the ID between the two reads, in one
        // transaction.
        if try database.integer("SELECT count(*) FROM sqlite_master") == 0 { return }
        guard try database.integer("PRAGMA application_id") == Self.applicationID else {
            throw LockError(.storeCorrupted, "\(path) is a database of another program; choose another path")
        }
    }

    /// Prepares the tables for this boot, if necessary, and marks the file as in use.
    ///
    /// - Returns: Whether the file is ready. If not, processes of another boot use it, or another process is just
    ///   preparing it.
    private static func check(_ database: SQLiteDatabase, clock: BootClock, path: String, boot: BootGuard) throws
        -> Bool
    {
        let bootID = clock.bootID
        if try Self.isCurrent(database, bootID: bootID, path: path) {
            // The second check is reliable, because no other process can remove the entries after `share()`.
            return try boot.share() && Self.isCurrent(database, bootID: bootID, path: path)
        }
        let isNew = try database.integer("PRAGMA user_version") == 0
        guard isNew || boot.claim() else { return false }
        try Self.makeCurrent(database, clock: clock, path: path)
        return try boot.share() && Self.isCurrent(database, bootID: bootID, path: path)
    }

    private static func makeCurrent(_ database: SQLiteDatabase, clock: BootClock, path: String) throws {
        let bootID = clock.bootID
        try database.transaction {
            if try Self.isCurrent(database, bootID: bootID, path: path) { return }
            switch try database.integer("PRAGMA user_version") ?? 0 {
            case 0: try Self.create(database, bootID: bootID, path: path)
            case Self.version: try Self.voidOtherBoot(database, clock: clock)
            default: try Self.replaceOlder(database, bootID: bootID, path: path)
            }
        }
    }

    /// The schema version that marks a file as replaced by another one.
    static let retiredVersion: Int64 = 1_000_000

    /// Returns the last token of a file if no lock in it is held.
    ///
    /// - Parameters:
    ///   - database: The file, which no other process uses.
    ///   - clock: The clock of its leases.
    /// - Returns: The token, or `nil` if a lock may still be held or the schema version is another one. A detached
    ///   grant counts as held until its lease expires.
    /// - Throws: An error of the database.
    static func lastToken(ofUnused database: SQLiteDatabase, _ clock: BootClock) throws -> Int64? {
        if try database.integer("SELECT count(*) FROM sqlite_master") == 0 { return 0 }
        guard try database.integer("PRAGMA application_id") == Self.applicationID,
            try database.integer("PRAGMA user_version") == Self.version
        else { return nil }
        if try database.text("SELECT boot FROM meta") == clock.bootID {
            let holders = try database.rows(
                "SELECT pid, started, namespace FROM grants WHERE expires > ?",
                binding: [clock.now.nanoseconds]
            ) { ProcessKey(pid: $0.integer(0), started: $0.integer(1), namespace: $0.text(2)) }
            guard holders.allSatisfy(\.isDead) else { return nil }
        }
        return try database.integer("SELECT token FROM meta")
    }

    /// Returns whether the tables exist and belong to this boot.
    private static func isCurrent(_ database: SQLiteDatabase, bootID: String, path: String) throws -> Bool {
        let found = try database.integer("PRAGMA user_version") ?? 0
        if found == 0 { return false }
        guard try database.integer("PRAGMA application_id") == Self.applicationID else {
            throw LockError(.storeCorrupted, "\(path) is a database of another program; choose another path")
        }
        guard found <= Self.version else {
            throw LockError(
                .storeCorrupted,
                "the lock file \(path) has schema version \(found), but this program knows only \(Self.version); "
                    + "upgrade the program"
            )
        }
        guard found == Self.version else { return false }
        return try database.text("SELECT boot FROM meta") == bootID
    }

    private static func create(_ database: SQLiteDatabase, bootID: String, path: String) throws {
        guard try database.integer("SELECT count(*) FROM sqlite_master") == 0 else {
            throw LockError(.storeCorrupted, "\(path) is a database of another program; choose another path")
        }
        try database.runOnce(Self.tables)
        // The wall clock makes the tokens higher than those of a deleted earlier file, unless it was set back.
        try database.run(
            "INSERT INTO meta (boot, token, place) VALUES (?, ?, 0)",
            binding: [bootID, WallClock.microseconds]
        )
        try database.run("PRAGMA application_id=\(Self.applicationID)")
        try database.run("PRAGMA user_version=\(Self.version)")
    }

    /// Replaces the tables of an older schema version, if no lock in them is held.
    private static func replaceOlder(_ database: SQLiteDatabase, bootID: String, path: String) throws {
        let token = try database.integer("SELECT token FROM meta") ?? 0
        if try database.text("SELECT boot FROM meta") == bootID {
            let now = try BootClock().now.nanoseconds
            let live = try database.integer("SELECT count(*) FROM grants WHERE expires > ?", binding: [now])
            guard live == 0 else {
                throw LockError(
                    .storeRefused,
                    "locks of an older holdfast are held in \(path); let its processes end, or choose another path"
                )
            }
        }
        for table in ["meta", "grants", "waiters", "rests", "ended", "crowds"] {
            try database.run("DROP TABLE IF EXISTS \(table)")
        }
        try database.runOnce(Self.tables)
        try database.run(
            "INSERT INTO meta (boot, token, place) VALUES (?, ?, 0)",
            binding: [bootID, max(token + Self.bootGap, WallClock.microseconds)]
        )
        try database.run("PRAGMA user_version=\(Self.version)")
    }

    /// Removes the locks of another boot, whose processes have ended and whose times are no longer valid.
    ///
    /// The records of `once` and the count-downs of latches stay for the rest of their time. The token of a grant is the
    /// time of day at which it was made, so it tells their age.
    private static func voidOtherBoot(_ database: SQLiteDatabase, clock: BootClock) throws {
        for table in ["waiters", "rests", "ended"] { try database.run("DELETE FROM \(table)") }
        let age = "max(0, ?1 - token) * 1000"
        try database.run(
            """
            DELETE FROM grants WHERE namespace <> '' OR \(age) >= expires - since
                OR NOT (label IS 'done' AND resource GLOB '*/done' OR mode = ?2)
            """,
            binding: [WallClock.microseconds, LockMode.countDown.description]
        )
        try database.run(
            "UPDATE grants SET since = ?2 - \(age), expires = ?2 - \(age) + expires - since",
            binding: [WallClock.microseconds, clock.now.nanoseconds]
        )
        try database.run(
            "UPDATE meta SET boot = ?, token = max(token + ?, ?)",
            binding: [clock.bootID, Self.bootGap, WallClock.microseconds]
        )
    }

    private static let tables = """
        CREATE TABLE meta (boot TEXT NOT NULL, token INTEGER NOT NULL, place INTEGER NOT NULL) STRICT;
        CREATE TABLE grants (
            resource TEXT NOT NULL, token INTEGER NOT NULL, high INTEGER NOT NULL, low INTEGER NOT NULL,
            mode TEXT NOT NULL, since INTEGER NOT NULL, expires INTEGER NOT NULL, accepted INTEGER NOT NULL,
            revoked INTEGER NOT NULL, rest INTEGER NOT NULL, priority INTEGER NOT NULL,
            instance INTEGER NOT NULL, serial INTEGER NOT NULL, host TEXT NOT NULL, ownerpid INTEGER NOT NULL,
            ownerstarted INTEGER NOT NULL, program TEXT NOT NULL, label TEXT,
            pid INTEGER NOT NULL, started INTEGER NOT NULL, namespace TEXT NOT NULL, channel TEXT NOT NULL,
            upgrade INTEGER, holding TEXT,
            PRIMARY KEY (resource, token)
        ) STRICT, WITHOUT ROWID;
        CREATE INDEX upgrading ON grants (instance, serial) WHERE upgrade IS NOT NULL;
        CREATE TABLE waiters (
            resource TEXT NOT NULL, rank INTEGER NOT NULL, place INTEGER NOT NULL,
            high INTEGER NOT NULL, low INTEGER NOT NULL,
            mode TEXT NOT NULL, since INTEGER NOT NULL, until INTEGER NOT NULL, acceptance INTEGER NOT NULL,
            rest INTEGER NOT NULL, priority INTEGER NOT NULL, barging INTEGER NOT NULL, holding TEXT NOT NULL,
            instance INTEGER NOT NULL, serial INTEGER NOT NULL, host TEXT NOT NULL, ownerpid INTEGER NOT NULL,
            ownerstarted INTEGER NOT NULL, program TEXT NOT NULL, label TEXT,
            pid INTEGER NOT NULL, started INTEGER NOT NULL, namespace TEXT NOT NULL, channel TEXT NOT NULL,
            PRIMARY KEY (resource, rank, place)
        ) STRICT, WITHOUT ROWID;
        CREATE INDEX waiting ON waiters (instance, serial);
        CREATE TABLE rests (resource TEXT PRIMARY KEY, until INTEGER NOT NULL) STRICT, WITHOUT ROWID;
        CREATE TABLE ended (low INTEGER PRIMARY KEY, high INTEGER NOT NULL, since INTEGER NOT NULL) STRICT;
        CREATE TRIGGER tokens AFTER INSERT ON grants BEGIN UPDATE meta SET token = NEW.token; END;
        """
}
