// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

@Suite("The connections of a pool", .timeLimit(.minutes(15)))
struct PoolTests {
    private static let backend = "SELECT pg_backend_pid()::text FROM pg_sleep(0.01)"
    private let key = UInt32.random(in: 0 ... .max)
    private let server: PostgresServer
    private var role: String { "pool\(self.key)" }
    private var url: String { self.server.url(as: self.role) }

    init() async throws {
        self.server = try await SharedServers.postgres.value
        try await self.server.addRole(self.role)
    }

    private func sessions(where condition: String = "true") async throws -> Int {
        try await self.server.execute("SELECT 1 FROM pg_stat_activity WHERE usename = '\(self.role)' AND \(condition)")
            .count
    }

    /// Runs many statements of all kinds at once, and returns the connections that they have used.
    private func burst(on pools: [PostgresPool]) async throws -> Set<String> {
        try await withThrowingTaskGroup(of: [String].self) { group in
            for index in 0..<30 {
                let priority = [PostgresPriority.lock, .cache, .renewal][index % 3]
                group.addTask { try await pools[index % pools.count].query(Self.backend, priority: priority) }
            }
            return try await group.reduce(into: []) { $0.formUnion($1) }
        }
    }

    private func listener(to channel: String, in pool: PostgresPool) async throws -> PostgresListener {
        let listener = PostgresListener(to: self.role + channel, in: pool)
        try await eventually {
            await listener.wait(isUrgent: true)
            return listener.isListening
        }
        return listener
    }

    @Test func `pools with one URL share four connections, of which one listens for all`() async throws {
        var listeners: [PostgresListener] = []
        var pools = [try PostgresPool(url: self.url), try PostgresPool(url: self.url)]
        for (channel, index) in [("a", 0), ("a", 1), ("b", 1)] {
            listeners.append(try await self.listener(to: channel, in: pools[index]))
        }
        #expect(try await self.burst(on: pools).count <= 3)
        #expect(try await self.sessions(where: "query LIKE 'LISTEN%'") == 1)
        #expect(listeners.count(where: \.isListening) == 3)
        (listeners, pools) = ([], [])
        try await eventually { try await self.sessions() == 0 }
    }

    @Test(arguments: [false, true])
    func `calls share what is open when the server has no more to give`(isListening: Bool) async throws {
        let pool = try PostgresPool(url: self.url)
        let listener = isListening ? try await self.listener(to: "a", in: pool) : nil
        _ = try await pool.query(Self.backend)
        try await self.server.execute("ALTER ROLE \(self.role) CONNECTION LIMIT 0")
        #expect(try await self.burst(on: [pool]).count <= (isListening ? 2 : 1))
        withExtendedLifetime(listener) {}
    }

    @Test func `renewals and locks go on while all statements of caches hang`() async throws {
        let (pool, other) = (try PostgresPool(url: self.url), try await self.server.session())
        _ = try await other.send("SELECT pg_advisory_lock(\(self.key))")
        try await withThrowingDiscardingTaskGroup { group in
            defer { other.close() }
            for _ in 0..<8 {
                group.addTask {
                    _ = try await pool.query("SELECT pg_advisory_xact_lock(\(self.key))::text", priority: .cache)
                }
            }
            try await eventually { try await self.sessions(where: "wait_event = 'advisory'") == 2 }
            for priority in [PostgresPriority.renewal, .lock] {
                let rows = try await pool.query("SELECT 'a'", priority: priority)
                #expect(rows == ["a"])
            }
        }
    }

    @Test func `a statement that has timed out keeps no connection on the server`() async throws {
        let pool = try PostgresPool(url: self.server.url(as: self.role, timeout: "200ms") + "&connect_timeout=60")
        await #expect(throws: PostgresFailure.self) { try await pool.query("SELECT pg_sleep(3600)::text") }
        try await eventually { try await self.sessions(where: "state = 'active'") == 0 }
    }

