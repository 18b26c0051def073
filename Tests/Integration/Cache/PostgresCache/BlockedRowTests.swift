// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastCore
import HoldfastPostgres
import HoldfastPostgresCache
import HoldfastPostgresClient
import HoldfastTestSupport
import PostgresTestSupport
import Testing

@Suite("A row that a user's transaction has locked", .serialized, .timeLimit(.minutes(15)))
final class BlockedRowTests: Sendable {
    private let pool: PostgresPool
    private let store: PostgresLockStore
    private let tier: PostgresCacheTier
    private let user: LibpqSession
    private let requests = ["blocked", "free"].map { Make.request($0, lease: .seconds(3600)) }

    init() async throws {
        self.pool = try await PostgresPool(url: PostgresRoute.direct.url())
        self.store = PostgresLockStore(self.pool)
        self.tier = PostgresCacheTier(self.pool)
        self.user = try await SharedServers.postgres.value.session(as: PostgresServer.role)
        for request in self.requests { _ = try await self.store.acquire(request) }
    }

    deinit { self.user.close() }

    private func lock(_ rows: String) async throws {
        _ = try await self.user.send(#"BEGIN; SELECT 1 FROM "\#(self.pool.settings.schema)".\#(rows) FOR UPDATE"#)
    }

    private func write(_ request: LockRequest, to table: String) async throws {
        let name = request.resource.name
        if table.hasPrefix("lock") {
            _ = try await self.store.revoke(request.resource)
        } else if table.hasPrefix("job") {
            _ = try await self.store.write(
                StoredJob("{}", after: nil, token: FencingToken(rawValue: 1), steps: 1),
                under: request.key,
                keptFor: .seconds(600)
            )
        } else if table.hasPrefix("cache") {
            _ = try await self.tier.remove([name], in: "n", keepFor: .seconds(600))
        } else {
            let row = DurableRow(
                TierEntry(payload: [1], version: 9),
                for: name,
                timeToLive: .seconds(600),
                replacing: nil
            )
            _ = try await self.tier.durableTable(insisting: true)?.write(row, in: "n")
        }
    }

    @Test(arguments: [
        "lock_resources WHERE name = 'blocked'", "job_records", "cache_entries WHERE name LIKE '%blocked'",
        "value_records",
    ])
    func `its writers wait alone, and go on when it is free`(rows: String) async throws {
        try await self.write(self.requests[0], to: rows)
        try await self.lock(rows)
        let finished = Collector<Int>()
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<5 {
                group.addTask {
                    try await self.write(self.requests[0], to: rows)
                    finished.append(number)
                }
                try await self.write(self.requests[1], to: rows)
            }
            #expect(finished.values == [])
            _ = try await self.user.send("COMMIT")
        }
        #expect(finished.values.count == 5)
    }

    @Test func `no command waits for the row of the sweep`() async throws {
        _ = try await self.store.revoke("free")
        _ = try await self.user.send(#"UPDATE "\#(self.pool.settings.schema)".lock_state SET sweep_at = now()"#)
        try await self.lock("lock_state")
        #expect(try await self.store.revoke("free").asked.count == 1)
    }

    @Test func `other leases are renewed, and the store names the backend`() async throws {
        let pid = try await self.user.send("SELECT pg_backend_pid()")[0]
        try await self.lock("lock_resources WHERE name = 'blocked'")
        let replies = try await self.store.renew(self.requests.map { Renewal(key: $0.key, lease: $0.lease) })
        #expect(replies == [.unknown, .renewed(revokeRequested: false)])
        try await eventually {
            try await self.store.blockingTransaction(of: "blocked")?.contains("pid \(pid),") == true
        }
        #expect(try await self.store.blockingTransaction(of: "free") == nil)
    }
}
