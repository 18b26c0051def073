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
/// both upper and lower case. The feed works behind a pooler, where it polls every 25 ms.
public struct PostgresChangeFeed: ChangeFeed {
    /// The connections.
    public let pool: PostgresPool
    private let tables: [String]

    /// Creates a feed without connecting yet.
    ///
    /// - Parameters:
    ///   - pool: The connections to the database.
    ///   - tables: Tables to which the feed adds its triggers if they lack them, written as in SQL. It looks again
    ///     every 5 to 10 s. It also reports all tables for which a migration has run `SELECT holdfast.watch_table('NAME')`.
    public init(_ pool: PostgresPool, watching tables: [String] = []) { (self.pool, self.tables) = (pool, tables) }

    /// Subscribes to the changes; see `ChangeFeed`.
    ///
    /// - Returns: The changes, which fail when the database cannot be reached.
    /// - Throws: `CacheError`, for example if a table is missing or the role may not create its triggers.
    public func changes() async throws -> AsyncThrowingStream<TableChanges, any Error> {
        try await self.watch()
        let watchedAt = Mutex(ContinuousClock.now)
        let reader = MessageReader(of: "changes", in: self.pool)
        _ = try await reader.fetch()
        return AsyncThrowingStream {
            while !Task.isCancelled {
                await reader.listener.wait(isUrgent: true)
                if watchedAt.withLock({ $0 + .seconds(5) <= .now }) {
                    try await self.watch()
                    watchedAt.withLock { $0 = .now }
                }
                guard let messages = try await reader.fetch() else { return .unknown }
                if !messages.isEmpty { return Self.changes(in: messages) }
            }
            return nil
        }
    }

    /// Adds missing triggers.
    ///
    /// A table that lacked some is reported as changed, since it may have been created anew.
    private func watch() async throws {
        for table in self.tables {
            guard !table.utf8.contains(0) else {
                throw CacheError(.invalidArgument, "the name of a table contains NUL")
            }
            _ = try await self.pool.reporting { try await self.pool.call("cache_watch_v1(\(table.sqlLiteral))") }
        }
    }

    private static func changes(in messages: [[UInt8]]) -> TableChanges {
        var changes = TableChanges()
        for message in messages {
            let fields = message.split(separator: 0, omittingEmptySubsequences: false).map {
                String(decoding: $0, as: UTF8.self)
            }
            if fields.count == 1 { changes.insert(table: fields[0]) }
            for row in fields.dropFirst() { changes.insert(row: row, of: fields[0]) }
        }
        return changes
    }
}
