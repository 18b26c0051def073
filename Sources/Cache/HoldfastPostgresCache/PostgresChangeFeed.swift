// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
public import HoldfastPostgresClient
import Synchronization

/// Reports the commits of any program to tables of PostgreSQL, through triggers.
///
/// ```swift
/// try holdfast.follow(PostgresChangeFeed(postgres, watching: ["product"]), invalidating: [products])
/// ```
///
/// A change names the table without its schema. It names the rows if the primary key is one column of an integer type,
/// `text`, `varchar` or `uuid`, and a statement has changed at most 64 of them, or 32 with UUIDs, which are reported in
/// both upper and lower case. A trigger inserts one row, for which the feed polls every 50 ms, also behind a pooler.
/// All feeds of a process with the same URL share that poll.
///
/// To name rows, PostgreSQL keeps a copy of all that a statement changes, beyond `work_mem` in temporary files. After
/// `SELECT holdfast.watch_whole_table('NAME')` it keeps none, and each change concerns the whole table.
///
/// ### Tables
///
/// - The feed checks its tables every 5 s. If one lost its triggers, or `ALTER TABLE` has changed its partitions, columns
///   or rows, its entries are invalidated. So they are after `VACUUM FULL`.
/// - Triggers are added in steps of 100 ms, each of which waits 200 ms for open transactions. That delays writers.
/// - A missing table is looked for five times a second, and one that was created anew is noticed within a second.
/// - A table whose triggers are missing or disabled for 5 s is reported as a failure, and each check invalidates its
///   entries. The other tables are still followed.
/// - Triggers remember where the key is. After a change of the key or a restore they look that up for each statement,
///   until `watch_table` or the output of `holdfast sql` renews them; `holdfast doctor` says when that would pay. On
///   PostgreSQL 13, call `unwatch_table` first.
/// - `TRUNCATE`, and more than about 1,000 rows or 2,000 statements between two reads, are changes of whole tables.
/// - A partition is named by its root, and also by its own name if that is in `watching:`.
/// - With `INHERITS`, a change concerns all tables that can share rows.
/// - Without `watching:`, call `holdfast.watch_table` again after you add a partition or create a table anew.
///   `holdfast.unwatch_table` removes the triggers.
/// - Call `watch_table` in the transaction that adds a foreign table as a partition or child: writes to it through the
///   parent fail until then. Such a parent is reported without rows, and only for statements of this database.
/// - Triggers that the table's owner has added or checked also fire with `session_replication_role = replica`; `holdfast
///   doctor` names others. A table that logical replication writes counts as one without triggers.
/// - Without `watching:`, the feed does not notice `ALTER TABLE` or `DROP TABLE`.
/// - For a table that is not in `watching:` of any feed of a shared cache, a change concerns all its rows in that cache.
///
/// ### Who reads
///
/// For a shared cache with a bus, processes elect one reader if their feeds have the same hosts, database, schema and
/// `watching:`. Another one takes over about a second after the reader has stopped, and about 5 s after it has died or
/// lost its bus. It continues from a position that the tier keeps for a week, and misses no commit. While the tier is
/// down, each process reads for its own memory. A reader whose read or invalidation has hung for 3 s counts as dead.
///
/// For other caches, each process reads, and goes on from its own position after an outage. Without a position, a start
/// invalidates all entries. So does the loss of changes, which has these causes:
///
/// - `cache_messages` has grown by 8 MB, about 100,000 changes, since a feed last read it. Triggers then insert
///   nothing, so the table stays bounded while no service runs.
/// - A reader is 30 to 60 s behind other feeds, or more than 200,000 statements behind.
/// - The server has crashed or failed over.
public struct PostgresChangeFeed: ChangeFeed, ResumableChangeFeed {
    /// The connections.
    public let pool: PostgresPool
    package let tables: [String]
    /// The database to follow if it has the tables and that of ``pool`` has not.
    package var alternative: PostgresPool?

