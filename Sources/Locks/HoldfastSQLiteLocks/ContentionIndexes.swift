// SPDX-License-Identifier: Apache-2.0

import HoldfastSQLiteClient

/// Indexes and counters for locks with many holders or waiters.
///
/// With them, only the commands of operators read all holders and waiters of a lock. They are part of the file and not
/// of the schema version: SQLite updates them whichever program writes, including older versions that do not know them.
/// An exclusive lock without waiters causes no writes here.
enum ContentionIndexes {
    /// Creates the indexes, counters and triggers if they are missing.
    static func prepare(_ database: SQLiteDatabase) throws {
        guard try !Self.isPrepared(database) else { return }
        try database.transaction {
            guard try !Self.isPrepared(database) else { return }
            try database.runOnce(Self.objects)
        }
    }

    private static func isPrepared(_ database: SQLiteDatabase) throws -> Bool {
        // This trigger is created last.
        try database.integer("SELECT count(*) FROM sqlite_master WHERE name = 'waiter_left'") == 1
    }

    /// The definitions of the indexes, the table of counters and its triggers.
    ///
    /// - `crowd_ends`, `crowd_ids`, `updating`: find non-exclusive grants by the end of their lease, by request ID, and
    ///   in update mode.
    /// - `waiter_ids`, `waiter_limits`: find waiters by request ID, and by the end of their wait.
    /// - `crowds`: counts the granted permits and the waiting requests of each resource.
    private static let objects = """
        CREATE INDEX crowd_ends ON grants (resource, expires) WHERE mode <> 'exclusive';
        CREATE INDEX crowd_ids ON grants (low) WHERE mode <> 'exclusive';
        CREATE INDEX updating ON grants (resource) WHERE mode = 'update';
        CREATE INDEX waiter_ids ON waiters (low);
        CREATE INDEX waiter_limits ON waiters (resource, until) WHERE until < 9223372036854775807;
        CREATE TABLE crowds (
            resource TEXT PRIMARY KEY, permits INTEGER NOT NULL, waiters INTEGER NOT NULL
        ) STRICT, WITHOUT ROWID;
        INSERT INTO crowds SELECT resource, sum(permits), sum(waiters) FROM (
            SELECT resource, 1 AS permits, 0 AS waiters FROM grants WHERE mode GLOB 'permit:*'
            UNION ALL SELECT resource, 0, 1 FROM waiters
        ) GROUP BY resource;
        CREATE TRIGGER permit_taken AFTER INSERT ON grants WHEN NEW.mode GLOB 'permit:*' BEGIN
            INSERT INTO crowds VALUES (NEW.resource, 1, 0) ON CONFLICT (resource) DO UPDATE SET permits = permits + 1;
        END;
        CREATE TRIGGER permit_left AFTER DELETE ON grants WHEN OLD.mode GLOB 'permit:*' BEGIN
            UPDATE crowds SET permits = permits - 1 WHERE resource = OLD.resource;
            DELETE FROM crowds WHERE resource = OLD.resource AND permits = 0 AND waiters = 0;
        END;
        CREATE TRIGGER permit_changed AFTER UPDATE OF mode ON grants
        WHEN (OLD.mode GLOB 'permit:*') <> (NEW.mode GLOB 'permit:*') BEGIN
            INSERT INTO crowds VALUES (NEW.resource, 1, 0) ON CONFLICT (resource)
                DO UPDATE SET permits = permits + iif(NEW.mode GLOB 'permit:*', 1, -1);
            DELETE FROM crowds WHERE resource = OLD.resource AND permits = 0 AND waiters = 0;
        END;
        CREATE TRIGGER waiter_came AFTER INSERT ON waiters BEGIN
            INSERT INTO crowds VALUES (NEW.resource, 0, 1) ON CONFLICT (resource) DO UPDATE SET waiters = waiters + 1;
        END;
        CREATE TRIGGER waiter_left AFTER DELETE ON waiters BEGIN
            UPDATE crowds SET waiters = waiters - 1 WHERE resource = OLD.resource;
            DELETE FROM crowds WHERE resource = OLD.resource AND permits = 0 AND waiters = 0;
        END;
        """

    /// Returns an SQL expression for the token of a request's grant, from the resource and the two halves of the ID.
    ///
    /// An exclusive grant is the only one of its resource, so the expression looks at the first grant. For the others
    /// it uses an index.
    static func token(resource: String, high: String, low: String) -> String {
        """
        coalesce(
            (SELECT token FROM (SELECT token, high, low FROM grants WHERE resource = \(resource) ORDER BY token LIMIT 1)
                WHERE high = \(high) AND low = \(low)),
            (SELECT token FROM grants INDEXED BY crowd_ids
                WHERE low = \(low) AND high = \(high) AND resource = \(resource) AND mode <> 'exclusive'))
        """
    }
}
