// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import NIOCore

/// A master and the connections to it.
///
/// One connection is for commands, and one for messages, which opens when a request waits. If replicas must confirm
/// commands, there is another one for them.
package final class RedisMaster: Sendable {
    /// The address and options of the master.
    package let configuration: RedisConfiguration
    /// The connection for commands.
    package let connection: CommandConnection
    /// The connection for messages.
    package let subscription: Subscription
    /// The connection for commands that replicas must confirm; `nil` if there are none.
    let confirming: ConfirmingConnection?
    /// The replicas for reads; `nil` if all reads go to the master.
    package let replicas: RedisReplicas?

    init(
        configuration: RedisConfiguration,
        connection: CommandConnection,
        subscription: Subscription,
        confirming: ConfirmingConnection? = nil
    ) {
        self.configuration = configuration
        self.connection = connection
        self.subscription = subscription
        self.confirming = confirming
        self.replicas = configuration.readsFromReplicas ? RedisReplicas(of: connection, as: configuration) : nil
    }

    /// The configured address.
    package var address: RedisAddress { RedisAddress(host: self.configuration.host, port: self.configuration.port) }

    /// The address of the current server: behind Sentinel the one that was found last, or the path of a Unix socket.
    package var displayAddress: String {
        self.configuration.socketPath ?? (self.connection.found ?? self.address).description
    }

    /// Returns whether the master replies within the timeout, also if that is with a refusal.
    func answers() async -> Bool {
        do {
            _ = try await RedisClient(master: self, configuration: self.configuration).run(["PING"])
            return true
        } catch {
            return error.code != .storeUnavailable
        }
    }

    /// The channel for messages to this store.
    package var channel: String { self.subscription.messages }

    /// Closes the connections that lead to another server than the current master.
    func startAnew(unlessAt address: RedisAddress) {
        self.connection.startAnew(unlessAt: address)
        self.confirming?.startAnew(unlessAt: address)
        self.subscription.startAnew(unlessAt: address)
    }

    /// Closes all connections permanently.
    func close() {
        self.connection.close()
        self.confirming?.close()
        self.replicas?.close()
        self.subscription.close()
    }
}
