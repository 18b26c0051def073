// SPDX-License-Identifier: Apache-2.0

import Fluent
import FluentPostgresDriver
import HoldfastTestSupport
import HoldfastVapor
import HoldfastViews
import Testing
import VaporTesting

@Suite("A transaction ends when its connection closes or its task is cancelled", .timeLimit(.minutes(5)))
struct TransactionEndTests {
    enum Kind: CaseIterable { case fenced, once, request, dedicated, loader, plain, migration }
    enum Moment: CaseIterable { case query, beforeQuery, commit, rollback }
    enum Borrower: CaseIterable { case fluent, sql, postgres, dedicated }

    /// Four checks of a borrowed connection.
    private static let timeToNotice = Duration.seconds(1)
    /// A query by which a test finds its session.
    private static let mark = "SELECT 42"

    private let shop: Shop

    init() async throws {
        self.shop = try await Shop()
        try await self.shop.server.execute(
            """
            CREATE TABLE slow_commit (n int);
            CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NULL; END';
            CREATE CONSTRAINT TRIGGER wait AFTER INSERT ON slow_commit INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION wait();
            GRANT ALL ON slow_commit TO PUBLIC
            """
        )
    }

    /// Runs one transaction of a kind under the lock `work`, or under the key of a request.
    private func transact(
        _ kind: Kind,
        in app: Application,
        work: @escaping @Sendable (any Database) async throws -> Void
    )
        async throws
    {
        let locks = app.holdfast.locks
        switch kind {
        case .fenced: try await locks.withLock("work") { try await app.db.transaction(fencedBy: $0, work) }
        case .once:
            try await locks.once("work", keptFor: .seconds(60)) { try await app.db.transaction(completing: $0, work) }
        case .dedicated:
            try await locks.withLock("work") { _ in try await app.withDedicatedDB { try await $0.transaction(work) } }
        case .loader: try await locks.withLock("work") { _ in try await app.loaderDB.transaction(work) }
        case .plain: try await locks.withLock("work") { _ in try await app.db.transaction(work) }
        case .migration: try await app.withMigrationLock { try await app.db.transaction(work) }
        case .request:
            let request = Request(
                application: app,
                method: .POST,
                headers: ["Idempotency-Key": "a"],
                on: app.eventLoopGroup.any()
            )
            let handler = AsyncBasicResponder { request in
                try await request.db.transaction(completing: request) { db in
                    try await work(db)
                    return "paid"
                }
            }
            _ = try await IdempotencyMiddleware(app.holdfast) { _ in "" }.respond(to: request, chainingTo: handler)
        }
    }

