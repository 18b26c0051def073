// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastFileCache
import HoldfastRedis
import HoldfastRedisCache
import HoldfastSQLiteLocks

#if Postgres
import HoldfastPostgres
import HoldfastPostgresCache
#endif

/// The store, the tier and the bus that a URL stands for.
struct ServiceParts {
    /// The forms of a URL, for error messages.
    private static let forms =
        "redis://HOST:PORT/DATABASE, postgres://USER@HOST/DATABASE, file:/DIRECTORY, sqlite:PATH or memory:"

    /// The store of the user's locks.
    var store: any LockStore
    /// The store of the locks of loads, if it is another one.
    ///
    /// A Redis that evicts keys is refused for the user's locks. It is good enough for those of loads, because a lost
    /// lock only costs another load.
    var loadStore: (any LockStore)?
    var tier: (any CacheTier)?
    var bus: (any CacheBus)?

    /// Creates the parts; nothing is sent yet.
    static func make(_ url: String, clock: any LeaseClock = ContinuousClock()) throws -> ServiceParts {
        switch try Self.read(url) {
        case .memory: return ServiceParts(store: MemoryStore(clock: clock), tier: MemoryTier(clock: clock))
        case _ where !(clock is ContinuousClock):
            throw LockError(.invalidArgument, "only the URL memory: follows another clock; other stores have their own")
        case .sqlite(let path): return ServiceParts(store: SQLiteLockStore(path: path))
        case .directory(let path):
            return ServiceParts(
                store: SQLiteLockStore(path: ServiceURL.lockFile(in: path)),
                tier: try FileCacheTier(directory: path),
                bus: try FileCacheBus(directory: path)
            )
        case .redis(let url) where RedisQuorumConfiguration.names(severalIn: url):
            return try Self.make(RedisQuorumConfiguration(url: url))
        case .redis(let url): return try Self.make(RedisConfiguration(url: url))
        case .postgres(let url): return try Self.make(postgres: url)
        case .other(let url, let scheme):
            let problem = ServiceURL.unknown(url, scheme: scheme, forms: Self.forms)
            let hint = "; HoldfastService(locks:caches:) takes other stores, such as ZooKeeper, Memcached and NATS"
            throw LockError(.invalidArgument, problem.description + hint)
        }
    }

    private static func read(_ url: String) throws(LockError) -> ServiceURL {
        do {
            return try ServiceURL(url, forms: Self.forms)
        } catch {
            throw LockError(.invalidArgument, error.description)
        }
    }

    private static func make(postgres url: String) throws(LockError) -> ServiceParts {
        #if Postgres
        let pool = try PostgresPool(url: url)
        return ServiceParts(store: PostgresLockStore(pool), tier: PostgresCacheTier(pool), bus: PostgresCacheBus(pool))
        #else
        throw LockError(
            .invalidArgument,
            #"a PostgreSQL URL needs libpq-dev, and traits: ["Postgres"] where your Package.swift names holdfast"#
        )
        #endif
    }

    private static func make(_ server: RedisConfiguration) throws -> ServiceParts {
        var evicting = server
        evicting.allowsEviction = true
        let connection = try RedisCacheConnection(configuration: server)
        return ServiceParts(
            store: try RedisLockStore(configuration: server),
            loadStore: evicting == server ? nil : try RedisLockStore(configuration: evicting),
            tier: try RedisCacheTier(connection),
            bus: RedisCacheBus(connection)
        )
    }

    private static func make(_ quorum: RedisQuorumConfiguration) throws -> ServiceParts {
        var evicting = quorum
        for index in evicting.servers.indices { evicting.servers[index].allowsEviction = true }
        let connections = try quorum.servers.map { try RedisCacheConnection(configuration: $0) }
        return ServiceParts(
            store: try RedisQuorumLockStore(configuration: quorum),
            loadStore: evicting == quorum ? nil : try RedisQuorumLockStore(configuration: evicting),
            tier: try ShardedTier(try connections.map { try ShardedTier.Shard($0) }),
            bus: connections.first.map { RedisCacheBus($0) }
        )
    }
}