    @Test(arguments: [[], ["it's \\ $2"]])
    func `a statement has its own settings, with and without parameters`(parameters: [String]) async throws {
        for setting in ["default_transaction_isolation = serializable", "client_min_messages = error"] {
            try await self.server.execute("ALTER ROLE \(self.role) SET \(setting)")
        }
        let pool = try PostgresPool(url: self.url)
        let settings =
            "SELECT current_setting(unnest('{transaction_isolation,client_min_messages,search_path}'::text[]))"
        let statement = PostgresStatement(
            settings + (parameters.isEmpty ? "" : " UNION ALL SELECT $1"),
            binding: parameters
        )
        let expected = ["read committed", "warning", "pg_catalog, pg_temp"] + parameters
        #expect(try await pool.run(statement) == expected)
        // As a driver without parameters gets it.
        #expect(try await pool.query(statement.textWithConstants) == expected)
        #expect(
            try await pool.run(PostgresStatement("SHOW search_path", usesPathOfRole: true)) == [#""$user", public"#]
        )
    }

    @Test(arguments: PostgresRoute.allCases)
    func `an error in a statement with parameters or in its commit is reported, and the next one works`(
        _ route: PostgresRoute
    ) async throws {
        let (pool, table) = (try PostgresPool(url: await route.url()), "public.\(self.role)")
        _ = try await pool.query("CREATE TABLE \(table) (id integer UNIQUE INITIALLY DEFERRED)")
        var states: [String] = []
        for id in ["1", "x", "1", "2"] {
            do throws(PostgresFailure) {
                let insert = "INSERT INTO \(table) VALUES ($1::text::integer) RETURNING 'stored'"
                states += try await pool.run(PostgresStatement(insert, binding: [id]))
            } catch {
                states.append(error.state)
            }
        }
        #expect(states == ["stored", "22P02", "23505", "stored"])
    }

    @Test(arguments: ["CONNECTION LIMIT 0", "NOLOGIN", "PASSWORD 'other'"])
    func `a host that refuses the login is followed by the next one`(refusal: String) async throws {
        let other = try await PostgresServer(settings: ["fsync=off"])
        try await other.addRole(self.role)
        try await other.execute("ALTER ROLE \(self.role) \(refusal)")
        let pool = try PostgresPool(url: self.server.url(as: self.role, through: [other.port, self.server.port]))
        // A busy machine can need more than the time of a host.
        try await eventually { (try? await pool.query("SHOW port")) == ["\(self.server.port)"] }
        // While another host is down, it is unknown whether the primary refuses.
        let down = try FaultProxy(to: self.server.port, isFramed: false)
        down.refuse()
        for ports in [[other.port, down.port], [down.port, other.port]] {
            let pool = try PostgresPool(url: self.server.url(as: self.role, through: ports))
            let failure = await #expect(throws: PostgresFailure.self) { try await pool.query("SHOW port") }
            #expect(failure?.isRefusal == false)
        }
        withExtendedLifetime((other, down)) {}
    }

    @Test func `new connections begin with the host that has answered`() async throws {
        let first = try FaultProxy(to: self.server.port, isFramed: false)
        let ports = [first.port, self.server.port]
        let pool = try PostgresPool(url: self.server.url(as: self.role, through: ports) + "&connect_timeout=5")
        first.hold()
        try await eventually { (try? await pool.query(Self.backend)) != nil }
        // From now on the first host would end each login.
        first.refuse()
        try await self.server.execute(
            "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '\(self.role)'"
        )
        try await eventually { (try? await pool.query(Self.backend)) != nil }
        withExtendedLifetime(first) {}
    }

    @Test func `a URL of Vapor goes without TLS only if it may and the server has none`() async throws {
        let (server, certificates) = (try await PostgresServer(settings: ["fsync=off"]), try await TestCertificates())
        func outcome(_ mode: String, roots: String? = nil) async throws -> String {
            let url = server.url() + "&tlsmode=\(mode)" + (roots.map { "&sslrootcert=" + certificates.path($0) } ?? "")
            let pool = try PostgresPool(url: url)
            do {
                return try await pool.query("SELECT ssl::text FROM pg_stat_ssl WHERE pid = pg_backend_pid()")[0]
            } catch {
                return error.isRefusal ? "refused" : "\(error)"
            }
        }
        #expect(try await [outcome("prefer"), outcome("require")] == ["false", "refused"])
        try await ChildProcess.shell(
            "cd \(server.process.directory)/data; cp \(certificates.path("server")).* .; chmod 600 server.key; "
                + "chown $(ls -nd . | awk '{ print $3 }') server.*"
        )
        try await server.set("ssl", to: "on")
        for mode in ["prefer", "require"] {
            #expect(try await [outcome(mode), outcome(mode, roots: "ca.crt")] == ["refused", "true"])
        }
    }
}
