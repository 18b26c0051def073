// SPDX-License-Identifier: Apache-2.0

import HoldfastPostgresClient
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport

/// A primary and an asynchronous standby, each with or without a PgBouncer in transaction mode. Clients know both.
final class PostgresDeployment: Deployment {
    let title: String
    let ports: [UInt16]
    private(set) var primary: PostgresServer
    private var standby: PostgresServer
    /// Whether the former primary has yet to become the standby; clients do not wait for that.
    private var lacksStandby = false
    private let poolers: [TestServer]

    init(isPooled: Bool, settings: [String]) async throws {
        self.title = isPooled ? "PostgreSQL behind PgBouncer" : "PostgreSQL with a standby"
        self.primary = try await PostgresServer(settings: settings)
        self.standby = try await PostgresServer(settings: settings, following: self.primary)
        self.poolers = isPooled ? [try await self.primary.pooler(), try await self.standby.pooler()] : []
        self.ports = isPooled ? self.poolers.map(\.port) : [self.primary.port, self.standby.port]
    }

    /// Starts servers with the tables of the workers.
    static func withTables(isPooled: Bool) async throws -> PostgresDeployment {
        let deployment = try await PostgresDeployment(isPooled: isPooled, settings: [])
        try await deployment.primary.execute(CommitWork.tables, as: PostgresServer.role)
        return deployment
    }

    var logs: [String] {
        ([self.primary.process, self.standby.process] + self.poolers).map { "\($0.directory)/output.log" }
    }

    var faults: [ServerFault] {
        let ofPoolers = ServerFault(name: "the poolers are killed") { duration, _ in
            for pooler in self.poolers { pooler.kill() }
            try await Task.sleep(for: duration / 2)
            for pooler in self.poolers { try await pooler.start() }
        }
        return (self.poolers.isEmpty ? [] : [ofPoolers]) + [
            ServerFault(name: "the primary is paused") { duration, _ in
                try await self.primary.pause()
                try await Task.sleep(for: duration)
                self.primary.resume()
            },
            ServerFault(name: "the primary crashes") { duration, _ in
                self.primary.process.kill()
                try await Task.sleep(for: duration / 2)
                try await self.primary.process.start()
            },
            ServerFault(name: "the primary is read-only, as a managed one is with a full disk") { duration, _ in
                let admin = try await self.primary.session()
                for (value, time) in [("on", duration), ("off", .zero)] {
                    _ = try await admin.send("ALTER SYSTEM SET default_transaction_read_only = \(value)")
                    _ = try await admin.send("SELECT pg_reload_conf()")
                    try await Task.sleep(for: time)
                }
                admin.close()
            },
            ServerFault(name: "the primary restarts") { _, _ in try await self.primary.restart() },
            ServerFault(name: "the primary ends all sessions") { _, _ in try await self.endSessions() },
            ServerFault.state("the primary is out of connections") { isOn in
                try await self.primary.execute("ALTER ROLE app CONNECTION LIMIT \(isOn ? 2 : -1)")
                if isOn { try await self.endSessions() }
            },
            ServerFault(name: "a standby that is behind takes over", loss: .recentWrites) { duration, _ in
                self.standby.process.kill()
                try await Task.sleep(for: duration / 4)
                self.primary.process.kill()
                try await self.standby.process.start()
                try await self.promoteStandby()
            },
        ]
    }

    /// A failover that loses no commit.
    var switchover: ServerFault {
        ServerFault(name: "the primary shuts down, and the standby takes over") { _, _ in
            try await self.primary.shutDown()
            try await self.promoteStandby()
        }
    }

    private func promoteStandby() async throws {
        try await self.standby.promote()
        swap(&self.primary, &self.standby)
        self.lacksStandby = true
    }

    private func endSessions() async throws {
        try await self.primary.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'app'")
    }

    func url(through ports: [UInt16]) -> String? { self.primary.url(through: ports, timeout: "1s") }
    func tier(through ports: [UInt16]) -> String? { self.url(through: ports) }

    func settle() async throws -> Set<UInt16> {
        if self.lacksStandby { try await self.standby.start(following: self.primary) }
        self.lacksStandby = false
        try await require("the standby follows the primary") {
            try await self.primary.execute("SELECT state FROM pg_stat_replication") == ["streaming"]
        }
        return [self.primary.port]
    }

    /// Finds wrong results and sums, and rows that stay for more than ten minutes, besides records of jobs.
    func leftovers(of order: Order) async throws -> [String] {
        // A cache guards its loads beside its entries, so it does not create the tables of locks.
        guard order.workloads.contains(where: { $0 != .cache }) else { return [] }
        let wrong = try await self.primary.execute(
            """
            SELECT name FROM holdfast.lock_resources AS r WHERE (holders - num_nonnulls(plain), waiters)
                <> (SELECT count(token), count(rank) FROM holdfast.lock_requests WHERE name = r.name)
            """
        )
        let lasting = try await self.primary.execute(
            "SELECT name FROM holdfast.lock_resources WHERE sweep_at > now() + '10 minutes'"
        )
        let results = order.workloads.contains(.commit) ? try await self.primary.execute(CommitWork.wrongResults) : []
        return results + wrong.map { "the sums of \($0) are wrong" }
            + lasting.filter { !order.isRecord($0) }.map { "the row \($0) stays" }
    }
}
