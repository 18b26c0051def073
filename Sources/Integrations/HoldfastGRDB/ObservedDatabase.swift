// SPDX-License-Identifier: Apache-2.0

public import GRDB
import HoldfastCache
public import HoldfastCore

#if ServiceLifecycle
public import ServiceLifecycle
#endif

/// A GRDB database whose commits invalidate cache entries.
///
/// ```swift
/// let pool = try DatabasePool(path: "shop.sqlite")
/// let database = try await ObservedDatabase(pool, invalidating: [products])
///
/// let cheap = try await products.value(for: "cheap", from: database) { db in
///     try db.fetchAll(Product.filter(Column("price") < 10))
/// }
/// try await pool.write { db in try product.update(db) }       // the next read loads again
/// ```
///
/// When a transaction of the observed connection is committed, all cache entries that were loaded from the changed
/// tables are invalidated. In the memory of this process, they are invalid before `write` returns, and the result of a
/// load that began before the commit is not stored. For a `SharedCache`, a task of its service then invalidates them in
/// the shared tier and in all other processes. A transaction that is rolled back invalidates nothing.
///
/// The observation lasts until the database is closed, even if this object is released earlier.
///
/// A commit that changes the schema invalidates all entries that were loaded from tables.
///
/// **Single rows.** With `tablesByRow`, an entry depends on single rows if `fetchOne`, `fetchAll` or `fetchCount`
/// selects at most 8 rows by integer keys. String keys, self-joins, SQL requests and `read` depend on the whole table.
/// A commit that changes more than 64 rows or a primary key is treated as a change of the whole table.
///
/// **Other processes.** SQLite does not say what another connection has changed, so its commit invalidates all entries of the
/// local caches, within ``Configuration/pollInterval``. Shared caches are invalidated by the process that writes; call
/// ``run()`` if a program writes without observing the database.
///
/// **Not noticed** are changes that bypass GRDB on the observed connection, such as SQLite's C functions or a restored
/// backup. Call `invalidateAll()` or GRDB's `notifyChanges(in:)` after them. `ATTACH`, `DETACH` and `VACUUM` are
/// noticed with the next commit at the latest. Results that depend on more than tables, such as `date('now')` or a
/// pragma, need a time to live.
public final class ObservedDatabase: Sendable {
    private let database: any DatabaseWriter
    private let observer: CommitObserver
    private let invalidator: TableInvalidator
    private let configuration: Configuration

    /// Starts to observe a database.
    ///
    /// - Parameters:
    ///   - database: The connection with which this process writes: a `DatabaseQueue` or a `DatabasePool`.
    ///   - caches: The caches to invalidate, each a `Cache` or a `SharedCache`.
    ///   - configure: Changes the default configuration.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of range or names a table that the
    ///   database does not have, or the error of the database.
    public init(
        _ database: any DatabaseWriter,
        invalidating caches: [any TaggedCache],
        configure: (inout Configuration) -> Void = { _ in }
    ) async throws {
        var configuration = Configuration()
        configure(&configuration)
        let settings = configuration
        try settings.validate()
        let invalidator = TableInvalidator(caches, tags: settings.tags)
        self.observer = try await database.writeWithoutTransaction { db in
            let schema = try ObservedSchema(db, configuration: settings)
            try schema.validate(db)
            let observer = CommitObserver(of: db, writer: database, schema: schema) { invalidator.invalidate($0) }
            db.add(transactionObserver: observer, extent: .databaseLifetime)
            return observer
        }
        self.database = database
        self.invalidator = invalidator
        self.configuration = settings
        try await ForeignCommits(database: database, interval: settings.pollInterval, clock: settings.clock)
            .invalidateLocalCaches(of: invalidator)
    }

    /// Reads in one transaction, and makes the cache entry that is being loaded depend on the tables that are read.
    ///
    /// Use it instead of `read` of the connection in any loader, in a function with `@Cached`, and in the handler of a
    /// cached page. Elsewhere it returns and throws the same, so that code behaves alike with and without a cache.
    ///
    /// - Parameter fetch: Reads the value.
    /// - Returns: The value.
    /// - Throws: `CacheError` with code `invalidArgument` if the closure reads a table that is not observed, or if the
    ///   loader is of a shared cache that is not named in `invalidating:`; or the error of the closure or of the database.
    public func read<Value: Sendable>(
        _ fetch: @escaping @Sendable (TaggingReader) throws -> Value
    ) async throws -> Value {
        try self.checkCache(mayBeFound: true)
        let loader = RunningLoader.reading(self.invalidator.dependents)
        return try await self.read(fetch) { loader?.inherit($0) }
    }

