// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
public import HoldfastPostgresClient
import Synchronization

/// A store that keeps locks in tables of PostgreSQL 13 or later, also behind a transaction pooler.
///
/// ```swift
/// try await withLockService(store: PostgresLockStore(url: "postgres://shop@db.internal/shop")) { locks in … }
/// ```
///
/// - Functions in the database follow the rules of `LockTable`, by the clock of the server. The first command installs
///   or migrates them, unless a migration of yours has done so with ``installationSQL(schema:)``.
/// - A command takes one round trip, and commands of many tasks share a transaction.
/// - A grant is on the disk before its reply. A crash can undo a release for which nobody waited; that lock is then held
///   for the rest of its lease, at most a minute.
/// - A transaction of yours that calls `lease.fence`, or runs `SELECT SCHEMA.check(NAME, TOKEN)`, fails unless that
///   grant holds the lock. Otherwise the lock passes to nobody else before the transaction has ended.
/// - A failover to an asynchronous standby can lose the most recent grants. So each reply names its server, and the store
///   signals `serverReplaced` at a new one. While a lock is held, it asks at least once a second.
///   Fencing tokens still grow, because they follow the clock.
///
/// ### The fence
///
/// - `lease.fence` and `fenceAndComplete` send an `INSERT` of no rows that calls a function. `pg_stat_statements` has one
///   entry for all of them, without their contents.
/// - A rollback to an earlier savepoint undoes the check. A read-only transaction cannot make it.
/// - The token of a shared lock or a permit keeps that grant alone: compatible holders can still come.
/// - At `REPEATABLE READ` and `SERIALIZABLE`, the check sees the lease as it was when the transaction began, and can
///   also fail with `40001`.
/// - Renewals go on during the transaction. A downgrade is refused until it has ended.
/// - An upgrade continues the grant, so the holder's own transactions do not delay it. A snapshot from before it still
///   passes with the former token, and keeps the upgraded lock.
/// - A request ends a transaction that keeps a grant which is over, once the session has been silent for as long as the
///   lock was held, from 5 to 30 s. After a release it waits at least a minute. It spares a commit in progress, and a
///   transaction that has also checked a grant that is still valid.
/// - The first waiter polls for the end of the transaction, every 50 ms at first and every 500 ms after some seconds.
/// - So that `holdfast why` can name it, a transaction takes a shared advisory lock for each of the first 16 grants
///   that it checks. One with that many, or from before the migration, is named with "possibly for another lock",
///   and is not ended for a further grant. Neither is a prepared transaction.
///
/// ### Migration
///
/// A migration does not queue behind a long transaction that has read `lock_resources`, and waits at most 100 ms for a
/// short one. A program tries again after 5 s. The SQL of `holdfast sql` tries for about 10 s, or once in a transaction
/// that has written. What a migration adds gets the owner, the writers and the readers of what was there.
///
/// A program compares the installed functions, indexes and rights with its own at its first command, and then once a
/// minute. It mends them if its role may, and otherwise logs a warning. It leaves those of a later version alone.
///
/// While the server hangs, `withLock` keeps its wait limit. Cancellation, `once` and the end of a program wait for
/// their statements, which can take several times the `timeout`.
///
/// Run by a superuser, the SQL gives its objects to the owner of Holdfast's other objects or of the schema.
///
/// ### Rights
///
/// Only `check` and the trigger function `cache_changed_v1` are `SECURITY DEFINER`. They take plain values, and use no
/// name that a caller can influence. Changed rows are read with the rights of their writer. Holdfast's statements ignore
/// the role's `search_path`, except to find the tables of `watching:`.
///
/// ### Connections
///
/// - Of several hosts, the store uses the first that accepts its login and writes. Each has 2 s to connect, and a
///   single host has `timeout` + 1 s. While one is down, the refusal of another counts as an outage.
/// - A login that finds a new server asks the remaining hosts too, and is refused if a second server accepts writes. A
///   running store does not go back to a server with an earlier timeline, unless that is at the same address and all
///   connections have ended, as after a restore.
/// - If a cancelled statement's connection stays silent, one further login ends its backend. If that login hangs too,
///   the next follows after a minute. A program waits up to 2 s for its cancellations when it exits.
/// - A login that the server leaves unanswered cannot be cancelled, and neither can the commit of a killed process.
/// - If another transaction locks a row of Holdfast, other calls wait for 0.2 s once. Calls about that row wait alone,
///   and fail within about twice the `timeout`. The record of finished work is tried until it is written.
/// - Processes that wait for the load of a cache entry sleep until they are notified. Behind a pooler they poll, at
///   first every 10 ms and at last every 250 ms.
public final class PostgresLockStore: LockStore {
    /// The abilities of the store: every mode, for all machines that reach the database.
    public let capabilities = StoreCapabilities(
        name: "postgres",
        scope: .network,
        modes: Set(LockMode.Kind.allCases),
        converts: true,
        showsWaits: true
    ).backdating
    /// The connections.
    public let pool: PostgresPool

