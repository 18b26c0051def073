// SPDX-License-Identifier: Apache-2.0

public import HoldfastCache
public import HoldfastPostgresClient
import Synchronization

/// Reports the commits of any program to tables of PostgreSQL, through triggers.
///
/// ```swift
/// let feed = PostgresChangeFeed(postgres, watching: ["product"])
/// group.addTask { await ChangeFeedInvalidator(feed, invalidating: [products]).run() }
/// ```
///
/// A change names the table without its schema. It names the rows if the primary key is one column of an integer type,
/// `text`, `varchar` or `uuid`, and a statement has changed at most 64 of them, or 32 with UUIDs, which are reported in
/// both upper and lower case. A trigger only inserts a row, for which the feed polls every 50 ms, also behind a pooler.
public struct PostgresChangeFeed: ChangeFeed, ResumableChangeFeed {
    /// The connections.
    public let pool: PostgresPool
    private let tables: [String]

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
        let position = Mutex(try await log.read(after: nil).position)
        return AsyncThrowingStream {
            while (try? await Task.sleep(for: log.pollInterval)) != nil {
                let batch = try await log.read(after: position.withLock { $0 })
                position.withLock { $0 = batch.position }
                if !batch.changes.isEmpty { return batch.changes }
            }
            return nil
        }
    }

    package func openLog() async throws -> any ChangeLog { try await PostgresChangeLog(of: self.tables, in: self.pool) }
}
