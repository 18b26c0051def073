// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import HoldfastPostgresClient
import HoldfastSystem
package import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// A real PostgreSQL server with the database `shop`, which belongs to an ordinary role with a password.
///
/// `HOLDFAST_POSTGRES_BIN` names the folder of another version than Debian's.
package final class PostgresServer: Sendable {
    /// The ordinary role; its password is its name with `-secret`, like that of all roles but `postgres`.
    package static let role = "app"

    /// The process. Killing it is an immediate shutdown, after which the server recovers as from a crash.
    package let process: TestServer
    private let paused = Mutex<[Int32]>([])

    /// Starts a server.
    ///
    /// - Parameters:
    ///   - settings: Settings such as `fsync=off`.
    ///   - primary: The server of which this one is a standby.
    package init(settings: [String] = [], following primary: PostgresServer? = nil) async throws {
        let isReady: TestServer.Probe = { server in
            let url = "postgres://postgres@127.0.0.1:\(server.port)/postgres?target_session_attrs=any"
            return (try? await LibpqSession(PostgresURL(url)).close()) != nil
        }
        let create = primary.map(Self.copy) ?? "$bin/initdb -D data -U postgres -E UTF8 --locale=C --no-sync"
        self.process = try await TestServer(scheme: "postgres", isReady: isReady, endSignal: SIGQUIT) {
            port,
            directory in
            try TestServer.write(
                "host all,replication postgres 127.0.0.1/32 trust\nhost all all 127.0.0.1/32 scram-sha-256\n",
                to: "\(directory)/hba.conf"
            )
            try TestServer.write(create, to: "\(directory)/create")
            let all =
                [
                    "port=\(port)", "listen_addresses=127.0.0.1", "unix_socket_directories=", "lc_messages=C",
                    "hba_file=\(directory)/hba.conf", "dynamic_shared_memory_type=mmap", "max_connections=400",
                ] + settings
            let script = #"cd "$0"; bin=$1; shift; [ -d data ] || . ./create; exec "$bin/postgres" -D data "$@""#
            return Self.unprivileged(in: directory) + ["/bin/sh", "-ec", script, directory, try Self.programs()]
                + all.flatMap { ["-c", $0] }
        }
        guard primary == nil else { return }
        try await self.addRole(Self.role, in: "postgres")
        try await self.execute("CREATE DATABASE shop OWNER \(Self.role)", in: "postgres")
    }

    /// The folder with `postgres`, `pgbench` and the other programs.
    package static func programs() throws -> String {
        let versions = DirectoryListing.names(in: "/usr/lib/postgresql").compactMap { Int($0) }
        let usual = versions.max().map { "/usr/lib/postgresql/\($0)/bin" } ?? ""
        let folder = TestServer.programName(usual, unless: "HOLDFAST_POSTGRES_BIN")
        guard folder.isEmpty else { return folder }
        return String(try TestServer.find("initdb", package: "postgresql").dropLast("/initdb".count))
    }

    /// PostgreSQL and PgBouncer refuse to run as root, so root gives them a directory, and runs them as nobody.
    package static func unprivileged(in directory: String) -> [String] {
        guard geteuid() == 0, chown(directory, 65534, 65534) == 0 else { return [] }
        return ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"]
    }

    private static func copy(of primary: PostgresServer) -> String {
        "$bin/pg_basebackup -D data -h 127.0.0.1 -p \(primary.port) -U postgres -R -c fast --no-sync"
    }

    /// The port.
    package var port: UInt16 { self.process.port }

    /// What the server has logged.
    package var log: String {
        let file = try? FileDescriptor(opening: "\(self.process.directory)/output.log", flags: O_RDONLY)
        return String(decoding: (try? file?.readToEnd(limit: 1 << 24)) ?? [], as: UTF8.self)
    }

    /// Returns a URL, to which more settings can be added with `&`.
    package func url(
        as role: String = role,
        through ports: [UInt16]? = nil,
        in database: String = "shop",
        timeout: String = "60s"
    )
        -> String
    {
        let hosts = (ports ?? [self.port]).map { "127.0.0.1:\($0)" }.joined(separator: ",")
        return "postgres://\(role):\(role)-secret@\(hosts)/\(database)?timeout=\(timeout)"
    }

    /// Opens a connection, as another program would; close it afterwards.
    package func session(as role: String = "postgres", in database: String = "shop") async throws -> LibpqSession {
        try await LibpqSession(PostgresURL(self.url(as: role, in: database) + "&target_session_attrs=any"))
    }

    /// Runs statements in one transaction, and returns the first column of the last query.
    @discardableResult
    package func execute(_ statements: String, as role: String = "postgres", in database: String = "shop") async throws
        -> [String]
    {
        let session = try await self.session(as: role, in: database)
        defer { session.close() }
        return try await session.send(statements)
    }

    /// Asks for a lock through the functions of version 1, which version 2 has too, and returns the reply's first line.
    @discardableResult
    package func acquireAsVersion1(_ request: LockRequest, queues: Bool = false, schema: String) async throws
        -> [String]
    {
        let command = [
            "acquire", request.resource.name, request.id.secret, "exclusive", "600000000", queues ? "t" : "f",
            queues ? "600000000" : "0", "1000000", "0", "0", "f", "", request.owner.line,
        ]
        let call = "SELECT \(schema).lock_run_v1('old', 0, '0', \(command.joined(separator: "\t").sqlLiteral))"
        return try await self.execute(call, as: Self.role)[0].parts(between: "\n")[0].parts(between: "\t")
    }

    /// Installs locks and caches as the program with version 1 of the SQL does.
    package func installVersion1(schema: String = "holdfast", withJobs: Bool = false, in database: String = "shop")
        async throws
    {
        for name in withJobs ? ["version1", "version1-jobs"] : ["version1"] {
            try await self.execute(Self.releasedSQL(name, for: schema), as: Self.role, in: database)
        }
    }

    /// Installs locks and caches as 0.3.0 does.
    package func installVersion2(schema: String = "holdfast") async throws {
        try await self.execute(Self.releasedSQL("version2", for: schema), as: Self.role)
    }

    private static func releasedSQL(_ name: String, for schema: String) throws -> String {
        let path = "\(#filePath.dropLast("PostgresServer.swift".count))SQL/\(name).sql"
        return PostgresScript.text(
            try FileDescriptor(opening: path, flags: O_RDONLY).readToEnd(limit: 1 << 20),
            for: schema
        )
    }

    /// Waits until a statement that contains a text waits for the session with this process id.
    package func waitUntilSession(_ pid: String, blocks text: String) async throws {
        let blocked = "strpos(query, \(text.sqlLiteral)) > 0 AND \(pid) = ANY (pg_blocking_pids(pid))"
        try await eventually { try await !self.execute("SELECT 1 FROM pg_stat_activity WHERE \(blocked)").isEmpty }
    }

    /// Creates a role that can log in and has no rights.
    package func addRole(_ name: String, in database: String = "shop") async throws {
        let create = "CREATE ROLE \(name) LOGIN PASSWORD '\(name)-secret'"
        try await self.execute("SET password_encryption = 'scram-sha-256'; \(create)", in: database)
    }

    /// Changes a setting of the whole server, and waits until new sessions have it.
    package func set(_ name: String, to value: String) async throws {
        let session = try await self.session()
        defer { session.close() }
        for statement in ["ALTER SYSTEM SET \(name) = '\(value)'", "SELECT pg_reload_conf()"] {
            _ = try await session.send(statement)
        }
        while try await self.execute("SHOW \(name)") != [value] { try await Task.sleep(for: .milliseconds(10)) }
    }

    /// Stops all processes of the server; its connections stay open.
    package func pause() async throws {
        let pids = try await self.execute("SELECT pid FROM pg_stat_activity WHERE pid <> pg_backend_pid()")
        self.process.pause()
        self.paused.withLock { paused in
            paused = pids.compactMap { Int32($0) }.filter { ProcessStatus(of: $0)?.parent == self.process.pid }
            for pid in paused { kill(pid, SIGSTOP) }
        }
    }

    /// Resumes a paused server.
    package func resume() {
        for pid in self.paused.withLock({ $0 }) { kill(pid, SIGCONT) }
        self.process.resume()
    }

    /// Shuts the server down in order, which sends all of its log to a standby.
    package func shutDown() async throws {
        if let pid = self.process.pid { kill(pid, SIGINT) }
        while (try? self.process.running()) != nil { try await Task.sleep(for: .milliseconds(10)) }
    }

    /// Shuts the server down in order, and starts it again.
    package func restart() async throws {
        try await self.shutDown()
        try await self.process.start()
    }

    /// Makes a standby the primary.
    package func promote() async throws {
        // The log that the standby replays can cancel any statement.
        try await eventually {
            let promoted = try? await self.execute(
                "SELECT CASE WHEN pg_is_in_recovery() THEN pg_promote(false) IS NULL ELSE true END"
            )
            return promoted == ["t"]
        }
    }

    /// Starts a stopped server with a new copy of another one, as its standby.
    package func start(following primary: PostgresServer) async throws {
        TemporaryDirectory.remove("\(self.process.directory)/data")
        try TestServer.write(Self.copy(of: primary), to: "\(self.process.directory)/create")
        try await self.process.start()
    }

    /// Starts a PgBouncer in transaction mode in front of the server, with that many connections for each role.
    ///
    /// It connects to the port `target` if that is given, and the ordinary role may use its console.
    package func pooler(roles: [String] = [role], connections: Int = 8, to target: UInt16? = nil) async throws
        -> TestServer
    {
        try await TestServer(scheme: "pgbouncer") { port, directory in
            let settings = """
                [databases]
                * = host=127.0.0.1 port=\(target ?? self.port)
                [pgbouncer]
                listen_addr = 127.0.0.1
                listen_port = \(port)
                unix_socket_dir =
                auth_type = scram-sha-256
                auth_file = \(directory)/users
                admin_users = \(Self.role)
                pool_mode = transaction
                default_pool_size = \(connections)
                max_client_conn = 900
                server_login_retry = 1
                log_connections = 0
                log_disconnections = 0

                """
            try TestServer.write(settings, to: "\(directory)/pgbouncer.ini")
            try TestServer.write(roles.map { "\"\($0)\" \"\($0)-secret\"\n" }.joined(), to: "\(directory)/users")
            return Self.unprivileged(in: directory) + [try TestServer.find("pgbouncer"), "\(directory)/pgbouncer.ini"]
        }
    }
}
