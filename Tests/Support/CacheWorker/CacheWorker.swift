// SPDX-License-Identifier: Apache-2.0

import CacheTestSupport
import Foundation
import HoldfastCache
import HoldfastFileCache
import HoldfastHazelcast
import HoldfastMemcached
import HoldfastNATS
import HoldfastPostgresCache
import HoldfastRedisCache
import HoldfastTesting

/// One process of a run of `CacheWorkload` with real servers; its argument is a `WorkerOrder`.
@main
enum CacheWorker {
    static func main() async throws {
        let order = try JSONDecoder().decode(WorkerOrder.self, from: Data(CommandLine.arguments[1].utf8))
        let service = try CacheService(configuration: order.plan.service, tier: tier(order.tier), bus: bus(order.bus))
        let host = CacheWorkload.Host(
            process: order.process,
            clock: ContinuousClock(),
            now: { order.now },
            record: order.record
        )
        let workload = CacheWorkload(order.plan, host: host, storage: order, seed: order.seed)
        await workload.run(service, journal: FileWriteJournal(directory: "\(order.directory)/journal-\(order.process)"))
    }

    private static func tier(_ url: String) throws -> any CacheTier {
        let shards = url.split(separator: "+")
        guard shards.count == 1 else {
            return try ShardedTier(shards.enumerated().map { ShardedTier.Shard("\($0)", tier: try tier(String($1))) })
        }
        switch url.prefix(while: { $0 != ":" }) {
        case "memcached": return try MemcachedTier(url: url)
        case "nats": return try NATSCacheTier(url: url)
        case "hazelcast": return try HazelcastTier(url: url)
        case "postgres": return PostgresCacheTier(try PostgresPool(url: url))
        case "file": return try FileCacheTier(FileCacheConfiguration(directory: String(url.dropFirst(5))))
        default: return try RedisCacheTier(RedisCacheConnection(url: url))
        }
    }

    private static func bus(_ url: String) throws -> any CacheBus {
        switch url.prefix(while: { $0 != ":" }) {
        case "nats": try NATSCacheBus(url: url)
        case "file": try FileCacheBus(directory: String(url.dropFirst(5)))
        case "stream": try RedisStreamBus(RedisCacheConnection(url: String(url.dropFirst(7))))
        default: try RedisCacheBus(RedisCacheConnection(url: url))
        }
    }
}
