// SPDX-License-Identifier: Apache-2.0

/// The ACL rules that a Redis user needs for locks.
///
/// Some permissions are optional:
///
/// | Missing | Effect |
/// |---|---|
/// | `subscribe` | Waiters poll every 100 ms. |
/// | `CLIENT ID`, `TRACKING`, `CACHING` | Waiters for a lock of another library poll every 100 ms. |
/// | `info` | Locks need `eviction=allow`. With Redlock, the restart guard begins when the program connects. |
/// | `role` | A replica is noticed only when it refuses a write. |
/// | `wait` | `replicas=` cannot be used. |
/// | `scan` | `holdfast ls` fails. |
/// | `~hf:o:*` | Deadlocks and emptied Redlock servers are not found, and each name stays in memory for two days. |
///
/// A user of Sentinels needs `SENTINEL MASTER NAME`, `SUBSCRIBE +switch-master` and `PING`.
public enum RedisPermissions {
    /// The commands: scripts and the commands in them, messages, and the setup of a connection.
    ///
    /// Some are optional. Without `role`, a replica is only detected when it refuses a write. Without `info`, the
    /// time since a restart is unknown, and locks need ``RedisConfiguration/allowsEviction``.
    /// Without `subscribe`, waiting requests poll. Without
    /// `client|id`, `client|tracking` and `client|caching`, requests that wait for holders of other libraries poll.
    /// `wait` is for ``RedisConfiguration/replicas``.
    static let commands = [
        "eval", "evalsha", "time", "get", "mget", "getrange", "set", "setrange", "del", "exists", "pexpire", "pttl",
        "zadd", "zrem", "zrange", "zrank", "zcard", "zscore", "hset", "hget", "hmget", "hdel", "hgetall", "sadd",
        "srem", "smembers", "publish", "subscribe", "ping", "scan", "client|setname", "client|id", "client|tracking",
        "client|caching", "info", "role", "wait",
    ]

    /// The additional commands on a cluster: its slot map, and the shard channels of Redis 7.
    ///
    /// A server rejects a rule with an unknown command, so leave out `ssubscribe` and `spublish` on older servers.
    static let clusterCommands = ["cluster|slots", "asking", "ssubscribe", "spublish"]

    /// Returns the rules for `ACL SETUSER`: keys, channels and commands.
    ///
    /// `hf:o:*` is for deadlock detection and the highest fencing token. An empty prefix permits all keys, because a
    /// lock can have any name.
    ///
    /// - Parameters:
    ///   - prefix: The prefix of the keys of all locks; see ``RedisConfiguration/prefix``.
    ///   - isCluster: Whether the rules are for the nodes of a cluster.
    ///   - database: The number of the database.
    /// - Returns: The rules, one word each.
    public static func rules(prefix: String, isCluster: Bool = false, database: Int = 0) -> [String] {
        // Escape the special characters of glob patterns.
        let literal = prefix.map { "*?[]\\".contains($0) ? "\\\($0)" : "\($0)" }.joined()
        let keys = prefix.isEmpty ? ["~*"] : ["~\(literal)*", "~hf:{\(literal)*", "~hf:o:*"]
        var rules = ["resetkeys"] + keys
        rules += ["resetchannels", "&hf:c:*", "&__redis__:invalidate", "-@all"]
        rules += Self.commands.map { "+\($0)" }
        if isCluster { rules += Self.clusterCommands.map { "+\($0)" } }
        if database != 0 { rules.append("+select") }
        return rules
    }
}
