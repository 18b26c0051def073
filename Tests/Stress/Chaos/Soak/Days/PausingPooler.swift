// SPDX-License-Identifier: Apache-2.0

import Foundation
import HoldfastTestSupport
import HoldfastTesting
import PostgresTestSupport

/// One PgBouncer before the primary, which lets clients wait while the standby takes over.
///
/// PostgreSQL has nothing like the `FAILOVER` of Redis. Without a pooler, a planned failover fails the shop's own queries.
struct PausingPooler {
    let server: TestServer
    private let postgres: PostgresDeployment

    init(before postgres: PostgresDeployment) async throws {
        self.postgres = postgres
        self.server = try await postgres.primary.pooler(roles: [PostgresServer.role, "shop"], connections: 50)
    }

    var switchover: ServerFault {
        ServerFault(name: "the pooler pauses, and the standby takes over") { outage, choice in
            let former = self.postgres.primary
            self.signal(SIGUSR1)
            try await require("the pooler has closed its connections") {
                try await former.execute("SELECT 1 FROM pg_stat_activity WHERE usename IN ('app', 'shop')").isEmpty
            }
            try await self.postgres.switchover.cause(outage, choice)
            try await self.point(from: former, to: self.postgres.primary)
            self.signal(SIGUSR2)
        }
    }

    private func point(from former: PostgresServer, to primary: PostgresServer) async throws {
        let path = "\(self.server.directory)/pgbouncer.ini"
        let settings = try String(contentsOfFile: path, encoding: .utf8)
        try TestServer.write(settings.replacing("port=\(former.port)", with: "port=\(primary.port)"), to: path)
        self.signal(SIGHUP)
        try await require("the pooler has read its settings") {
            try String(contentsOfFile: "\(self.server.directory)/output.log", encoding: .utf8).contains("SIGHUP")
        }
        try await require("the standby takes writes") {
            try await primary.execute("SELECT pg_is_in_recovery()") == ["f"]
        }
    }

    private func signal(_ number: Int32) {
        if let pid = self.server.pid { kill(pid, number) }
    }
}
