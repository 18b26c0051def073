// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient
import HoldfastSystem
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("A timeout ends the work in the server", .serialized, .timeLimit(.minutes(15)))
struct TimeoutTests {
    private static let backends = "SELECT pid FROM pg_stat_activity WHERE usename = 'app'"

    private let server: PostgresServer

    init() async throws {
        self.server = try await PostgresServer(settings: ["fsync=off"])
        try await self.server.execute("CREATE TABLE t (id integer)", as: PostgresServer.role)
    }

    private static func write(_ parameters: [String] = []) -> PostgresStatement {
        PostgresStatement("INSERT INTO public.t VALUES (\(parameters.isEmpty ? "1" : "$1"))", binding: parameters)
    }

    private func pool(through port: UInt16? = nil, timeout: String = "300ms") throws -> PostgresPool {
        let url = self.server.url(through: port.map { [$0] }, timeout: timeout)
        return try PostgresPool(url: url + "&pool_size=2&connect_timeout=60")
    }

    private func loseStandby() async throws {
        try await self.server.execute("ALTER ROLE app SET client_min_messages = error")
        let session = try await self.server.session()
        defer { session.close() }
        _ = try await session.send("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
        try await self.server.restart()
    }

    @Test(arguments: PostgresRoute.allCases, [[], ["1"]])
    func `commits that wait for a missing standby are cancelled`(_ route: PostgresRoute, parameters: [String])
        async throws
    {
        try await self.loseStandby()
        let pooler = route == .pooled ? try await self.server.pooler() : nil
        let pool = try self.pool(through: pooler?.port)
        try await eventually {
            await #expect(throws: PostgresFailure.self) { try await pool.run(Self.write(parameters)) }
            return try await self.server.execute("TABLE t").count >= 4
        }
        try await eventually { try await self.server.execute(Self.backends + " AND state = 'active'") == [] }
        withExtendedLifetime((pool, pooler)) {}
    }

    @Test(arguments: [[], ["1"]])
    func `a commit whose wait was cancelled has failed, whatever messages the role asks for`(parameters: [String])
        async throws
    {
        try await self.loseStandby()
        let pool = try self.pool(timeout: "600s")
        async let failure = #expect(throws: PostgresFailure.self) { try await pool.run(Self.write(parameters)) }
        try await eventually {
            try await self.server.execute(
                "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
            ) == ["t"]
        }
        #expect(await failure?.description.contains("synchronous standby") == true)
    }

    @Test func `a backend that hangs counts until it is gone`() async throws {
        let pool = try self.pool()
        var stopped: [Int32] = []
        defer { for pid in stopped { kill(pid, SIGCONT) } }
        // Each new connection works once, and then hangs.
        try await eventually {
            do throws(PostgresFailure) {
                stopped += try await pool.query("SELECT pg_backend_pid()::text").compactMap { Int32($0) }
                for pid in stopped { kill(pid, SIGSTOP) }
                return stopped.count > 2
            } catch {
                return stopped.count == 2 && error.description.contains("still fill the pool")
            }
        }
        for _ in 0..<5 { await #expect(throws: PostgresFailure.self) { try await pool.run(Self.write()) } }
        #expect(stopped.count == 2)
        #expect(try await self.server.execute(Self.backends).count <= 3)
        for pid in stopped { kill(pid, SIGCONT) }
        try await eventually { (try? await pool.run(Self.write())) != nil }
    }

    @Test(arguments: ["track_activities = on", "track_activities = off", "role = boss"])
    func `the backends of connections that the network has dropped are ended, and the pool recovers`(setting: String)
        async throws
    {
        try await self.server.execute("CREATE ROLE boss ROLE app; ALTER ROLE app SET \(setting)")
        let proxy = try FaultProxy(to: self.server.port, isFramed: false)
        let pool = try self.pool(through: proxy.port)
        for _ in 0..<4 {
            try await eventually { (try? await pool.query("SELECT 1")) != nil }
            proxy.holdPresent()
            await #expect(throws: PostgresFailure.self) { try await pool.run(Self.write()) }
            // That of the reaper too: if the next round held its connection, it would wait for a minute.
            try await eventually { try await self.server.execute(Self.backends) == [] }
        }
        withExtendedLifetime(proxy) {}
    }
}
