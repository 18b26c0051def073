// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
package import HoldfastCore
import HoldfastFileCache
import HoldfastRedis
package import HoldfastRedisCache
import HoldfastSQLiteLocks

/// The one place where a URL becomes a store, for services and commands; nothing is sent yet.
///
/// The results are `nil` for PostgreSQL, ZooKeeper and further schemes, whose libraries not every program links.
extension ServiceURL {
    /// How an operator's use of a tier differs from that of a service.
    package struct OperatorSettings: Sendable {
        let timeout: Duration?
        let bus: @Sendable (RedisCacheConnection) -> any CacheBus

        /// Creates settings with the timeout for a URL that sets none, and the bus on Redis.
        package init(timeout: Duration?, bus: @escaping @Sendable (RedisCacheConnection) -> any CacheBus) {
            (self.timeout, self.bus) = (timeout, bus)
        }
    }

    /// Creates the store of the locks; several Redis servers are a Redlock.
    ///
    /// For caches it is `nil` unless they need another store: one that accepts a Redis that evicts keys.
    package func lockStore(forCaches: Bool = false) throws -> (any LockStore)? {
        switch self {
        case .redis(let url) where RedisQuorumConfiguration.names(severalIn: url):
            var quorum = try RedisQuorumConfiguration(url: url)
            if forCaches, quorum.servers.allSatisfy(\.allowsEviction) { return nil }
            for index in quorum.servers.indices where forCaches { quorum.servers[index].allowsEviction = true }
            return try RedisQuorumLockStore(configuration: quorum)
        case .redis(let url):
            var server = try RedisConfiguration(url: url)
            if forCaches, server.allowsEviction { return nil }
            if forCaches { server.allowsEviction = true }
            return try RedisLockStore(configuration: server)
        case _ where forCaches, .postgres, .zookeeper, .other: return nil
        case .memory: return MemoryStore()
        case .sqlite(let path): return SQLiteLockStore(path: path)
        case .directory(let path): return SQLiteLockStore(path: Self.lockFile(in: path))
        }
    }

    /// Creates the tier and the bus that processes share; several Redis servers are shards.
    package func sharedTier(for settings: OperatorSettings? = nil) throws -> (tier: any CacheTier, bus: any CacheBus)? {
        func bus(on connection: RedisCacheConnection) -> any CacheBus {
            settings?.bus(connection) ?? RedisCacheBus(connection)
        }
        switch self {
        case .redis(let url) where RedisQuorumConfiguration.names(severalIn: url):
            let connections = try RedisQuorumConfiguration(url: url).servers.map {
                try RedisCacheConnection(configuration: $0)
            }
            let tier = try ShardedTier(try connections.map { try ShardedTier.Shard($0) }, mayBegin: settings == nil)
            return (tier, bus(on: connections[0]))
        case .redis(let url):
            let connection = try RedisCacheConnection(configuration: .init(url: url, defaultTimeout: settings?.timeout))
            let tier = try RedisCacheTier(connection)
            return (tier, bus(on: connection))
        case .directory(let path):
            let tier = try FileCacheTier(directory: path)
            let bus = try FileCacheBus(directory: path)
            return (tier, bus)
        case .memory, .sqlite, .postgres, .zookeeper, .other: return nil
        }
    }
}

extension RedisConfiguration {
    /// Reads a URL, with another timeout unless it sets one.
    package init(url: String, defaultTimeout: Duration?) throws {
        try self.init(url: url)
        if let defaultTimeout, !Self.sets("timeout", in: url) { self.timeout = defaultTimeout }
    }
}
