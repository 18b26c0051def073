// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
package import HoldfastCore

/// The address of a Redis server and the options of its connections.
///
/// The description never contains the password.
public struct RedisConfiguration: Sendable, Hashable {
    /// The host name or address.
    public var host: String
    /// The port.
    public var port: Int
    /// The path of a Unix socket; it replaces host and port.
    public var socketPath: String?
    /// The Sentinels that report the address of the master; they replace host and port.
    public var sentinels: RedisSentinels?
    /// Nodes of a Redis Cluster, from which the client discovers the others; they replace host and port.
    public var cluster: [RedisAddress]?
    /// How many replicas must confirm a grant, and a change of a cache.
    ///
    /// With 0, the default, a master that fails right after a grant can lose it, and the new master can grant the lock
    /// again. If fewer replicas confirm a grant within ``replicaTimeout``, the lock is released and the request fails.
    ///
    /// A change of a cache that too few replicas confirm throws. Loads of a cache and their locks do not wait.
    ///
    /// Confirmations add a round trip to the replicas. They reduce the risk but do not remove it, because a failover can
    /// promote a replica that has not confirmed. They need one more connection, on which acquire requests and upgrades
    /// wait even if they find the lock busy. Renewals and releases do not wait for them.
    public var replicas: Int
    /// How long to wait for the confirmations of replicas, and for a read from one.
    public var replicaTimeout: Duration
    /// Whether caches read fresh entries from replicas, where the consistency level of the read allows it.
    ///
    /// Locks always use the master.
    public var readsFromReplicas = false
    /// How far a replica may be behind its master and still be read, from 10 ms to 60 s.
    public var maximumReplicaLag: Duration = .seconds(1)
    /// How long a TCP connection may be idle before the system probes it, from 1 s to 2 h; `nil` for no probes.
    ///
    /// The connection ends after three probes without an answer. They are this time apart, at most 10 s.
    public var keepAlive: Duration? = KeepAlive.standard
    /// The TLS settings, or `nil` for an unencrypted connection.
    public var tls: RedisTLS?
    /// The user for `AUTH`, or `nil` for the default user.
    public var user: String?
    /// The password for `AUTH`, or `nil` for none.
    public var password: String?
    /// The number of the database.
    public var database: Int
    /// The prefix of all keys of locks and caches.
    ///
    /// It is empty by default, as in other Redlock libraries.
    public var prefix: String
    /// The timeout of a call, including retries and reconnects.
    public var timeout: Duration
    /// The name of the connections in `CLIENT LIST`.
    public var clientName: String
    /// Whether to accept a server that may evict keys, and locks with them.
    ///
    /// A `RedisCacheTier` accepts such a server anyway.
    public var allowsEviction: Bool
    /// Whether to refuse a master that accepts writes without its replicas (`min-replicas-to-write 0`).
    ///
    /// Applies to masters behind Sentinel and on a cluster. While such a master is cut off, it accepts changes of caches
    /// and sessions that a failover then loses.
    public var refusesLoneMaster = false
    /// How many commands may wait for a reply before new ones are refused.
    public var maximumPending: Int
    /// Whether the store provides an executor that runs tasks on the thread of its connections.
    ///
    /// See `RedisLockStore.executor`. The store then uses one more connection, for renewals.
    public var offersExecutor = false
    /// Whether a write that the server refuses for want of replicas is repeated until the timeout.
    package var waitsForMissingReplicas = true
    /// Whether a caller may wait for a quick reply on its own thread, by polling the socket for up to 0.5 ms.
    ///
    /// This is for a server on the same machine, which answers in less time than it takes to wake other threads. A
    /// connection finds out by itself whether it pays. The setting has no effect across a network, with TLS, on a
    /// cluster, on the servers of a majority, with ``offersExecutor``, and on a machine with one processor.
    public var pollsForReplies = true
    /// Counts commands, their times and their bytes; `nil` to count nothing.
    public var statistics: RedisCommandStatistics?
    /// Whether the server is a node of a cluster.
    package var isClusterNode = false
    /// Whether the server is a replica that is read.
    package var isReplica = false
    /// Whether the server is a Sentinel, which stores no locks.
    package var isSentinel = false
    /// Whether to read the uptime of the server on each new connection.
    package var asksUptime = false

    /// The default port of Redis.
    public static let defaultPort = 6379
    /// The default of ``timeout``.
    public static let defaultTimeout: Duration = .seconds(1)
    /// How many nodes of a cluster can be listed; the client discovers the others.
    public static let clusterNodes = 1...100
    /// The range of ``timeout``.
    package static let timeouts: ClosedRange<Duration> = .milliseconds(10) ... .seconds(60)

