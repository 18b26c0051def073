// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("holdfast.check in the user's transaction", .timeLimit(.minutes(15)))
final class FenceTests: Sendable {
    private let schema = SharedServers.uniqueName()
    private let server: PostgresServer
    private let store: PostgresLockStore
    /// The user's own connection.
    private let user: LibpqSession
    private let held = Make.request("x", lease: .seconds(600))
    private let token: FencingToken

    init() async throws {
        self.server = try await SharedServers.postgres.value
        self.store = try PostgresLockStore(url: await PostgresRoute.direct.url(schema: self.schema))
        self.token = try #require(try await self.store.acquire(self.held).token)
        self.user = try await self.server.session(as: PostgresServer.role)
    }

    deinit { self.user.close() }

    /// Returns the SQLSTATE of a check.
    private func check(_ name: String = "x", token: FencingToken? = nil, on session: LibpqSession? = nil) async
        -> String
    {
        do {
            _ = try await (session ?? self.user).send(
                #"SELECT "\#(self.schema)".check('\#(name)', \#(token ?? self.token))"#
            )
            return "00000"
        } catch {
            return error.state
        }
    }

    @Test func `only the token of a grant that holds its lock passes`() async throws {
        #expect(await self.check() == "00000")
        #expect(await self.check("y") == "HF001")
        #expect(await self.check(token: FencingToken(rawValue: self.token.rawValue + 1)) == "HF001")
        _ = try await self.store.release(self.held.key)
        #expect(await self.check() == "HF001")
    }

    @Test func `a lease that is over fails although nobody has taken the lock`() async throws {
        _ = try await self.store.renew([Renewal(key: self.held.key, lease: .milliseconds(1))])
        try await eventually { await self.check() == "HF001" }
    }

