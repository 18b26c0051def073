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
    /// - Returns: The changes. They fail when the database cannot be reached, and after 5 to 10 s if a table is missing
    ///   or cannot get its triggers.
    /// - Throws: `CacheError` if the database cannot be used.
    public func changes() async throws -> AsyncThrowingStream<TableChanges, any Error> {
        guard !self.tables.contains(where: { $0.utf8.contains(0) }) else {
            throw CacheError(.invalidArgument, "the name of a table contains NUL")
        }
        // One table must not keep the others from being followed, so only the next look reports its failure.
        let first = try await self.watch(skippingFailures: true)
        let last = Mutex((layouts: first, time: ContinuousClock.now))
        let reader = MessageReader(of: "changes", in: self.pool)
        _ = try await reader.fetch()
        return AsyncThrowingStream {
            while !Task.isCancelled {
                await reader.listener.wait(isUrgent: true)
                var changes = TableChanges()
                if last.withLock({ $0.time + .seconds(5) <= .now }) {
                    let layouts = try await self.watch(skippingFailures: false)
                    for layout in layouts.subtracting(last.withLock { $0.layouts }) {
                        changes.insert(table: layout.parts(between: "\t", most: 2).last ?? "")
                    }
                    last.withLock { $0 = (layouts, .now) }
                }
                guard let messages = try await reader.fetch() else { return .unknown }
                for message in messages { changes.insert(message: message) }
                if !changes.isEmpty { return changes }
            }
            return nil
        }
    }

    /// Adds missing triggers, and returns for each table a digest of its partitions, a tab and its name.
    private func watch(skippingFailures: Bool) async throws -> Set<String> {
        try await self.pool.reporting {
            var layouts: Set<String> = []
            for table in self.tables {
                do throws(PostgresFailure) {
                    layouts.formUnion(try await self.pool.call("cache_watch_v1(\(table.sqlLiteral))"))
                } catch {
                    guard skippingFailures, !error.endsSession else { throw error }
                }
            }
            return layouts
        }
    }
}

extension TableChanges {
    /// Adds the message of a trigger.
    fileprivate mutating func insert(message: [UInt8]) {
        let fields = message.split(separator: 0, omittingEmptySubsequences: false).map {
            String(decoding: $0, as: UTF8.self)
        }
        if fields.count == 1 { self.insert(table: fields[0]) }
        for row in fields.dropFirst() { self.insert(row: row, of: fields[0]) }
    }
}
