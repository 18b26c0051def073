// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastRedis
package import HoldfastRedisCache
package import HoldfastTestSupport
import HoldfastTesting
import Synchronization
import Testing

/// Several servers that fault tests share where they only look at the outcome.
package enum SharedRedisServers {
    /// Six nodes, three of them masters.
    package static let cluster = SharedResource { try await RedisClusterServers(nodeTimeout: .seconds(15)) }
    /// One master with two replicas and three Sentinels.
    package static let sentinels = SharedResource { try await RedisSentinelServers() }
}

/// Says once that something has happened.
package final class Flag: Sendable {
    private let state = Atomic(false)

    package init() {}

    package var isUp: Bool { self.state.load(ordering: .acquiring) }

    package func raise() { self.state.store(true, ordering: .releasing) }
}

package enum CacheEntry {
    package static func tier(_ url: String, prefix: String = RedisCacheTier.defaultPrefix) throws -> RedisCacheTier {
        try RedisCacheTier(RedisCacheConnection(url: url), prefix: prefix)
    }

    package static func write(
        _ key: String,
        _ text: String = "1",
        life: Duration = .seconds(60),
        if condition: TierWrite.Condition = .always,
        token: UInt64 = 0
    ) -> TierWrite {
        TierWrite(key: key, payload: Array(text.utf8), timeToLive: life, condition: condition, token: token)
    }

    package static func channel() -> String {
        var generator = SystemRandomNumberGenerator()
        return "bus-\(generator.next() as UInt64)"
    }
}

extension CacheTier {
    package func put(_ write: TierWrite, in namespace: String = "n") async throws -> TierWriteReply {
        try await self.write([write], in: namespace)[0]
    }

    /// What is there; its age apart.
    package func get(_ key: String, in namespace: String = "n", for purpose: TierReadPurpose = .storage) async throws
        -> TierEntry
    {
        let entry = try await self.read([key], in: namespace, for: purpose).entries[0]
        return TierEntry(payload: entry.payload, version: entry.version)
    }
}

extension TierWriteReply {
    package var version: UInt64? { if case .written(let version) = self { version } else { nil } }
}

/// Runs buses beside a test.
package func running(_ buses: [any CacheBus], _ body: @escaping @Sendable () async throws -> Void) async throws {
    try await withThrowingTaskGroup(of: Bool.self) { group in
        for bus in buses {
            group.addTask {
                try await bus.run()
                return false
            }
        }
        group.addTask {
            try await body()
            return true
        }
        defer { group.cancelAll() }
        while try await group.next() == false {}
    }
}
