// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCache
import HoldfastCore
import HoldfastRedis
import HoldfastRedisCache
import HoldfastTestSupport
import Testing

/// Runs services with a cache each, as if each were a process.
package func withSharedCaches(
    _ count: Int,
    named name: String = "faults",
    url: String,
    locks lockURL: String? = nil,
    fillLease: Duration = .seconds(5),
    channel: String = CacheEntry.channel(),
    _ body: @escaping @Sendable ([SharedCache<String, String>]) async throws -> Void
) async throws {
    // The first may have a way of its own to the locks.
    let locks = try (0..<count).map { number in
        try LockService(store: RedisLockStore(url: number == 0 ? lockURL ?? url : url))
    }
    let services = try locks.map { locks in
        let redis = try RedisCacheConnection(url: url, channel: channel)
        return try CacheService(tier: RedisCacheTier(redis), bus: RedisCacheBus(redis), locks: locks)
    }
    let caches = try services.map { service in
        try service.sharedCache(name, of: String.self, keyedBy: String.self) {
            $0.options.timeToLive = .seconds(600)
            $0.loadLease = fillLease
            $0.guardsLoadsWithLocks = lockURL != nil
        }
    }
    try await withThrowingTaskGroup(of: Bool.self) { group in
        for one in locks {
            group.addTask {
                try await one.run()
                return false
            }
        }
        for one in services {
            group.addTask {
                try await one.run()
                return false
            }
        }
        group.addTask {
            try await eventually("no news come") { services.allSatisfy(\.isListening) }
            try await body(caches)
            return true
        }
        defer { group.cancelAll() }
        while try await group.next() == false {}
    }
}