    /// Creates a feed without connecting yet.
    ///
    /// - Parameters:
    ///   - pool: The connections to the database.
    ///   - tables: Tables to which the feed adds its triggers if they lack them, written as in SQL. It looks again
    ///     every 5 s. It also reports all tables for which a migration has run `SELECT holdfast.watch_table('NAME')`.
    public init(_ pool: PostgresPool, watching tables: [String] = []) { (self.pool, self.tables) = (pool, tables) }

    /// Subscribes to the changes; see `ChangeFeed`.
    ///
    /// - Returns: The changes. They fail when the database cannot be reached, and after 5 s if a table is missing
    ///   or cannot get its triggers.
    /// - Throws: `CacheError` if the database cannot be used.
    public func changes() async throws -> AsyncThrowingStream<TableChanges, any Error> {
        let log = try await self.openLog()
        let position = Mutex(try await log.poll(after: nil).position)
        return AsyncThrowingStream {
            do {
                while true {
                    if let failure = try await log.watchTables() { throw failure }
                    let batch = try await log.poll(after: position.withLock { $0 })
                    position.withLock { $0 = batch.position }
                    if !batch.changes.isEmpty { return batch.changes }
                }
            } catch  where Task.isCancelled {
                return nil
            }
        }
    }

    /// Tells the feeds of all processes that any row of any watched table may have changed.
    package func reportAllTables() async throws {
        let schema = "\"\(self.pool.settings.schema)\""
        let statement = """
            INSERT INTO \(schema).cache_messages (topic, payload)
            SELECT 'changes', pg_catalog.convert_to(relname, pg_catalog.getdatabaseencoding()) FROM pg_catalog.pg_class
            WHERE NOT relispartition AND oid IN (
                SELECT tgrelid FROM pg_catalog.pg_trigger WHERE tgfoid = pg_catalog.to_regproc('\(schema).cache_changed_v1')
            )
            """
        do { _ = try await self.pool.query(statement) } catch  where !error.isNotInstalled && error.state != "42P01" {
            throw CacheError(.tierUnavailable, self.pool.message(for: error), underlying: error)
        } catch {
            // Without the tables of caches, no table is watched.
        }
    }

    /// Tells the feeds of all processes that any row of a table may have changed.
    ///
    /// - Parameter table: The table, written as in SQL.
    /// - Returns: Whether the table exists and is watched.
    /// - Throws: `CacheError` if the database cannot be used.
    package func report(table: String) async throws -> Bool {
        let schema = "\"\(self.pool.settings.schema)\""
        guard let oid = try await self.pool.identity(of: table) else { return false }
        return try await self.pool.reporting {
            let senders =
                "SELECT '' FROM pg_trigger WHERE tgrelid = \(oid) AND tgfoid = to_regproc('\(schema).cache_changed_v1')"
            guard try await !self.pool.query(senders).isEmpty else { return false }
            _ = try await self.pool.query(
                """
                INSERT INTO \(schema).cache_messages (topic, payload) SELECT 'changes', convert_to(relname, getdatabaseencoding())
                FROM \(schema).cache_relatives_v1(\(oid)::regclass) AS part JOIN pg_class ON oid = part WHERE NOT relispartition
                """
            )
            return true
        }
    }

    package func openLog() async throws -> any ChangeLog {
        try await PostgresChangeLog(of: self.tables, in: self.databaseOfTables())
    }

    private func databaseOfTables() async throws -> PostgresPool {
        guard let alternative = self.alternative, !self.tables.isEmpty else { return self.pool }
        for table in self.tables {
            for pool in [self.pool, alternative] where try await pool.identity(of: table) != nil { return pool }
        }
        throw CacheError(
            .tierUnavailable,
            "the change feed finds \(self.tables.joined(separator: ", ")) neither in \(self.pool) nor in \(alternative)"
        )
    }
}

extension PostgresPool {
    /// Returns the OID of a table that is written as in SQL; `nil` if there is none.
    fileprivate func identity(of table: String) async throws -> UInt32? {
        let query = "SELECT pg_catalog.concat(pg_catalog.to_regclass(\(table.sqlLiteral))::pg_catalog.oid)"
        let rows = try await self.reporting {
            try await self.run(PostgresStatement(query, usesPathOfRole: true), priority: .cache)
        }
        return UInt32(rows.joined())
    }
}