    /// Writes in one transaction, and waits until shared caches have invalidated the changed entries.
    ///
    /// Use it instead of `write` of the observed connection if the next read of a `SharedCache` must return the new
    /// values. For other caches, there is no difference.
    ///
    /// - Parameter updates: Changes the database.
    /// - Returns: The result of the closure.
    /// - Throws: The error of the closure or of the database. The database is unchanged then. If a tier does not
    ///   respond, the method throws no error, and the cache service repeats the invalidation later.
    public func write<Result: Sendable>(
        _ updates: @Sendable (Database) throws -> Result
    ) async throws -> Result {
        let observer = self.observer
        let written = try await self.database.write { db in
            Written(result: try updates(db), changes: try observer.collected(in: db))
        }
        await self.invalidator.invalidateInTiers(written.changes)
        return written.result
    }

    /// The result of a transaction and its changes.
    private struct Written<Result: Sendable>: Sendable {
        let result: Result
        let changes: TableChanges
    }

    /// Makes the commits of other processes and connections invalidate shared caches too, until the task is cancelled.
    ///
    /// The method checks for commits every ``Configuration/pollInterval``. SQLite does not report what another
    /// connection has changed, so each commit of another connection invalidates all entries that were loaded from
    /// tables. The same happens once when the method starts. Local caches need no call.
    public func run() async {
        let feed = ForeignCommits(
            database: self.database,
            interval: self.configuration.pollInterval,
            clock: self.configuration.clock
        )
        await ChangeFeedInvalidator(
            feed,
            invalidator: self.invalidator,
            clock: self.configuration.clock,
            onInterruption: self.configuration.onInterruption
        ).run()
    }

    /// Invalidates all entries that were loaded from tables.
    ///
    /// Call it after changes that bypass GRDB on the observed connection.
    public func invalidateAll() { self.invalidator.invalidate(.unknown) }

    /// Loads the value of a cache entry, and tags the entry with the tables that the closure reads.
    func load<Value: Sendable>(
        _ context: LoadContext<Value>,
        fetch: @escaping @Sendable (TaggingReader) throws -> Value
    ) async throws -> Value {
        try self.checkCache(mayBeFound: false)
        return try await self.read(fetch) { context.tags.formUnion($0) }
    }

    /// Throws if commits would not invalidate the entry that the current task loads.
    private func checkCache(mayBeFound: Bool) throws(CacheError) {
        guard let loader = RunningLoader.current,
            let name = self.invalidator.uncoveredCache(of: loader, mayBeFound: mayBeFound)
        else { return }
        throw CacheError(
            .invalidArgument,
            "commits do not invalidate the cache \(name); name it in ObservedDatabase(_:invalidating:)"
        )
    }

    /// Reads in one transaction, and reports the tags of all that is read.
    ///
    /// - Parameters:
    ///   - fetch: Reads the value.
    ///   - onTags: Receives further tags, on the queue of the database and before the method returns or throws.
    /// - Returns: The value.
    /// - Throws: `CacheError` if a table is not observed, or the error of the closure or of the database.
    private func read<Value: Sendable>(
        _ fetch: @escaping @Sendable (TaggingReader) throws -> Value,
        onTags: @escaping @Sendable (Set<String>) -> Void
    ) async throws -> Value {
        try await self.database.read { db in
            try ReadTracker(db, schema: self.observer.schema, tags: self.invalidator.tags, onTags: onTags).run(fetch)
        }
    }
}

extension ObservedDatabase {
    /// The settings of an ``ObservedDatabase``.
    public struct Configuration: Sendable {
        /// The tables to observe, or `nil` for all tables.
        ///
        /// Leave out tables that are often changed but never cached, because the observation takes time for each
        /// changed row.
        public var tables: Set<String>?
        /// The tables of which single rows are observed.
        ///
        /// A changed row of these tables invalidates only entries that were loaded from this row or from the whole
        /// table. A change of any other table invalidates all entries that were loaded from it. Rows are identified by
        /// their rowid, which is the `INTEGER PRIMARY KEY` if the table has one.
        ///
        /// An entry depends on single rows only if its request selects them by integer keys and reads the table in no
        /// other way. A statement that may `REPLACE` rows of a table with a unique index changes the whole table,
        /// because SQLite does not report the rows that it deletes.
        public var tablesByRow: Set<String> = []
        /// The interval of the checks for commits of other processes and connections.
        ///
        /// The default is 1 s. Each check waits until the current write of this process has finished.
        public var pollInterval: Duration = .seconds(1)
        /// The tags of entries, which must be the same in all processes that share a cache.
        public var tags = TableTags()
        /// The clock that measures ``pollInterval``, which tests can replace.
        public var clock: any LeaseClock = ContinuousClock()
        /// Called if the database cannot be checked for commits of other connections.
        public var onInterruption: @Sendable ((any Error)?) -> Void = { _ in }

        func validate() throws(CacheError) {
            guard self.pollInterval > .zero else {
                throw CacheError(.invalidArgument, "pollInterval must be above zero")
            }
        }
    }
}

#if ServiceLifecycle
extension ObservedDatabase: Service {}
#endif
