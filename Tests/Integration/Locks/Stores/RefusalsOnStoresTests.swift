// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastPostgres
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport
import Synchronization
import Testing

/// Each server refuses in all the ways that it can, and a schedule and an election outlast them.
@Suite("Refusals of real servers", .timeLimit(.minutes(15)))
struct RefusalsOnStoresTests {
    private struct Refusal {
        let name: String
        /// Whether the store says that it passes; otherwise it would have failed the start.
        var isPassing = true
        let set: (_ isOn: Bool) async throws -> Void
    }

    private func outlast(_ refusals: [Refusal], on store: any LockStore) async throws {
        var configuration = LockServiceConfiguration()
        (configuration.lease, configuration.outageTimeout) = (.seconds(2), .milliseconds(200))
        let locks = try LockService(store: store, configuration: configuration)
        let steps = Mutex([0, 0])
        let counts = { @Sendable in steps.withLock { $0 } }
        let count = { @Sendable (index: Int) in steps.withLock { $0[index] += 1 } }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await locks.run() }
            group.addTask {
                try await locks.runScheduled("job", every: .interval(.seconds(1))) { _ in
                    count(0)
                }
            }
            group.addTask {
                try await LeaderElection("leader", on: locks).campaign { _ in
                    count(1)
                    try await Task.sleep(for: .milliseconds(50))
                }
            }
            try await eventually { counts().allSatisfy { $0 > 0 } }
            for refusal in refusals {
                try await refusal.set(true)
                try await eventually("\(refusal.name) is not shown") {
                    locks.backgroundFailures.count { $0.error.isPassing == refusal.isPassing } == 2
                }
                let before = counts()
                try await refusal.set(false)
                try await eventually("\(refusal.name) has ended the work") {
                    zip(counts(), before).allSatisfy { $0 > $1 } && locks.backgroundFailures.isEmpty
                }
            }
            group.cancelAll()
        }
    }

    @Test("Redis", arguments: [1, 3])
    func redis(count: Int) async throws {
        var servers: [RedisServer] = []
        for _ in 0..<count { servers.append(try await RedisServer()) }
        defer { for server in servers { server.kill() } }
        let silent = try ReservedPort()
        func run(_ commands: String...) throws {
            for server in servers {
                for command in commands { try server.execute(command.split(separator: " ").map(String.init)) }
            }
        }
        try run("ACL SETUSER app on >secret allkeys allchannels +@all")
        let url = "redis://app:secret@" + servers.map { "127.0.0.1:\($0.port)" }.joined(separator: ",")
        try await self.outlast(
            [
                Refusal(name: "read-only") {
                    try run($0 ? "REPLICAOF 127.0.0.1 \(silent.number)" : "REPLICAOF NO ONE")
                },
                Refusal(name: "out of memory") { try run("CONFIG SET maxmemory \($0 ? 1 : 0)") },
                Refusal(name: "a rotated password", isPassing: false) {
                    try run("ACL SETUSER app resetpass >\($0 ? "other" : "secret")", "CLIENT KILL USER app")
                },
            ],
            on: count == 1 ? RedisLockStore(url: url) : RedisQuorumLockStore(url: url + "?guard=off")
        )
    }

    @Test("PostgreSQL")
    func postgres() async throws {
        let (server, role) = (try await SharedServers.postgres.value, "jobs\(UInt32.random(in: 0 ... .max))")
        try await server.addRole(role)
        try await server.execute("CREATE SCHEMA \(role) AUTHORIZATION \(role)")
        func alter(_ change: String) async throws {
            try await server.execute("ALTER ROLE \(role) \(change)")
            try await server.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '\(role)'")
        }
        try await self.outlast(
            [
                Refusal(name: "read-only") { try await alter("SET default_transaction_read_only = \($0)") },
                Refusal(name: "out of connections") { try await alter("CONNECTION LIMIT \($0 ? 0 : -1)") },
                Refusal(name: "a rotated password", isPassing: false) {
                    try await alter("PASSWORD '\(role)-\($0 ? "other" : "secret")'")
                },
            ],
            on: PostgresLockStore(url: server.url(as: role, timeout: "5s") + "&schema=\(role)")
        )
    }
}
