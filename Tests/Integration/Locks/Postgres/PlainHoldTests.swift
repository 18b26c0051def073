// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("An exclusive lock that nobody else wants", .timeLimit(.minutes(15)))
struct PlainHoldTests {
    private let schema = "p\(UInt64.random(in: 0 ... .max))"
    private let server: PostgresServer
    private let store: PostgresLockStore
    private let held = Make.request("x", lease: .seconds(600))

    /// Leaves the row of the name `x`, which no sweep removes.
    init() async throws {
        self.server = try await SharedServers.postgres.value
        self.store = try PostgresLockStore(url: await PostgresRoute.direct.url(schema: self.schema))
        try await self.server.execute(
            PostgresLockStore.installationSQL(schema: self.schema)
                + "INSERT INTO \(self.schema).lock_resources (name, sweep_at) VALUES ('x', 'infinity')",
            as: PostgresServer.role
        )
    }

    private func call(_ commands: String) -> String {
        "\(self.schema).lock_run_v2('me', 0, '0', \(commands.sqlLiteral))"
    }

    /// Asks for a lock in one statement that waits for rows without a limit, where the store would soon begin to poll.
    private func acquireAfterWait(_ request: LockRequest) async throws -> String {
        let command = "acquire\t\(request.resource.name)\t\(request.id.secret)\t\(request.mode)\t600000000"
        let call = self.call(command + "\tf\t0\t1\t0\t0\tf\t\t\(request.owner.line)")
        return try await self.server.execute("SELECT \(call)", as: PostgresServer.role)[0]
    }

    @Test func `it stays in one row through renewals, reads and sweeps`() async throws {
        let token = try await self.store.acquire(self.held).token
        _ = try await self.store.renew([Renewal(key: self.held.key, lease: .seconds(900))])
        try await self.sweep()
        let holder = try #require(try await self.store.status(of: "x").holders.first)
        #expect(holder.fencingToken == token && holder.owner == self.held.owner)
        #expect(holder.remaining ?? .zero > .seconds(600))
        #expect(try await self.server.execute("TABLE \(self.schema).lock_requests") == [])
    }

    @Test(arguments: [false, true])
    func `a late copy is refused, however many holds have followed`(isSwept: Bool) async throws {
        let requests = (0..<20).map { _ in Make.request("x", lease: .seconds(600)) }
        for request in requests {
            #expect(try await self.store.acquire(request).token != nil)
            #expect(try await self.store.release(request.key) == .released)
        }
        if isSwept { try await self.sweep() }
        for request in requests.reversed() { #expect(try await self.store.acquire(request) == .finished) }
    }

    @Test(arguments: ["x", "new"] as [Resource])
    func `a late copy that waits for its own withdrawal is refused`(name: Resource) async throws {
        let (request, other) = (Make.request(name), try await self.server.session())
        defer { other.close() }
        let withdrawal = self.call("withdraw\t\(name.name)\t\(request.id.secret)")
        let pid = try await other.send("BEGIN; SELECT pg_backend_pid() FROM \(withdrawal)")[0]
        async let reply = self.acquireAfterWait(request)
        try await self.server.waitUntilSession(pid, blocks: "acquire")
        _ = try await other.send("COMMIT")
        #expect(try await reply == "finished")
    }

    @Test(arguments: [LockMode.exclusive, .shared])
    func `a lease counts from the end of a wait for the row (ShedLock 3577)`(mode: LockMode) async throws {
        let other = try await self.server.session()
        defer { other.close() }
        let table = "\(self.schema).lock_resources"
        let pid = try await other.send("BEGIN; SELECT pg_backend_pid() FROM \(table) FOR UPDATE")[0]
        async let reply = self.acquireAfterWait(Make.request("x", mode: mode))
        try await self.server.waitUntilSession(pid, blocks: "acquire")
        let end = try await other.send("SELECT clock_timestamp() FROM pg_sleep(0.002); COMMIT")[0]
        #expect(try await reply.hasPrefix("granted"))
        let expiry = mode == .exclusive ? "due FROM \(table)" : "expires FROM \(self.schema).lock_requests"
        #expect(try await self.server.execute("SELECT '\(end)'::timestamptz + '600 s' < \(expiry)") == ["t"])
    }

    @Test(arguments: ["alone", "long lease", "waiter", "beside another command"])
    func `only a release alone, with a short lease, goes without the disk`(situation: String) async throws {
        let request = Make.request("x", lease: .seconds(situation == "long lease" ? 600 : 60))
        _ = try await self.store.acquire(request)
        if situation == "waiter" { _ = try await self.store.acquire(self.held) }
        let commands = "release\tx\t\(request.id.secret)" + (situation.hasPrefix("beside") ? "\nforce\ta" : "")
        let call = self.call(commands)
        let level = try await self.server.execute(
            "SET synchronous_commit = local; SELECT \(call); SHOW synchronous_commit"
        )
        #expect(level == [situation == "alone" ? "off" : "on"])
    }

    private func sweep() async throws {
        try await self.server.execute(
            "UPDATE \(self.schema).lock_resources SET sweep_at = now(); SELECT \(self.schema).lock_sweep_v1(false)"
        )
    }
}