    @Test(arguments: ["expiry", "release", "force"], [false, true])
    func `nobody takes over before the commit`(end: String, wasContended: Bool) async throws {
        if wasContended { #expect(try await self.store.acquire(Make.request("x", contention: .fail)).isBusy) }
        _ = try await self.user.send("BEGIN")
        #expect(await self.check() == "00000")
        let renewal = Renewal(key: self.held.key, lease: end == "expiry" ? .milliseconds(1) : .seconds(600))
        #expect(try await self.store.renew([renewal]) == [.renewed(revokeRequested: false)])
        if end == "release" { #expect(try await self.store.release(self.held.key) == .released) }
        if end == "force" { #expect(try await self.store.forceRelease("x").map { $0.note != nil } == [true]) }
        let next = Make.request("x", lease: .seconds(600))
        try await eventually { try await self.store.acquire(next).queued?.blockers.first?.remaining == .zero }
        #expect(try await self.store.acquire(next).queued?.checkAfter ?? .seconds(1) < .seconds(1))
        #expect(try await self.store.renew([renewal]) == [.lost(.expired)])
        #expect(try await self.store.acquire(self.held) == .finished)
        #expect(try await self.store.acquire(next).queued?.blockers.first?.note?.contains("open transaction") == true)
        try await eventually {
            _ = try await self.store.acquire(next)
            return try await self.store.status(of: "x").holders.map(\.fencingToken) == [self.token]
        }

        _ = try await self.user.send("COMMIT")
        #expect(try await self.store.acquire(next).token ?? .zero > self.token)
        #expect(try await self.store.forceRelease("x").map(\.note) == [nil])
    }

    @Test(arguments: ["expiry", "release"])
    func `the status and a refusal name the transaction, for as long as it is open`(end: String) async throws {
        let bystander = try await self.server.session()
        defer { bystander.close() }
        let other = try await self.store.acquire(Make.request("y", lease: .seconds(600))).token
        _ = try await bystander.send("BEGIN")
        #expect(await self.check("y", token: other, on: bystander) == "00000")
        let pid = try await self.user.send(
            "SET application_name = billing; BEGIN; SAVEPOINT s; SELECT pg_backend_pid()"
        )[0]
        #expect(await self.check() == "00000")
        _ = try await self.user.send("RELEASE s")
        if end == "release" { _ = try await self.store.release(self.held.key) }
        _ = try await self.store.renew([Renewal(key: self.held.key, lease: .milliseconds(1))])

        let name = "an open transaction (PostgreSQL pid \(pid), role app, application billing)"
        try await eventually { try await self.store.status(of: "x").holders.first?.note?.contains(name) == true }
        #expect(try await self.store.survey(.all, after: nil).resources.map(\.resource) == ["x", "y"])
        #expect(try await self.store.acquire(Make.request("x")).queued?.blockers.first?.name.contains(name) == true)
        _ = try await self.user.send("COMMIT")
        #expect(try await self.store.status(of: "x").holders == [])
    }

    @Test func `polls behind a fence write no rows`() async throws {
        _ = try await self.user.send("BEGIN")
        #expect(await self.check() == "00000")
        _ = try await self.store.release(self.held.key)
        let polls = ["t", "t", "f"].map { queues in
            let fields = "\(Make.request("x").id.secret)\texclusive\t1000000\t\(queues)\t600000000\t1\t0\t0\tf\t\to\to"
            return #"SELECT "\#(self.schema)".lock_apply_v2(\#("acquire\tx\t\(fields)".sqlLiteral), 'me', 0, 1);"#
        }.joined()
        let writes = "SELECT sum(n_tup_ins + n_tup_upd + n_tup_del) FROM pg_stat_xact_user_tables"
        #expect(try await self.server.execute(polls + polls + writes) != ["0"])
        #expect(try await self.server.execute(polls + polls + writes) == ["0"])
    }

    @Test func `a transaction with many checks takes few advisory locks, and is still named`() async throws {
        let pid = try await self.user.send("BEGIN; SELECT pg_backend_pid()")[0]
        for number in 0..<20 {
            let token = try await self.store.acquire(Make.request("\(number)", lease: .seconds(600))).token
            #expect(await self.check("\(number)", token: token) == "00000")
        }
        #expect(await self.check() == "00000")
        let count = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = \(pid)"
        #expect(try await self.server.execute(count) == ["16"])
        _ = try await self.store.release(self.held.key)
        #expect(try await self.store.status(of: "x").holders.first?.note?.contains("pid \(pid),") == true)
        #expect(try await self.store.status(of: "x").holders.first?.note?.contains("possibly for another") == true)
    }

    @Test func `a token is a bigint`() async throws {
        #expect(try await self.user.send("SELECT \(self.token.int64Value)::bigint") == [self.token.description])
        #expect(FencingToken(rawValue: .max).int64Value == .max)
    }

    @Test func `a downgrade lets no reader in before the commit`() async throws {
        _ = try await self.user.send("BEGIN")
        #expect(await self.check() == "00000")
        let downgrade = Conversion(self.held.key, to: .shared)
        await #expect(throws: LockError.self) { try await self.store.convert(downgrade) }
        _ = try await self.user.send("COMMIT")
        #expect(try await self.store.convert(downgrade) == .converted(self.token))
    }

    @Test(arguments: ["REPEATABLE READ", "SERIALIZABLE"], [0, 1, 2])
    func `an old snapshot passes after a renewal, and not after a release`(level: String, contendedIn: Int) async throws
    {
        let begin = "BEGIN ISOLATION LEVEL \(level); SELECT 1"
        _ = try await self.user.send(begin)
        if contendedIn == 1 { _ = try await self.store.acquire(Make.request("x", contention: .fail)) }
        _ = try await self.store.renew([Renewal(key: self.held.key, lease: .seconds(600))])
        #expect(await self.check() == "00000")
        _ = try await self.user.send("COMMIT")
        _ = try await self.user.send(begin)
        if contendedIn == 2 { _ = try await self.store.acquire(Make.request("x", contention: .fail)) }
        _ = try await self.store.release(self.held.key)
        #expect(await self.check() == "40001")
    }

    @Test func `a role that may only use the schema can check, and can do nothing else`() async throws {
        let role = "checker\(UInt32.random(in: 0 ... .max))"
        try await self.server.addRole(role)
        try await self.server.execute(#"GRANT USAGE ON SCHEMA "\#(self.schema)" TO \#(role)"#)
        let session = try await self.server.session(as: role)
        defer { session.close() }
        #expect(await self.check(on: session) == "00000")
        let store = try PostgresLockStore(url: self.server.url(as: role) + "&schema=\(self.schema)")
        let error = try await #require(throws: LockError.self) { try await store.forceRelease("x") }
        #expect(error.code == .storeRefused && error.message.contains("--grant"))
    }
}