    /// Borrows a connection without a transaction, sends ``mark``, and then runs work.
    private func borrow(by borrower: Borrower, in app: Application, work: @escaping @Sendable () async -> Void)
        async throws
    {
        let mark = SQLQueryString(Self.mark)
        let markAndWork: @Sendable (any Database) async throws -> Void = { db in
            try await db.run(sql: Self.mark)
            await work()
        }
        switch borrower {
        case .fluent: try await app.db.withConnection(markAndWork)
        case .dedicated: try await app.withDedicatedDB { try await $0.withConnection(markAndWork) }
        case .sql:
            try await #require(app.db as? any SQLDatabase).withSession { session in
                try await session.raw(mark).run()
                await work()
            }
        case .postgres:
            try await #require(app.db as? any PostgresDatabase).withConnection { connection in
                connection.eventLoop.makeFutureWithTask {
                    try await connection.sql().raw(mark).run()
                    await work()
                }
            }.get()
        }
    }

    /// Starts work, and returns its error after something has happened to it; a hang fails the test.
    private func error(
        of work: @escaping @Sendable () async throws -> Void,
        after event: (Task<Void, Never>) async throws -> Void
    )
        async throws -> (any Error)?
    {
        let errors = Collector<(any Error)?>()
        let task = Task {
            do {
                try await work()
                errors.append(nil)
            } catch {
                errors.append(error)
            }
        }
        try await event(task)
        try await eventually("the transaction has not ended", within: .seconds(30)) { !errors.values.isEmpty }
        return try #require(errors.values.first)
    }

    private func awaitSleep() async throws {
        try await eventually {
            try await !self.shop.server.execute("SELECT pid FROM pg_stat_activity WHERE wait_event = 'PgSleep'").isEmpty
        }
    }

    @Test(arguments: Kind.allCases, Moment.allCases)
    func `the server ends the session, and the next transaction commits`(kind: Kind, moment: Moment) async throws {
        try await self.shop.withApp { app in
            let sessions = Collector<String>()
            let isGone = Collector<Bool>()
            let error = try await self.error {
                try await self.transact(kind, in: app) { db in
                    try await db.pay()
                    sessions.append(try #require(await db.text(of: "pg_backend_pid()")))
                    switch moment {
                    case .query: try await db.run(sql: "SELECT pg_sleep(600)")
                    case .commit: try await db.run(sql: "INSERT INTO slow_commit VALUES (1)")
                    case .beforeQuery, .rollback:
                        try await eventually { !isGone.values.isEmpty }
                        if moment == .rollback { throw Abort(.badGateway) }
                        try await db.pay()
                    }
                }
            } after: { _ in
                try await eventually { !sessions.values.isEmpty }
                if moment == .query || moment == .commit { try await self.awaitSleep() }
                try await self.shop.server.execute("SELECT pg_terminate_backend(\(sessions.values[0]), 10000)")
                isGone.append(true)
            }
            #expect(error != nil && !(error is CancellationError))
            try await self.transact(kind, in: app) { try await $0.pay() }
        }
        #expect(try await self.shop.payments == 1)
    }

    @Test(arguments: [Kind.fenced, .once, .request])
    func `a closed connection cancels the pause of fenced work`(kind: Kind) async throws {
        try await self.shop.withApp { app in
            let isPausing = Collector<Bool>()
            let error = try await self.error {
                try await self.transact(kind, in: app) { db in
                    try await db.pay()
                    isPausing.append(true)
                    try await Task.sleep(for: .seconds(600))
                }
            } after: { _ in
                try await eventually { !isPausing.values.isEmpty }
                try await self.shop.endTransactions()
            }
            #expect((error as? any DatabaseError)?.isConnectionClosed == true)
            try await self.transact(kind, in: app) { try await $0.pay() }
        }
        #expect(try await self.shop.payments == 1)
    }

    @Test(arguments: [Kind.fenced, .plain])
    func `a query of PostgresKit throws after the connection has closed`(kind: Kind) async throws {
        try await self.shop.withApp { app in
            let error = try await self.error {
                try await self.transact(kind, in: app) { db in
                    try await db.pay()
                    try await self.shop.endTransactions()
                    try? await Task.sleep(for: Self.timeToNotice)
                    try await #require(db as? any PostgresDatabase).sql().raw("SELECT 1").run()
                }
            } after: { _ in
            }
            #expect((error as? any DatabaseError)?.isConnectionClosed == true)
            try await self.transact(kind, in: app) { try await $0.pay() }
        }
    }

    @Test func `a closed connection cancels a session inside fenced work`() async throws {
        try await self.shop.withApp { app in
            let error = try await self.error {
                try await self.transact(.fenced, in: app) { db in
                    try await #require(db as? any SQLDatabase).withSession { _ in
                        try await self.shop.endTransactions()
                        try await Task.sleep(for: .seconds(600))
                    }
                }
            } after: { _ in
            }
            #expect(error != nil)
        }
    }

    @Test(arguments: Kind.allCases, [false, true])
    func `a transaction and its lock last until a closure that ignores their end returns`(kind: Kind, isCancelled: Bool)
        async throws
    {
        try await self.shop.withApp { app in
            let error = try await ClosureContract.check(cancelling: isCancelled) { closure in
                try await self.transact(kind, in: app) { db in
                    try await db.pay()
                    await closure.sleep()
                }
            } end: {
                if !isCancelled { try await self.shop.endTransactions() }
                try await Task.sleep(for: Self.timeToNotice)
                #expect(try await self.shop.locksHeld(in: app) == 1)
            }
            #expect(isCancelled || error != nil)
        }
    }

    @Test(arguments: Borrower.allCases)
    func `a closure whose queries are done succeeds although its connection has closed`(borrower: Borrower) async throws
    {
        try await self.shop.withApp { app in
            let error = try await ClosureContract.check { closure in
                try await self.borrow(by: borrower, in: app) { await closure.sleep() }
            } end: {
                try await self.shop.endSessions(where: "query = '\(Self.mark)'")
                try await Task.sleep(for: Self.timeToNotice)
            }
            #expect(error == nil)
            try await app.db.pay()
        }
    }

    @Test(arguments: [(Kind.fenced, false), (.fenced, true), (.once, false), (.once, true), (.dedicated, false)])
    func `cancelled work stops at its next query, or loses its connection in a long one`(kind: Kind, isLong: Bool)
        async throws
    {
        try await self.shop.withApp { app in
            let queries = Collector<Bool>()
            let error = try await self.error {
                try await self.transact(kind, in: app) { db in
                    while true {
                        try await db.pay()
                        queries.append(true)
                        if isLong { try await db.run(sql: "SELECT pg_sleep(600)") }
                    }
                }
            } after: { task in
                try await eventually { !queries.values.isEmpty }
                if isLong { try await self.awaitSleep() }
                task.cancel()
            }
            #expect(error is CancellationError)
            try await self.transact(kind, in: app) { try await $0.pay() }
        }
        #expect(try await self.shop.payments == 1)
    }

    @Test func `a statement without a fence has ended when its cancelled work does`() async throws {
        try await self.shop.withApp { app in
            _ = try await self.error {
                try await app.withDedicatedDB { try await $0.run(sql: "INSERT INTO payment SELECT 1 FROM pg_sleep(5)") }
            } after: { task in
                try await self.awaitSleep()
                task.cancel()
            }
            #expect(try await self.shop.payments == 1)
        }
    }

    @Test func `a job that reaches its time limit in a long statement has timed out`() async throws {
        try await self.shop.withApp { app in
            try app.holdfast.schedule("slow", every: .cron("0 3 1 1 *"), options: .init(atMost: .seconds(3))) { run in
                try await app.db.transaction(completing: run) { try await $0.run(sql: "SELECT pg_sleep(600)") }
            }
            try await app.asyncBoot()
            let locks = app.holdfast.locks
            try await eventually { try await !locks.jobs().isEmpty }
            _ = try await JobControl(of: "slow", on: locks).run(isRetry: false)
            try await eventually(within: .seconds(90)) {
                try await locks.jobs().first?.record.run?.outcome == .timedOut
            }
            #expect(try await locks.jobs().first?.record.run?.error != nil)
        }
    }

    @Test func `a rollback that gets no answer gives up its connection`() async throws {
        try await self.shop.withApp { app in
            let sessions = Collector<Int32>()
            defer { for session in sessions.values { kill(session, SIGCONT) } }
            let error = try await self.error {
                try await app.withDedicatedDB { connection in
                    try await connection.transaction { db in
                        sessions.append(try #require(await db.text(of: "pg_backend_pid()").flatMap { Int32($0) }))
                        kill(sessions.values[0], SIGSTOP)
                        throw Abort(.badGateway)
                    }
                }
            } after: { _ in
            }
            #expect((error as? Abort)?.status == .badGateway)
        }
    }

    @Test func `the database of the work has all conformances of Fluent's`() async throws {
        try await self.shop.withApp { app in
            try await self.transact(.fenced, in: app) { db in
                #expect(db.inTransaction && db is any TransactionControlDatabase)
                _ = try await #require(db as? any PostgresDatabase).simpleQuery("INSERT INTO payment VALUES (1)").get()
                try await #require(db as? any SQLDatabase).withSession {
                    try await $0.raw("INSERT INTO payment VALUES (1)").run()
                }
                try await db.transaction { try await $0.pay() }
            }
        }
        #expect(try await self.shop.payments == 3)
    }

    @Test(arguments: [nil, "memory:"], [Kind.once, .request])
    func `work that throws after its commit is not repeated`(store: String?, kind: Kind) async throws {
        try await self.shop.withApp(store: store) { app in
            try app.grouped(IdempotencyMiddleware(app.holdfast) { _ in "" }).post("pay") { request -> Response in
                _ = try await request.db.transaction(completing: request) { db in
                    try await db.pay()
                    return "paid"
                }
                throw Abort(.badGateway)
            }
            for _ in 0..<2 where kind == .request {
                #expect(
                    try await app.testing().sendRequest(.POST, "pay", headers: ["Idempotency-Key": "a"]).status == .ok
                )
            }
            for _ in 0..<2 where kind == .once {
                _ = try? await app.holdfast.locks.once("work", keptFor: .seconds(60)) { lease in
                    try await app.db.transaction(completing: lease) { try await $0.pay() }
                    throw Abort(.badGateway)
                }
            }
        }
        #expect(try await self.shop.payments == 1)
    }
}