    /// How long a blocked renewal keeps back the replies to the others.
    private static let longestWaitOfRenewal: Duration = .milliseconds(250)

    let mailbox: Mailbox
    /// The run of the server that ``identity()`` has last found, and since when it has been the primary.
    let primary = Mutex<(node: String, since: Double)?>(nil)
    let abandonedFences: AbandonedFences
    private let commands: WriteBatcher
    /// Renewals and reads do not queue behind other commands.
    private let renewals: WriteBatcher
    private let reads: PostgresBatcher
    let jobCommands: WriteBatcher

    /// Creates a store without connecting yet.
    ///
    /// - Parameter pool: The connections to the database.
    public init(_ pool: PostgresPool) {
        let mailbox = Mailbox()
        (self.pool, self.mailbox) = (pool, mailbox)
        self.abandonedFences = AbandonedFences(in: pool)
        self.commands = Self.batcher(on: pool, for: mailbox, priority: .lock)
        self.renewals = Self.batcher(on: pool, for: mailbox, priority: .renewal)
        self.jobCommands = Self.jobBatcher(on: pool, for: mailbox)
        self.reads = PostgresBatcher(in: pool, priority: .lock) { batch throws(PostgresFailure) in
            do throws(PostgresFailure) {
                let call = PostgresStatement("lock_read_v2(\(batch.lines.sqlLiteral))")
                    .reportingServer { mailbox.note(server: $0) }
                return try await pool.call(call, of: LockSchema.script, installs: false, turn: batch.turn)
            } catch  where error.isOutdated {
                // Looking migrates nothing, and all tables that still need a migration have this reader.
                return try await pool.query(
                    "SELECT \"\(pool.settings.schema)\".lock_read_v1(\(batch.lines.sqlLiteral))"
                )
            } catch {
                guard error.isNotInstalled, pool.settings.installs else { throw error }
                return Array(repeating: "", count: batch.count)
            }
        }
    }

    /// Creates a store from a URL; see `PostgresPool.init(url:)`.
    ///
    /// - Parameter url: The URL, such as `postgres://shop@db.internal/shop`. Errors never quote it.
    /// - Throws: `LockError` with code `invalidArgument` if the URL is invalid.
    public convenience init(url: String) throws(LockError) { self.init(try PostgresPool(url: url)) }

    /// Returns one statement that creates the tables and functions of locks, or migrates those of an earlier version.
    ///
    /// - Parameter schema: The schema, which is created if it is missing.
    /// - Returns: The statement.
    /// - Throws: `LockError` with code `invalidArgument` if the name of the schema is invalid.
    public static func installationSQL(schema: String = "holdfast") throws(LockError) -> String {
        try LockSchema.script.statement(for: schema)
    }

    // MARK: - Requests

