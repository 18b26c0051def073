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

    @Test(arguments: ["expiry", "release", "force"])
    func `nobody takes over before the commit`(end: String) async throws {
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

    @Test func `a downgrade lets no reader in before the commit`() async throws {
        _ = try await self.user.send("BEGIN")
        #expect(await self.check() == "00000")
        let downgrade = Conversion(self.held.key, to: .shared)
        await #expect(throws: LockError.self) { try await self.store.convert(downgrade) }
        _ = try await self.user.send("COMMIT")
        #expect(try await self.store.convert(downgrade) == .converted(self.token))
    }

    @Test(arguments: ["REPEATABLE READ", "SERIALIZABLE"])
    func `an old snapshot passes after a renewal, and not after a release`(level: String) async throws {
        let begin = "BEGIN ISOLATION LEVEL \(level); SELECT 1"
        _ = try await self.user.send(begin)
        _ = try await self.store.renew([Renewal(key: self.held.key, lease: .seconds(600))])
        #expect(await self.check() == "00000")
        _ = try await self.user.send("COMMIT")
        _ = try await self.user.send(begin)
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
