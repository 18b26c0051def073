// SPDX-License-Identifier: Apache-2.0

import HoldfastRedisClient
public import HoldfastTiers

extension ShardedTier.Shard {
    /// Creates a shard on a Redis server, whose name is the address of the server.
    ///
    /// ```swift
    /// let (a, b) = (try RedisCacheConnection(url: "redis://cache-1"), try RedisCacheConnection(url: "redis://cache-2"))
    /// let tier = try ShardedTier([ShardedTier.Shard(a), ShardedTier.Shard(b)])
    /// let bus = RedisCacheBus(a)
    /// ```
    ///
    /// `holdfast cache` uses the same names, for the same addresses.
    ///
    /// - Parameter connection: The connections to the server.
    /// - Throws: `CacheError` with code `invalidArgument` if the prefix is invalid.
    public init(_ connection: RedisCacheConnection) throws(CacheError) {
        self.init(connection.configuration.displayAddress, tier: try RedisCacheTier(connection))
    }
}
