// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Synchronization
import Testing

/// What the contract cannot know of this store. Names in brackets are public reports about other libraries.
@Suite("Locks beside other users of the database", .timeLimit(.minutes(15)))
struct StoreTests {
    private let schema = "s\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer
    private let url: String

    init() async throws {
        self.server = try await SharedServers.postgres.value
        self.url = try await PostgresRoute.direct.url(schema: self.schema)
    }

    private func otherDriver(as role: String, count: @escaping @Sendable () -> Void = {}) throws -> PostgresLockStore {
        var settings = PostgresSettings()
        (settings.schema, settings.timeout) = (self.schema, .seconds(60))
        return PostgresLockStore(
            try PostgresPool(name: "shop", settings: settings) {
                OtherDriver(try await self.server.session(as: role)) { _ in count() }
            }
        )
    }

    private func rows(in tables: String...) async throws -> Int? {
        let sum = tables.map { "(SELECT count(*) FROM \(self.schema).lock_\($0))" }.joined(separator: " + ")
        return Int(try await self.server.execute("SELECT \(sum)")[0])
    }

    /// Lets contenders with a store each increase a counter under one lock.
    private static func contend(_ count: Int, at url: String) async throws {
        let inside = Mutex(0)
        let total = Mutex(0)
        let pool = try PostgresPool(url: url + "&listen=no")
        try await withThrowingDiscardingTaskGroup { group in
            for _ in 0..<count {
                group.addTask { @Sendable in
                    try await withLockService(store: PostgresLockStore(pool)) { locks in
                        try await locks.withLock("x", lease: .seconds(600)) { _ in
                            #expect(
                                inside.withLock {
                                    $0 += 1
                                    return $0
                                } == 1
                            )
                            await Task.yield()
                            inside.withLock { $0 -= 1 }
                            total.withLock { $0 += 1 }
                        }
                    }
                }
            }
        }
        #expect(total.withLock { $0 } == count)
    }

    @Test("A hundred contenders get no error (pglock 29)")
    func hundred() async throws { try await Self.contend(100, at: await PostgresRoute.pooled.url()) }

    @Test("The defaults of the role do not matter (ShedLock 364)")
    func serializable() async throws {
        let role = "strict\(UInt32.random(in: 0 ... .max))"
        try await self.server.addRole(role)
        let defaults = [
            "default_transaction_isolation = serializable", "standard_conforming_strings = off", "search_path = ''",
            "timezone = 'America/New_York'",
        ]
        try await self.server.execute(
            "GRANT CREATE ON DATABASE shop TO \(role)" + defaults.map { "; ALTER ROLE \(role) SET \($0)" }.joined()
        )
        let url = self.server.url(as: role) + "&schema=\(self.schema)"
        try await Self.contend(16, at: url)
        let name: Resource = #"\'); DROP TABLE x; --"#
        let store = try PostgresLockStore(url: url)
        #expect(try await store.acquire(Make.request(name, lease: .seconds(600), label: name.name)).token != nil)
        #expect(
            try await store.survey(ResourcePattern(#"\'*"#), after: nil).resources.first?.holders.first?.owner?.label
                == name.name
        )
        // A driver that leaves the level as it is gets an error, and no lock.
        let error = await #expect(throws: LockError.self) {
            try await self.otherDriver(as: role).acquire(Make.request("y"))
        }
        #expect(error?.message.contains("READ COMMITTED") == true)
    }

    @Test("A busy lock leaves the caller's transaction alone (symfony 63967)")
    func busyInTransaction() async throws {
        let store = try PostgresLockStore(url: self.url)
        _ = try await store.acquire(Make.request("x", lease: .seconds(600)))
        let user = try await self.server.session(as: PostgresServer.role)
        defer { user.close() }
        _ = try await user.send("BEGIN; CREATE TABLE \(self.schema).mine AS SELECT 1")
        #expect(try await store.acquire(Make.request("x", contention: .fail)).isBusy)
        #expect(try await user.send("COMMIT; TABLE \(self.schema).mine") == ["1"])
    }

    @Test("Neither the first use nor a refusal is logged by the server (symfony 62667)")
    func quietLog() async throws {
        let store = try PostgresLockStore(url: self.url)
        #expect(try await store.status(of: "x").isFree)
        try await Self.contend(4, at: self.url)
        for _ in 0..<20 { _ = try await store.acquire(Make.request("x", lease: .seconds(600), contention: .fail)) }
        #expect(self.server.log.contains("ready to accept connections") && !self.server.log.contains(self.schema))
    }

    @Test func `a notification of another role takes no lock away`() async throws {
        try await withLockService(store: PostgresLockStore(url: self.url)) { locks in
            try await locks.withLock("x", lease: .seconds(600)) { lease in
                let client = try await self.server.execute("SELECT client FROM \(self.schema).lock_resources")[0]
                try await eventually {
                    try await !self.server.execute(
                        "SELECT 1 FROM pg_stat_activity WHERE query = 'LISTEN \"\(client)\"'"
                    ).isEmpty
                }
                try await self.server.execute("SELECT pg_notify('\(client)', E'force\\t\(lease.grant.id.secret)\\t0')")
                try await lease.renew()
            }
        }
    }

    @Test func `a command is one statement, tasks share statements, and another driver can send them`() async throws {
        let statements = Mutex(0)
        let store = try self.otherDriver(as: PostgresServer.role) { statements.withLock { $0 += 1 } }
        _ = try await store.acquire(Make.request("first"))
        statements.withLock { $0 = 0 }
        let requests = (0..<500).map { Make.request("\($0)", lease: .seconds(600)) }
        _ = try await store.acquire(requests[0])
        _ = try await store.renew(requests.map { Renewal(key: $0.key, lease: $0.lease) })
        #expect(statements.withLock { $0 } == 2)
        try await withThrowingDiscardingTaskGroup { group in
            for request in requests { group.addTask { _ = try await store.acquire(request) } }
        }
        #expect(statements.withLock { $0 } < 500)
        #expect(try await store.survey(.all, after: nil).resources.count == 501)
    }

    @Test func `rows go away, and tokens stay above theirs whatever the clock says`() async throws {
        let store = try PostgresLockStore(url: self.url)
        let (released, kept) = (Make.request("released"), Make.request("kept", lease: .seconds(600)))
        for request in [released, kept, Make.request("dead", lease: .seconds(600))] {
            _ = try await store.acquire(request)
        }
        _ = try await store.release(released.key)
        _ = try await store.revoke("dead")
        _ = try await store.takePermits(1, of: "rate", within: RateLimit(1000, per: .seconds(1), burst: 0))
        // A minute passes, and the clock was far ahead when one of the tokens was made.
        let (past, high) = ("now() - interval '1 minute'", 1 << 52)
        try await self.server.execute(
            """
            SET search_path = \(self.schema);
            UPDATE lock_requests SET expires = \(past) WHERE name = 'dead';
            UPDATE lock_resources SET due = \(past) WHERE name = 'dead';
            UPDATE lock_resources SET token = \(high) WHERE name = 'released';
            UPDATE lock_resources SET sweep_at = \(past), now = \(past);
            UPDATE lock_ended SET sweep_at = \(past);
            UPDATE lock_state SET sweep_at = \(past)
            """
        )
        try await withLockService(store: store) { _ in
            try await eventually { try await self.rows(in: "resources", "requests", "ended", "signals") == 1 }
        }
        #expect(try await store.release(kept.key) == .released)
        #expect(
            try await PostgresLockStore(url: self.url).acquire(Make.request("released")).token?.rawValue ?? 0 > high
        )
    }

    @Test(arguments: [(LockMode.exclusive, "lock_resources"), (.shared, "lock_requests")])
    func `a renewal changes no index`(mode: LockMode, table: String) async throws {
        let store = try PostgresLockStore(url: self.url)
        let held = Make.request("x", mode: mode, lease: .seconds(600))
        _ = try await store.acquire(held)
        let size = "SELECT pg_total_relation_size('\(self.schema).\(table)')"
        let before = try await self.server.execute(size)
        let hot = "SELECT pg_stat_get_xact_tuples_hot_updated('\(self.schema).\(table)'::regclass)"
        let renew = "SELECT \(self.schema).lock_run_v2('me', 0, '0', E'renew\\tx\\t\(held.id.secret)\\t600000000')"
        #expect(try await self.server.execute("\(renew); \(renew); \(hot)") == ["2"])
        #expect(try await self.server.execute(size) == before)
    }
}
