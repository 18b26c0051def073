// SPDX-License-Identifier: Apache-2.0

/// The ACL rules that a Redis user needs for caches.
public enum RedisCachePermissions {
    /// The commands: scripts and the commands in them, reads, messages, and the setup of a connection.
    ///
    /// Some are optional. Without `role`, a replica is only detected when it refuses a write. Without `info`, the
    /// server counts as one that evicts keys, and what it loses in a failover or a restart is noticed less often.
    /// Without `del`, a server without free memory refuses removals and
    /// invalidations. `scan` lists keys, `select` chooses a database other than 0, and `client|setname` names the
    /// connection for operators. `wait` is for `replicas=`. Without the last five, invalidated tags stay for 31 days.
    static let commands = [
        "eval", "evalsha", "time", "get", "getrange", "set", "del", "pttl", "scan", "publish", "subscribe", "ping",
        "client|setname", "info", "role", "select", "wait", "zadd", "zcard", "zrange", "zrem", "pexpire",
    ]

    /// The additional commands of a ``RedisStreamBus``, as rules for `ACL SETUSER`.
    public static let streamCommands = ["+xadd", "+xread", "+xrange", "+xrevrange", "+expire"]

    /// The additional commands on a cluster: its slot map, slots that are migrating, and reads from replicas.
    static let clusterCommands = ["cluster|slots", "asking", "readonly"]

    /// Returns the rules for `ACL SETUSER`: keys, channels and commands.
    ///
    /// - Parameters:
    ///   - prefix: The prefix of the cache's keys.
    ///   - channel: The channel of the bus.
    ///   - isCluster: Whether the rules are for the nodes of a cluster.
    /// - Returns: The rules, one word each.
    public static func rules(
        prefix: String = RedisCacheTier.defaultPrefix,
        channel: String = RedisCacheConnection.defaultChannel,
        isCluster: Bool = false
    ) -> [String] {
        ["resetkeys", "~\(CacheKeys.literal(prefix))*", "resetchannels", "&\(CacheKeys.literal(channel))", "-@all"]
            + (isCluster ? Self.commands + Self.clusterCommands : Self.commands).map { "+\($0)" }
    }
}
