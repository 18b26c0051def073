// SPDX-License-Identifier: Apache-2.0

import HoldfastCache
import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing
import TierTestSupport

@Suite("Caches on servers without locks", .timeLimit(.minutes(15)))
struct CacheTests {
    @Test(arguments: TierKind.allCases)
    func `four services without a lock service load a key once`(_ kind: TierKind) async throws {
        let (url, name) = (try await kind.shared.url(), SharedServers.uniqueName())
        let loads = Mutex(0)
        let caches = Mutex<[SharedCache<String, String>]>([])
        @Sendable func read(_ cache: SharedCache<String, String>) async throws -> String {
            caches.withLock { $0.append(cache) }
            return try await cache.value(for: "k") {
                loads.withLock { $0 += 1 }
                try await eventually { caches.withLock { $0 }.count { $0.statistics().tierMisses > 0 } == 4 }
                return "value"
            }
        }
        try await withThrowingTaskGroup(of: String.self) { group in
            for _ in 0..<4 { group.addTask { @Sendable in try await kind.withCache(name, at: url, work: read) } }
            for try await value in group { #expect(value == "value") }
        }
        #expect(loads.withLock { $0 } == 1)
    }

    @Test func `a value beyond the limit of NATS is an error that names it, and breaks nothing`() async throws {
        let (tier, name) = (try TierKind.nats.tier(await TierKind.nats.shared.url()), SharedServers.uniqueName())
        func write(_ size: Int) async throws {
            _ = try await tier.write(
                [TierWrite(key: "k", payload: Array(repeating: 1, count: size), timeToLive: .seconds(600))],
                in: name
            )
        }
        try await write(1_000_000)
        let error = await #expect(throws: CacheError.self) { try await write(1 << 20) }
        #expect(error?.code == .invalidArgument && error?.message.contains("max_payload") == true)
        #expect(try await tier.read(["k"], in: name).entries[0].payload?.count == 1_000_000)
    }

    @Test(arguments: [
        (TierKind.nats, "&bucket=huge&size=999999GB", "size="), (.nats, "&bucket=many&replicas=3", "replicas="),
        (.hazelcast, "&cluster=other", "cluster="), (.hazelcast, "&map=forbidden", "AccessControlException"),
    ])
    func `a refusal names its reason`(_ kind: TierKind, setting: String, reason: String) async throws {
        let tier = try kind.tier(await kind.shared.url() + setting)
        let error = try await #require(throws: CacheError.self) { try await tier.run() }
        #expect(error.code == .tierRefused && error.message.contains(reason), "\(error)")
    }

    @Test(arguments: [TierKind.nats, .hazelcast])
    func `another server of the list is used when one is down`(_ kind: TierKind) async throws {
        let url = try await kind.shared.url(as: ClosedPort.addresses.joined(separator: ",") + ",")
        #expect(try await kind.tier(url).read(["k"], in: SharedServers.uniqueName()).entries == [.absent])
    }
}
