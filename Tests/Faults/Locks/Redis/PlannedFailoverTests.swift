// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import HoldfastRedis
import HoldfastTestSupport
import HoldfastTesting
import Testing

/// The commands that Docs/Stores/Redis.md gives for a planned failover.
@Suite("A planned failover under Sentinel", .fault, .timeLimit(.minutes(5)))
struct PlannedFailoverTests {
    @Test(.row("R10"))
    func `pausing writes before SENTINEL FAILOVER loses no lock, and locks are granted again within seconds`()
        async throws
    {
        let servers = try await RedisSentinelServers()
        try servers.useDefaultTimeouts()
        let old = servers.servers[0]
        try await withLockService(store: try RedisLockStore(url: servers.url)) { locks in
            var leases = [try await locks.acquire("before")]
            try old.execute("CLIENT", "PAUSE", "20000", "WRITE")
            try #require(try servers.failOver())
            var waits: [Duration] = []
            let end = ContinuousClock.now + .seconds(25)
            while .now < end {
                let start = ContinuousClock.now
                leases.append(try await locks.acquire(Resource("during/\(leases.count)")))
                waits.append(.now - start)
                try await Task.sleep(for: .milliseconds(50))
            }
            #expect(try old.execute("ROLE").hasPrefix("slave"))
            for lease in leases { #expect(await lease.release() == .released) }
            try await measure("the longest wait for a lock in a planned failover", within: .seconds(5), tries: 1) {
                waits.max() ?? .zero
            }
        }
    }
}
