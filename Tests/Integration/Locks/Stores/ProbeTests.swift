// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import Testing

@Suite("The checks of a running server", .timeLimit(.minutes(15)))
struct ProbeTests {
    @Test func `each master of a cluster is asked for a lock`() async throws {
        let cluster = try await RedisClusterServers(nodeTimeout: .seconds(60))
        try await withLockService(store: RedisLockStore(url: cluster.url + "?timeout=60s")) { locks in
            // The slots of these keys are on three masters.
            for key in ["a", "b", "c"] {
                try await locks.probeAllServers(within: .seconds(60))
                let master = try #require(try cluster.owner(of: key))
                _ = try master.execute("CONFIG", "SET", "maxmemory", "1")
                await #expect(throws: LockError.self) { try await locks.probeAllServers(within: .seconds(60)) }
                _ = try master.execute("CONFIG", "SET", "maxmemory", "0")
            }
        }
    }

    @Test func `a server that is set to evict later is a problem`() async throws {
        let server = try await RedisServer()
        try await withLockService(store: RedisLockStore(url: server.url + "?timeout=60s")) { locks in
            #expect(await locks.setupProblems().isEmpty)
            _ = try server.execute("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
            #expect(await locks.setupProblems().map(\.name) == ["eviction"])
        }
    }
}
