// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastPostgres
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

/// An address that comes to lead to another server, while the former one stays up.
@Suite("A PostgreSQL endpoint that moves", .fault, .timeLimit(.minutes(5)))
struct EndpointTests {
    @Test(.row("P10"), arguments: [true, false])
    func `a service follows its address to another primary, and not to a standby`(isPromoted: Bool) async throws {
        let old = try await PostgresServer()
        try await withLockService(store: PostgresLockStore(url: old.url())) { try await $0.withLock("orders") { _ in } }
        let new = try await PostgresServer(following: old)
        let endpoint = try FaultProxy(to: old.port, isFramed: false)
        try await withLockService(store: PostgresLockStore(url: old.url(through: [endpoint.port]))) { locks in
            try await locks.withLock("orders") { _ in }
            if isPromoted { try await new.promote() }
            endpoint.leadNewConnections(to: new.port)
            let end = ContinuousClock.now + .seconds(12)
            while .now < end {
                try await locks.withLock("orders") { _ in }
                try await Task.sleep(for: .milliseconds(100))
            }
            let held = try await locks.withLock("last") { _ in
                try await (isPromoted ? new : old).execute("SELECT name FROM holdfast.lock_resources WHERE holders > 0")
            }
            #expect(held.contains("last"))
        }
    }

    @Test(.row("P10"), arguments: [true, false])
    func `a pool does not follow its address to a former primary or to another system`(isFormer: Bool) async throws {
        let other = try await PostgresServer()
        let present = try await PostgresServer(following: isFormer ? other : nil)
        try await present.promote()
        let endpoint = try FaultProxy(to: present.port, isFramed: false)
        let pool = try PostgresPool(url: present.url(through: [endpoint.port]))
        let port = "SELECT inet_server_port()::text FROM pg_sleep(0.1)"
        #expect(try await pool.query(port) == ["\(present.port)"])
        endpoint.leadNewConnections(to: other.port)
        let end = ContinuousClock.now + .seconds(13)
        while .now < end { try #require(try await pool.query(port) == ["\(present.port)"]) }
        if isFormer {
            // The second statement makes the pool log in.
            async let second = pool.query(port)
            #expect(try await pool.query(port) + second == ["\(present.port)", "\(present.port)"])
        }

        // So looks a restore from a backup.
        present.process.kill()
        try await eventually { (try? await pool.query(port)) == ["\(other.port)"] }
    }

    @Test(.row("P10"))
    func `a refused login ends the checks, and open connections go on working`() async throws {
        let server = try await PostgresServer()
        let pool = try PostgresPool(url: server.url())
        _ = try await pool.query("SELECT ''")
        try await server.execute("ALTER ROLE app PASSWORD 'changed'")
        let end = ContinuousClock.now + .seconds(24)
        while .now < end { _ = try await pool.query("SELECT '' FROM pg_sleep(0.1)") }
        #expect(server.log.split(separator: "\n").count { $0.contains("password authentication failed") } == 1)

        try await server.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
        try await eventually {
            do throws(PostgresFailure) { return try await pool.query("SELECT ''").isEmpty } catch {
                return error.isRefusal && error.description.contains("password")
            }
        }
    }

    @Test(.row("P10"))
    func `a statement in progress gets its reply, and the next ones go to the new primary`() async throws {
        let old = try await PostgresServer()
        let new = try await PostgresServer()
        let endpoint = try FaultProxy(to: old.port, isFramed: false)
        let pool = try PostgresPool(url: old.url(through: [endpoint.port]))
        let blocker = try await old.session()
        _ = try await blocker.send("SELECT pg_advisory_lock(1)")
        async let blocked = pool.query("SELECT inet_server_port()::text FROM pg_advisory_xact_lock(1)")
        try await eventually { try await old.execute("SELECT 1 FROM pg_locks WHERE NOT granted") == ["1"] }

        endpoint.leadNewConnections(to: new.port)
        let port = "SELECT inet_server_port()::text"
        #expect(try await pool.query(port) == ["\(new.port)"])
        blocker.close()
        #expect(try await blocked == ["\(old.port)"])
        for _ in 0..<5 { #expect(try await pool.query(port) == ["\(new.port)"]) }
    }

    @Test(.row("P10"))
    func `a role that may not ask for the start of the server still finds the primary`() async throws {
        let primary = try await PostgresServer()
        try await primary.execute("REVOKE EXECUTE ON FUNCTION pg_postmaster_start_time() FROM PUBLIC")
        let standby = try await PostgresServer(following: primary)
        let store = try PostgresLockStore(url: primary.url(through: [standby.port, primary.port]))
        #expect(try await withLockService(store: store) { try await $0.withLock("orders") { _ in true } })
    }
}
