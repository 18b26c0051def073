// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastPostgresClient
import Synchronization

/// Keeps the triggers of the change feed on one table and its partitions, in short steps; see `feed.sql`.
final class WatchedTable: Sendable {
    private struct State {
        var layout = ""
        var nextCheck = ContinuousClock.now
        /// Why the table is not watched, and since when.
        var problem: (error: CacheError, since: ContinuousClock.Instant)?
        /// Whether the last step has left triggers to the next one.
        var isUnfinished = false
        /// Whether the last check has found that the role cannot look the name up.
        var isNameRefused = false
        /// What the lookup had found before the last check.
        var checked = Found()
    }

    /// What a ``TableLookup`` has found; `nil` where it could not tell.
    private struct Found: Equatable {
        /// The OID; empty if the table is missing.
        var identity: String?
        var digest: String?
    }

    /// How often the table is checked, and how long it may lack triggers before that is a failure.
    static let interval: Duration = .seconds(5)
    /// The states of a name that is not valid, is in another database, or is in a schema that the role may not use.
    private static let refusalsOfName = ["42601", "42602", "0A000", "42501"]

    /// The name, as in SQL.
    let name: String
    private let pool: PostgresPool
    private let limiter: TaskLimiter
    private let state = Mutex(State())
    private let found = Mutex(Found())

    init(_ name: String, in pool: PostgresPool, checkedWithin limiter: TaskLimiter) {
        self.name = name
        self.pool = pool
        self.limiter = limiter
    }

    /// A digest of the partitions and columns, a tab and the name in tags; a new one invalidates the table.
    var layout: String { self.state.withLock { $0.layout } }

    /// Whether the table did not exist at the last lookup.
    var isMissing: Bool { self.found.withLock { $0.identity == "" } }

    var isNameRefused: Bool { self.state.withLock { $0.isNameRefused } }

    func note(identity: String) { self.found.withLock { $0.identity = identity } }

    func note(digest: String?) { self.found.withLock { $0.digest = digest } }

    /// Why the table has not been watched for some seconds.
    var failure: CacheError? {
        self.state.withLock { $0.problem }.flatMap { $0.since + Self.interval <= .now ? $0.error : nil }
    }

    /// Adds missing triggers if the table has changed or some are left, and otherwise after each interval if in doubt.
    ///
    /// - Throws: `CacheError` if the database cannot be reached.
    func checkIfDue() async throws {
        var state = self.state.withLock { $0 }
        let isDue = state.nextCheck <= .now
        let found = self.found.withLock { $0 }
        let isInDoubt = state.problem != nil || found.digest == nil
        guard found != state.checked || state.isUnfinished || isDue && isInDoubt else { return }
        state.checked = found
        state.isNameRefused = false
        let since = state.problem?.since ?? .now
        do {
            let layout = try await self.limiter.run(self.step)
            state.isUnfinished = layout.utf8.first == UInt8(ascii: "\t")
            state.problem = state.isUnfinished ? (self.error("its triggers are still being added"), since) : nil
            if !state.isUnfinished { state.layout = layout }
        } catch let error as CacheError where (error.underlying as? PostgresFailure)?.endsSession == false {
            state.isUnfinished = false
            state.isNameRefused = Self.refusalsOfName.contains((error.underlying as? PostgresFailure)?.state ?? "")
            state.problem = (self.error(self.reason(for: error), from: error), since)
        }
        if isDue { state.nextCheck = .now + Self.interval }
        if isDue, state.problem != nil {
            // No earlier position has this layout, because nothing is known of a table without triggers.
            let tagName = await self.nameOfRoot().map { $0.isEmpty ? TableName.canonical(self.name) : $0 }
            state.layout = "\(UInt64.random(in: 0 ... .max))" + (tagName.map { "\t" + $0 } ?? "")
        }
        self.state.withLock { [state] in $0 = state }
    }

    private func reason(for error: CacheError) -> String {
        guard let failure = error.underlying as? PostgresFailure, failure.state == "42501" else { return error.message }
        return "\(failure); let the table's owner call \(self.pool.settings.schema).watch_table"
    }

    private func error(_ reason: String, from cause: CacheError? = nil) -> CacheError {
        let message = "the change feed does not watch \(self.name): \(reason)"
        return CacheError(cause?.code ?? .tierUnavailable, message, underlying: cause?.underlying)
    }

    private func step() async throws -> String {
        let call = "cache_watch_v1(\(self.name.sqlLiteral)::pg_catalog.regclass)"
        return try await self.pool.reporting {
            try await self.pool.call(
                PostgresStatement(call, usesPathOfRole: true),
                of: CacheSchema.script,
                priority: .cache
            )
        }.joined()
    }

    /// Returns the name of the table whose partition this is; empty if there is none, and `nil` if the server cannot tell.
    private func nameOfRoot() async -> String? {
        let query = """
            SELECT pg_catalog.concat((
                SELECT relname FROM pg_catalog.pg_class
                WHERE oid OPERATOR(pg_catalog.=) pg_catalog.pg_partition_root(pg_catalog.to_regclass(\(self.name.sqlLiteral)))
            ))
            """
        return try? await self.pool.run(PostgresStatement(query, usesPathOfRole: true), priority: .cache).first
    }
}
