// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastRedisClient
public import HoldfastTiers
import NIOCore
import NIOPosix

/// The connections of a process to the Redis of its shared caches: one for commands, one for messages.
///
/// ```swift
/// let redis = try RedisCacheConnection(configuration: RedisConfiguration(url: "redis://cache.internal"))
/// let tier = RedisCacheTier(redis)
/// let bus = RedisCacheBus(redis)
/// ```
///
/// Connects to one server, to the master that Sentinels report, or to a cluster. Several independent servers need a
/// connection each; `ShardedTier` divides a cache among them.
///
/// Both connections are opened at their first use, and closed when the object is released. ``RedisConfiguration/replicas``
/// adds one for changes, and ``RedisConfiguration/readsFromReplicas`` one to each replica.
/// ``RedisConfiguration/offersExecutor`` is for locks and has no effect here.
///
/// **Several applications on one server** need a database or a ``RedisConfiguration/prefix`` each (`redis://host/2`,
/// `redis://host?prefix=staging:`), so that neither their entries nor their messages mix.
///
/// **Eviction.** Servers that evict keys are accepted, whatever ``RedisConfiguration/allowsEviction`` says.
public final class RedisCacheConnection: Sendable {
    /// The default channel of the bus.
    public static let defaultChannel = "hfc:bus"

    /// The address and options of the servers.
    public let configuration: RedisConfiguration
    /// The channel of the bus.
    public let channel: String

    /// The prefix of the configuration.
    ///
    /// ``RedisCacheTier`` puts it before ``RedisCacheTier/defaultPrefix``.
    let prefix: String
    let access: RedisConnections
    let hub: BusHub

    /// Creates the connections, which open at their first use.
    ///
    /// - Parameters:
    ///   - configuration: The address and options of the servers.
    ///   - channel: The channel of the bus, the same in all processes that share entries.
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range.
    public init(
        configuration: RedisConfiguration,
        channel: String = RedisCacheConnection.defaultChannel
    ) throws(CacheError) {
        guard (1...256).contains(channel.utf8.count) else {
            throw CacheError(.invalidArgument, "the channel of a bus must have 1 to 256 bytes")
        }
        self.prefix = configuration.prefix
        var configuration = configuration
        configuration.offersExecutor = false
        configuration.prefix = ""
        self.configuration = configuration
        self.channel = channel
        // The client tries keys with this prefix to learn whether one server has all.
        configuration.prefix = self.prefix
        configuration.allowsEviction = true
        // A load would wait for its claim and its write, which the cache can do without.
        configuration.waitsForMissingReplicas = false
        let loop = MultiThreadedEventLoopGroup.singleton.any()
        let hub = BusHub(loop)
        self.hub = hub
        do throws(LockError) {
            try configuration.check()
            self.access = try RedisConnections(configuration, loop: loop, channel: channel, tracksKeys: false) {
                hub.receive($0)
            }
        } catch {
            throw CacheFailure.error(error)
        }
    }

    /// Creates the connections from a URL; they open at their first use.
    ///
    /// - Parameters:
    ///   - url: A URL as for ``RedisConfiguration/init(url:)``. Errors never quote it.
    ///   - channel: The channel of the bus, the same in all processes that share entries.
    /// - Throws: `CacheError` with code `invalidArgument` if the URL is invalid or lists several masters.
    public convenience init(url: String, channel: String = RedisCacheConnection.defaultChannel) throws(CacheError) {
        guard !RedisConfiguration.namesSeveralMasters(url) else {
            throw CacheError(
                .invalidArgument,
                "connect to one server at a time; ShardedTier divides a cache among several"
            )
        }
        let configuration: RedisConfiguration
        do throws(LockError) {
            configuration = try RedisConfiguration(url: url)
        } catch {
            throw CacheFailure.error(error)
        }
        try self.init(configuration: configuration, channel: channel)
    }

    deinit { self.access.close() }

    var client: RedisClient { self.access.client }

    /// Checks whether the server accepts commands.
    ///
    /// - Throws: `CacheError` if the server refuses the connection or the command. A server that cannot be reached or
    ///   accepts no writes for now is not an error.
    func check() async throws(CacheError) {
        do throws(LockError) {
            _ = try await self.client.run(["PING"])
        } catch  where error.isLastingRefusal {
            throw CacheFailure.error(error, channel: self.channel)
        } catch {
            // The server may start later. Each call reports an unreachable server by itself.
        }
    }
}