    /// Creates a configuration for a host, with defaults for all other settings.
    ///
    /// - Parameters:
    ///   - host: The host name or address.
    ///   - port: The port.
    public init(host: String = "127.0.0.1", port: Int = RedisConfiguration.defaultPort) {
        self.host = host
        self.port = port
        self.socketPath = nil
        self.sentinels = nil
        self.cluster = nil
        self.replicas = 0
        self.replicaTimeout = .milliseconds(100)
        self.tls = nil
        self.user = nil
        self.password = nil
        self.database = 0
        self.prefix = ""
        self.timeout = Self.defaultTimeout
        self.clientName = "holdfast"
        self.allowsEviction = false
        self.maximumPending = 32_768
    }

    /// Checks the settings.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if a setting is out of its range.
    package func check() throws(LockError) {
        if let path = self.socketPath {
            // The limit of the kernel, including the terminating zero.
            guard path.hasPrefix("/"), path.utf8.count < 108, !path.utf8.contains(0) else {
                throw Self.invalid("the path of a socket must begin with / and have fewer than 108 bytes")
            }
            guard self.tls == nil else { throw Self.invalid("a Unix socket is not encrypted") }
        }
        if let sentinels = self.sentinels {
            guard RedisSentinels.counts.contains(sentinels.addresses.count), !sentinels.name.isEmpty else {
                throw Self.invalid(
                    "it names no Sentinel, or not the master; write redis+sentinel://host,host,host/NAME"
                )
            }
            guard sentinels.addresses.allSatisfy({ !$0.host.isEmpty && (1...65_535).contains($0.port) }) else {
                throw Self.invalid("a Sentinel has no host, or a port outside 1 to 65535")
            }
        }
        if let nodes = self.cluster {
            guard Self.clusterNodes.contains(nodes.count),
                nodes.allSatisfy({ !$0.host.isEmpty && (1...65_535).contains($0.port) })
            else { throw Self.invalid("it names no node of the cluster, or one with a port outside 1 to 65535") }
            guard self.database == 0 else { throw Self.invalid("a cluster has no database but 0") }
        }
        guard Self.timeouts.contains(self.timeout) else {
            throw Self.invalid("timeout must be from 10ms to 60s, and is \(self.timeout.brief)")
        }
        guard (0...100).contains(self.replicas) else { throw Self.invalid("replicas must be from 0 to 100") }
        guard self.replicaTimeout >= .milliseconds(1), self.replicaTimeout <= self.timeout else {
            throw Self.invalid("replica-timeout must be from 1ms to the timeout of a call, \(self.timeout.brief)")
        }
        guard Self.timeouts.contains(self.maximumReplicaLag) else {
            throw Self.invalid("replica-lag must be from 10ms to 60s")
        }
        if let idle = self.keepAlive, !KeepAlive.range.contains(idle) {
            throw Self.invalid("keepalive must be from 1s to 2h, or off")
        }
        if let tls = self.tls, tls.keyFile != nil, tls.certificateFile == nil {
            throw Self.invalid("it has a key= without a cert=")
        }
        guard !self.host.isEmpty else { throw Self.invalid("it has no host") }
        guard (1...65_535).contains(self.port) else { throw Self.invalid("port \(self.port) is outside 1 to 65535") }
        guard (0...65_535).contains(self.database) else {
            throw Self.invalid("the database must be a number from 0, as in redis://host/2")
        }
        guard !self.prefix.contains(where: { $0 == "{" || $0 == "}" }), self.prefix.utf8.count <= 128 else {
            throw Self.invalid("the prefix has a brace or is longer than 128 bytes")
        }
        guard !self.clientName.isEmpty, self.clientName.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F }) else {
            throw Self.invalid("the client name may have no spaces and only ASCII characters")
        }
        guard self.maximumPending > 0 else { throw Self.invalid("maximumPending must be above 0") }
    }

    /// Returns an error for an address or setting that cannot be used.
    package static func invalid(_ reason: String) -> LockError {
        LockError(.invalidArgument, "this Redis address cannot be used: \(reason)")
    }
}

extension RedisConfiguration: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// The URL without user, password and settings.
    ///
    /// For example `redis://host:port/database`, `rediss://…`, `redis+sentinel://…/NAME`, `redis+cluster://…` or
    /// `redis+unix://path`.
    public var description: String {
        if let path = self.socketPath { return "redis+unix://\(path)" }
        if let sentinels = self.sentinels {
            return "\(self.tls == nil ? "redis" : "rediss")+sentinel://\(sentinels)"
        }
        if let nodes = self.cluster {
            let hosts = nodes.map(\.description).joined(separator: ",")
            return "\(self.tls == nil ? "redis" : "rediss")+cluster://\(hosts)"
        }
        return "\(self.tls == nil ? "redis" : "rediss")://\(self.displayAddress)/\(self.database)"
    }

    /// `host:port`, the path of the socket, or `master` and its name if Sentinels report the address.
    package var displayAddress: String {
        if let sentinels = self.sentinels { return "master \(sentinels.name)" }
        return self.socketPath ?? RedisAddress(host: self.host, port: self.port).description
    }

    /// The same as ``description``.
    public var debugDescription: String { self.description }

    /// Contains only the description, so that `dump` does not show the password.
    public var customMirror: Mirror { Mirror(self, children: ["address": self.description]) }
}
