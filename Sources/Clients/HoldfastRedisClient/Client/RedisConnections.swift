// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
package import NIOCore

/// The connections of a lock store or cache on one event loop, and the client that uses them.
package final class RedisConnections: Sendable {
    /// The master or masters to connect to.
    package enum Servers: Sendable {
        /// One master.
        case one(RedisMaster)
        /// The masters of a cluster.
        case cluster(RedisCluster)
    }

    /// The client that sends commands.
    package let client: RedisClient
    /// The servers.
    package let servers: Servers
    private let connector: Connector

    /// Creates connections, which open at their first use.
    ///
    /// - Parameters:
    ///   - configuration: The address and options of the servers.
    ///   - loop: The event loop of the connections.
    ///   - channel: The channel for messages; see ``Subscription``.
    ///   - tracksKeys: Whether to use client tracking for changes of keys, and shard channels on a cluster. Otherwise
    ///     only the channel is used.
    ///   - onChange: Called when a master may lack what it has confirmed before; must not block.
    ///   - onEvent: Called with messages, and when some may have been lost.
    /// - Throws: ``LockError`` if a file for TLS cannot be read.
    package init(
        _ configuration: RedisConfiguration,
        loop: any EventLoop,
        channel: String,
        tracksKeys: Bool = true,
        onChange: (@Sendable (MasterChange) -> Void)? = nil,
        onEvent: @escaping @Sendable (Subscription.Event) -> Void
    ) throws(LockError) {
        self.connector = try Connector(configuration, loop: loop) { onChange?(.replaced(nil)) }
        if let seeds = configuration.cluster {
            let cluster = try RedisCluster(
                self.connector,
                seeds: seeds,
                channel: channel,
                tracksKeys: tracksKeys,
                handlers: RedisCluster.Handlers(onChange: { onChange?($0) }, onEvent: onEvent)
            )
            self.client = RedisClient(cluster: cluster, configuration: configuration, loop: loop)
            self.servers = .cluster(cluster)
        } else {
            let subscription = Subscription(self.connector, channel: channel, tracksKeys: tracksKeys, onEvent: onEvent)
            let onLoss = { @Sendable in
                // Tracking ends with the connection that enabled it.
                if tracksKeys { onEvent(.changed(nil)) }
                // A subscription notices the end of its server, and finds the next one by itself.
                if subscription.finalStatus != .listening { onChange?(.disconnected) }
            }
            let master = RedisMaster(
                configuration: configuration,
                connection: CommandConnection(self.connector, poller: ReplyPoller(for: configuration), onLoss: onLoss),
                subscription: subscription,
                confirming: ConfirmingConnection(self.connector)
            )
            self.client = RedisClient(master: master, configuration: configuration)
            self.servers = .one(master)
            self.connector.watch { [weak master] in master?.startAnew(unlessAt: $0) }
        }
    }

    /// Returns the master that has a key; `nil` if a cluster does not know it yet.
    package func knownMaster(of key: String) -> RedisMaster? {
        switch self.servers {
        case .one(let master): master
        case .cluster(let cluster): cluster.knownMaster(of: RedisSlot(of: key))
        }
    }

    /// Whether a cluster has closed its connections to a node, because it is no master any more.
    package func isRetired(_ master: RedisMaster) -> Bool {
        if case .cluster(let cluster) = self.servers { !cluster.knownNodes.contains { $0 === master } } else { false }
    }

    /// Closes all connections permanently.
    package func close() {
        self.connector.close()
        switch self.servers {
        case .one(let master): master.close()
        case .cluster(let cluster): cluster.close()
        }
    }
}
