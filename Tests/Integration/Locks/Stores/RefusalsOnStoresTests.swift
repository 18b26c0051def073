// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastContracts
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastTestSupport
import HoldfastZooKeeper
import PostgresTestSupport
import Testing

/// Each server refuses in all the ways that it can, and a schedule and an election outlast them.
@Suite("Refusals of real servers", .timeLimit(.minutes(15)))
struct RefusalsOnStoresTests {
    private typealias Refusal = StoreContract.Refusal

    /// Each new connection ends before the server has said anything.
    private func brokenHandshake(at proxies: [FaultProxy]) -> Refusal {
        Refusal("a broken handshake") { isOn in
            for proxy in proxies {
                if isOn {
                    proxy.refuse()
                    proxy.cut()
                } else {
                    proxy.pass()
                }
            }
        }
    }

    @Test("Redis", arguments: [1, 3])
    func redis(count: Int) async throws {
        var servers: [RedisServer] = []
        for _ in 0..<count { servers.append(try await RedisServer()) }
        defer { for server in servers { server.kill() } }
        let silent = try ReservedPort()
        let proxies = try servers.map { try FaultProxy(to: $0.port, isFramed: false) }
        var admins = try servers.map { try LoopbackSocket(port: $0.port, patience: .seconds(60)) }
        defer { for index in admins.indices { admins[index].close() } }
        func run(_ commands: String...) throws {
            for index in admins.indices {
                for command in commands {
                    try admins[index].write(Array("\(command)\r\n".utf8))
                    #expect(try admins[index].line().first != "-")
                }
            }
        }
        try run("ACL SETUSER app on >secret allkeys allchannels +@all")
        let url = "redis://app:secret@" + proxies.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        try await StoreContract.check(
            count == 1 ? RedisLockStore(url: url) : RedisQuorumLockStore(url: url + "?guard=off"),
            outlasts: [
                self.brokenHandshake(at: proxies),
                Refusal("out of connections") {
                    try run("CONFIG SET maxclients \($0 ? 1 : 100)", "CLIENT KILL USER app")
                },
                Refusal("read-only") {
                    try run($0 ? "REPLICAOF 127.0.0.1 \(silent.number)" : "REPLICAOF NO ONE")
                },
                Refusal("out of memory") { try run("CONFIG SET maxmemory \($0 ? 1 : 0)") },
                Refusal("a rotated password", isPassing: false) {
                    try run("ACL SETUSER app resetpass >\($0 ? "other" : "secret")", "CLIENT KILL USER app")
                },
            ]
        )
    }

    @Test("PostgreSQL")
    func postgres() async throws {
        let (server, role) = (try await SharedServers.postgres.value, "jobs\(UInt32.random(in: 0 ... .max))")
        try await server.addRole(role)
        try await server.execute("CREATE SCHEMA \(role) AUTHORIZATION \(role)")
        func alter(_ change: String) async throws {
            try await server.execute("ALTER ROLE \(role) \(change)")
            let end = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '\(role)'"
            // A session that was logging in during the change is listed only a moment later.
            for statement in [end, "SELECT pg_sleep(0.5)", end] { try await server.execute(statement) }
        }
        let proxy = try FaultProxy(to: server.port, isFramed: false)
        try await StoreContract.check(
            PostgresLockStore(url: server.url(as: role, through: [proxy.port], timeout: "5s") + "&schema=\(role)"),
            outlasts: [
                self.brokenHandshake(at: [proxy]),
                Refusal("read-only") { try await alter("SET default_transaction_read_only = \($0)") },
                Refusal("out of connections") { try await alter("CONNECTION LIMIT \($0 ? 0 : -1)") },
                Refusal("a rotated password", isPassing: false) {
                    try await alter("PASSWORD '\(role)-\($0 ? "other" : "secret")'")
                },
            ]
        )
    }

    @Test("ZooKeeper")
    func zooKeeper() async throws {
        let (server, root) = (try await SharedServers.zooKeeper.value, "/\(SharedServers.uniqueName())")
        let proxy = try FaultProxy(to: server.port)
        try await server.execute("create \(root)", "create \(root)/job", "create \(root)/leader")
        try await StoreContract.check(
            ZooKeeperLockStore(url: "zookeeper://127.0.0.1:\(proxy.port)\(root)?session=10s&tick=200ms&timeout=5s"),
            outlasts: [
                self.brokenHandshake(at: [proxy]),
                Refusal("a full quota") { try await server.execute($0 ? "setquota -N 1 \(root)" : "delquota \(root)") },
                Refusal("no right to create", isPassing: false) { isOn in
                    let rights = "world:anyone:\(isOn ? "rda" : "crwda")"
                    try await server.execute("setAcl \(root)/job \(rights)", "setAcl \(root)/leader \(rights)")
                },
            ]
        )
    }
}
