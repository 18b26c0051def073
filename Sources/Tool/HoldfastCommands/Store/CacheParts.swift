// SPDX-License-Identifier: Apache-2.0

package import HoldfastCache
import HoldfastConsole
import HoldfastCore
import HoldfastFileCache
import HoldfastPostgresCache
import HoldfastPostgresClient
package import HoldfastRedis
package import HoldfastRedisCache
import HoldfastSupport
import HoldfastSystem

/// The parts of a shared cache: the tier that keeps the entries, and the bus that notifies other processes.
package struct CacheParts: Sendable {
    /// The tier with the entries.
    package let tier: any CacheTier
    /// The bus that announces changes; `nil` if the store has none.
    package let bus: (any CacheBus)?

    /// The tier if it is on Redis, which can tell more about entries.
    package var redis: RedisCacheTier? { self.tier as? RedisCacheTier }

    /// The timeout for calls of operators: reading hundreds of entries from a busy server takes longer than a lock.
    package static let operatorTimeout: Duration = .seconds(5)

    /// Creates the tier and the bus, which share their connections.
    ///
    /// - Parameters:
    ///   - url: The store.
    ///   - timeout: The timeout of a call if the URL does not set one; `nil` for the default.
    ///   - mayCreate: Whether a missing directory, bucket or table is created; otherwise it is an error, most likely a typo.
    /// - Returns: The parts; nothing is sent yet.
    /// - Throws: ``CommandFailure`` if the URL names a store that keeps no caches.
    package static func make(_ url: StoreURL, timeout: Duration? = nil, mayCreate: Bool = true) throws -> CacheParts {
        switch url {
        case .redis(let text) where RedisQuorumConfiguration.names(severalIn: text):
            let servers = try RedisQuorumConfiguration(url: text).servers
            let connections = try servers.map { try RedisCacheConnection(configuration: $0) }
            return CacheParts(
                tier: try ShardedTier(try connections.map { try ShardedTier.Shard($0) }, mayBegin: false),
                bus: connections.first.map { RedisAnnouncements($0) }
            )
        case .redis(let text):
            let configuration = try Self.configuration(url: text, timeout: timeout)
            let connection = try RedisCacheConnection(configuration: configuration)
            return CacheParts(tier: try RedisCacheTier(connection), bus: RedisAnnouncements(connection))
        case .postgres(var url):
            if !mayCreate { url.settings.installs = false }
            let pool = PostgresPool(url)
            return CacheParts(tier: PostgresCacheTier(pool), bus: PostgresCacheBus(pool))
        case .directory(let path):
            guard mayCreate || access(path, F_OK) == 0 || errno != ENOENT else {
                let message = "there is no directory \(TerminalText.escaped(path)); a service or `cache set` creates it"
                throw CommandFailure(ExitStatus.unavailable, message: message)
            }
            return CacheParts(tier: try FileCacheTier(directory: path), bus: try FileCacheBus(directory: path))
        case .cacheServer(let url):
            return CacheParts(tier: try url.tier(timeout: timeout, mayCreate: mayCreate), bus: try url.bus())
        case .memory, .sqlite, .zookeeper:
            throw CommandFailure(
                ExitStatus.configuration,
                message:
                    "a shared cache needs a Redis server, Redis Sentinel, a Redis Cluster, PostgreSQL, Memcached, NATS, Hazelcast "
                    + "or a directory; use --store redis://HOST, postgres://HOST/DATABASE, memcached://HOST, nats://HOST, hazelcast://HOST or file:/DIRECTORY"
            )
        }
    }

    /// The configuration of the connections, with the timeout of the URL or the given one.
    package static func configuration(url: String, timeout: Duration?) throws -> RedisConfiguration {
        var configuration = try RedisConfiguration(url: url)
        if let timeout, !RedisConfiguration.sets("timeout", in: url) { configuration.timeout = timeout }
        return configuration
    }
}
