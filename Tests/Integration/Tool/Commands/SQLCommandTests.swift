// SPDX-License-Identifier: Apache-2.0

import CommandTestSupport
import HoldfastPostgres
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Testing

/// `holdfast sql`.
@Suite(.timeLimit(.minutes(15)))
struct SQLCommandTests {
    @Test
    func `its output gives a role without CREATE locks and caches, also when it runs twice`() async throws {
        let (server, directory) = (try await SharedServers.postgres.value, try TestDirectory())
        let (role, schema) = ("granted\(UInt32.random(in: 0 ... .max))", SharedServers.uniqueName())
        try await server.addRole(role)
        let sql = try await HoldfastProcess.run(["sql", "--schema", schema, "--grant", role], in: directory)
        try await server.execute(sql.output, as: PostgresServer.role)
        try await server.execute(#"REVOKE ALL ON ALL FUNCTIONS IN SCHEMA "\#(schema)" FROM PUBLIC, \#(role)"#)
        try await server.execute(sql.output, as: PostgresServer.role)

        let variables = ["HOLDFAST_STORE": server.url(as: role) + "&schema=\(schema)&install=no"]
        for arguments in [["doctor"], ["run", "x", "--", "true"], ["cache", "set", "c", "k", "1", "--ttl", "1m"]] {
            let result = try await HoldfastProcess.run(arguments, in: directory, variables: variables)
            #expect(result.status == 0, "\(arguments): \(result.errors)")
        }
    }

    @Test
    func `doctor names what differs in locks and in caches`() async throws {
        let schema = SharedServers.uniqueName()
        try await SharedServers.postgres.value.installVersion2(schema: schema)
        let variables = ["HOLDFAST_STORE": try await PostgresRoute.direct.url(schema: schema)]
        for _ in 0..<2 {
            let result = try await HoldfastProcess.run(["doctor"], in: TestDirectory(), variables: variables)
            #expect(result.status == 69)
            for part in ["locks", "caches"] {
                #expect(result.output.contains("problem  SQL of \(part)"), "\(result.output)")
            }
        }
    }

    @Test
    func `a command that gives up on a commit cancels it before it exits`() async throws {
        let server = try await PostgresServer(settings: ["fsync=off"])
        try await server.execute(PostgresLockStore.installationSQL(), as: PostgresServer.role)
        try await server.execute("ALTER SYSTEM SET synchronous_standby_names = 'absent'")
        try await server.restart()
        let variables = ["HOLDFAST_STORE": server.url(timeout: "500ms") + "&install=no&connect_timeout=60"]
        let result = try await HoldfastProcess.run(
            ["run", "-n", "x", "--", "true"],
            in: TestDirectory(),
            variables: variables
        )
        #expect(result.status == 69)
        try await eventually {
            try await server.execute("SELECT pid FROM pg_stat_activity WHERE usename = 'app'") == []
        }
    }

    @Test
    func `doctor says when it has to be run`() async throws {
        let variables = ["HOLDFAST_STORE": try await PostgresRoute.direct.url() + "&install=no"]
        let result = try await HoldfastProcess.run(["doctor"], in: TestDirectory(), variables: variables)
        #expect(result.status == 69)
        #expect(result.output.contains("tables of locks: missing") && result.output.contains("holdfast sql"))
    }

    @Test
    func `commands that only look install nothing`() async throws {
        let variables = ["HOLDFAST_STORE": try await PostgresRoute.direct.url()]
        var output = ""
        for arguments in [["doctor"], ["top", "--count", "1"], ["jobs"], ["doctor"]] {
            output = try await HoldfastProcess.run(arguments, in: TestDirectory(), variables: variables).output
        }
        #expect(output.contains("the first lock installs them") && output.contains("health: unknown"), "\(output)")
    }

    @Test(arguments: [["run", "x", "--", "true"], ["cache", "set", "c", "k", "1", "--ttl", "1m"]])
    func `a database that cannot take the SQL is a wrong setting, and no outage`(arguments: [String]) async throws {
        let (server, name) = (try await SharedServers.postgres.value, "latin\(UInt32.random(in: 0 ... .max))")
        try await server.execute("CREATE DATABASE \(name) OWNER app TEMPLATE template0 ENCODING 'LATIN1'")
        let causes = [
            server.url(in: name): "UTF8 or SQL_ASCII", server.url(in: "absent"): "does not exist",
            server.url() + "&sslmode=require": "does not support SSL",
        ]
        for (url, cause) in causes {
            let result = try await HoldfastProcess.run(
                arguments,
                in: TestDirectory(),
                variables: ["HOLDFAST_STORE": url]
            )
            #expect(result.status == 78 && result.errors.contains(cause), "\(result.errors)")
        }
    }

    @Test(arguments: [["--schema", "a\"b"], ["--schema", ""], ["--grant", "a\nb"]])
    func `a name that cannot be used prints no SQL`(arguments: [String]) async throws {
        let result = try await HoldfastProcess.run(["sql"] + arguments, in: TestDirectory())
        #expect(result.status != 0)
        #expect(result.output.isEmpty)
    }
}