    /// Acquires a lock or joins its queue; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func acquire(_ request: LockRequest) async throws -> AcquireReply {
        try self.capabilities.check(request)
        let reply = try await self.request(LockCommand.acquire(request), of: request.resource).acquired(
            request.resource
        )
        switch reply {
        case .granted(let token):
            self.mailbox.note(token: token, for: request.id)
            self.mailbox.note(lease: request.lease, of: request.id)
        case .waiting(let waiting): self.mailbox.note(waiting, for: request.id)
        case .busy, .finished: self.mailbox.forget(request.id)
        }
        return reply
    }

    /// Renews grants in one transaction; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func renew(_ renewals: [Renewal]) async throws -> [RenewReply] {
        guard renewals.count <= Limits.maximumRenewalBatch else {
            let limit = Limits.maximumRenewalBatch
            throw LockError(.invalidArgument, "\(renewals.count) renewals in one call; the limit is \(limit)")
        }
        guard !renewals.isEmpty else { return [] }
        for renewal in renewals { self.mailbox.note(lease: renewal.lease, of: renewal.key.id) }
        let rows = try await self.reporting {
            try await self.renewals.send(renewals.map(LockCommand.renew), waitingAtMost: Self.longestWaitOfRenewal)
        }
        return try rows.map { try $0.map(LockReply.init)?.renewed() ?? .unknown }
    }

    /// Releases a lock and hands it to the next waiters; see `LockStore`.
    ///
    /// If an open transaction has checked the grant, the lock passes on when that transaction has ended.
    ///
    /// - Throws: `LockError`.
    public func release(_ grant: GrantKey) async throws -> ReleaseReply {
        self.mailbox.noteEnd(of: grant.id)
        // A request that was made meanwhile then does not have to queue.
        return try await self.send(LockCommand.release(grant), goesFirst: true).ended() == .released
            ? .released : .alreadyLost
    }

    /// Withdraws a request, whether it waits or was granted; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func withdraw(_ request: GrantKey) async throws -> WithdrawReply {
        self.mailbox.noteEnd(of: request.id)
        return try await self.send(LockCommand.withdraw(request)).ended()
    }

    /// Changes the mode of a grant; see `LockStore`.
    ///
    /// - Throws: `LockError`; with code `storeRefused` for a downgrade while an open transaction has checked the grant.
    public func convert(_ conversion: Conversion) async throws -> ConvertReply {
        let resource = conversion.key.resource
        let reply = try await self.request(LockCommand.convert(conversion), of: resource).converted(resource)
        switch reply {
        case .converted(let token): self.mailbox.note(token: token, for: conversion.key.id)
        case .waiting(let waiting): self.mailbox.note(waiting, for: conversion.key.id)
        case .busy, .lost: self.mailbox.forget(conversion.key.id)
        }
        return reply
    }

    // MARK: - Operators

    /// Asks the holders of a resource to release it; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func revoke(_ resource: Resource) async throws -> RevokeReply {
        RevokeReply(asked: try await self.send(LockCommand.revoke(resource)).holders(), reached: 0)
    }

    /// Ends all grants of a resource; see `LockStore`.
    ///
    /// If an open transaction has checked a grant, the lock passes on when that transaction has ended.
    ///
    /// - Throws: `LockError`.
    public func forceRelease(_ resource: Resource) async throws -> [Holder] {
        try await self.send(LockCommand.force(resource)).holders()
    }

    /// Returns the holders and waiters of a resource; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func status(of resource: Resource) async throws -> ResourceStatus {
        try await self.read(LockCommand.status(resource)).statuses().first
            ?? ResourceStatus(resource: resource, holders: [], waiters: [])
    }

    /// Returns the status of resources that are not free, ordered by name; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func survey(_ pattern: ResourcePattern, after cursor: SurveyPage.Cursor?) async throws -> SurveyPage {
        let reply = try await self.read(LockCommand.survey(pattern, after: cursor))
        return SurveyPage(
            resources: try reply.statuses().filter { !$0.isFree && pattern.matches($0.resource) },
            next: reply.verdict.isEmpty ? nil : SurveyPage.Cursor(rawValue: reply.verdict)
        )
    }

    /// Returns the status of all resources that the requests of an owner depend on, at one moment; see `LockStore`.
    ///
    /// - Throws: `LockError`.
    public func waits(of owner: OwnerID, for resource: Resource) async throws -> [ResourceStatus] {
        try await self.read(LockCommand.waits(of: owner)).statuses()
    }

    /// Does nothing, because the store knows all waits.
    public func recordWait(of owner: OwnerID, for resource: Resource) async {}

    // MARK: - Signals

    /// Registers a handler for signals; see `LockStore`.
    public func subscribe(_ handler: @escaping @Sendable (StoreSignal) -> Void) -> SignalSubscription {
        self.mailbox.handlers.add(handler)
    }

    /// Fetches signals and removes rows that nobody needs, until the task is cancelled.
    ///
    /// - Throws: `LockError` with code `storeRefused` if the first answer of the server is a refusal, for example of
    ///   the password. A server that cannot be reached is no error.
    public func run() async throws {
        let listener = PostgresListener(to: self.mailbox.name, in: self.pool)
        self.mailbox.attach(listener)
        defer { self.mailbox.detach(listener) }
        var hasAnswered = false
        while !Task.isCancelled {
            let start = ContinuousClock.now
            do {
                _ = try await self.commands.send([])
                hasAnswered = true
            } catch {
                let isFatal = error.isNotInstalled ? !self.pool.settings.installs : error.isRefusal
                if isFatal, !hasAnswered { throw self.error(for: error) }
                // Requests report the outage.
                if !error.isNotInstalled { try? await Task.sleep(for: .milliseconds(250)) }
                // Holders have to meet the next server before others take their locks there.
                if error.endsSession, self.mailbox.hasHolders { continue }
            }
            if self.mailbox.hasMore {
                // The server allows the next sweep after twice the time of the last one, and until then reports no work.
                let rest = self.mailbox.hasWaiting ? .zero : start.duration(to: .now) * 2
                try? await Task.sleep(for: rest + .milliseconds(10))
            } else {
                await listener.wait(isUrgent: self.mailbox.hasWaiting) { self.mailbox.hasHolders }
            }
        }
    }

    // MARK: - Sending

    private static func batcher(on pool: PostgresPool, for mailbox: Mailbox, priority: PostgresPriority)
        -> WriteBatcher
    {
        let trial = "coalesce(holdfast.lock_plain_v2($1, '', 0::bigint), holdfast.lock_apply_v2($1, '', 0::bigint, 1))"
        let commands = BlockedRows.Commands(of: LockSchema.script, trial: trial, row: LockCommand.name)
        return WriteBatcher(avoiding: BlockedRows(of: commands, in: pool, priority: priority)) {
            batch,
            timeout throws(PostgresFailure) in
            let patience = timeout.milliseconds
            // With parameters, a client that falls silent within its statement could keep rows locked.
            let arguments =
                "'\(mailbox.name)', \(mailbox.highestToken)::bigint, '\(patience)', \(batch.lines.sqlLiteral)"
            do throws(PostgresFailure) {
                // A program that only looks at locks creates no tables.
                let rows = try await pool.call(
                    PostgresStatement("lock_run_v2(\(arguments))").reportingServer { mailbox.note(server: $0) },
                    of: LockSchema.script,
                    installs: batch.count > 0,
                    priority: priority,
                    turn: batch.turn
                )
                mailbox.deliver(rows.last ?? "")
                return rows
            } catch {
                if !error.isNotInstalled, !error.isLockTimeout { mailbox.note(error) }
                throw error
            }
        }
    }

    func send(_ command: String, goesFirst: Bool = false) async throws -> LockReply {
        try await self.reporting { LockReply(try await self.commands.send([command], goesFirst: goesFirst)[0]) }
    }

    /// Sends a command that holders can block, and sends it again if a transaction of a dead holder had to be ended.
    private func request(_ command: String, of resource: Resource) async throws -> LockReply {
        let reply = try await self.send(command)
        guard reply.isBlocked, await self.abandonedFences.end(of: try reply.holders(), on: resource) else {
            return reply
        }
        return try await self.send(command)
    }

    private func read(_ command: String) async throws -> LockReply {
        try await self.reporting { LockReply(try await self.reads.send([command])[0]) }
    }

    /// Does work with the database, and throws its failure as that of a lock.
    private func reporting<Reply>(_ work: () async throws -> Reply) async throws -> Reply {
        do { return try await work() } catch let failure as PostgresFailure { throw self.error(for: failure) }
    }

    func error(for failure: PostgresFailure) -> LockError {
        LockError(
            failure.isRefusal ? .storeRefused : .storeUnavailable,
            self.pool.message(for: failure),
            underlying: failure
        )
    }
}

extension PostgresLockStore: RateLimitingStore {
    /// Takes permits of a rate limit by the clock of the server; see `RateLimitingStore`.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to the capacity of the limit.
    ///   - resource: The name.
    ///   - limit: The limit.
    /// - Returns: The decision.
    /// - Throws: `LockError`.
    public func takePermits(
        _ permits: Int,
        of resource: Resource,
        within limit: RateLimit
    ) async throws -> RateLimitDecision {
        try limit.check(permits)
        let reply = try await self.send(LockCommand.permits(permits, of: resource, within: limit))
        return limit.decision(on: permits, isAllowed: reply.verdict == "allowed", used: try reply.number())
    }
}
