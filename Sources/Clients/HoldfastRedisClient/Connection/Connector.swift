// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
package import HoldfastCore
import HoldfastSystem
package import NIOCore
import NIOPosix

/// Opens connections to one server: by TCP or a Unix socket, unencrypted or with TLS.
package struct Connector: Sendable {
    /// The size of one read from the socket.
    ///
    /// Smaller reads let the next commands start earlier, and hiredis gets the same number of bytes at once.
    private static let readSize = 16 * 1024

    /// The address and options of the server.
    package private(set) var configuration: RedisConfiguration
    /// The event loop of the connections.
    package let loop: any EventLoop
    private let security: TransportSecurity?
    /// Asks the Sentinels, if they are used.
    let sentinelClient: SentinelClient?
    /// The connections that this connector opens; `nil` if they do not move together.
    private(set) var group: ConnectionGroup?

    /// Creates a connector and reads the files for TLS, without connecting.
    ///
    /// - Parameters:
    ///   - configuration: The address and options of the server.
    ///   - loop: The event loop of the connections.
    ///   - onReplacement: Called on the event loop when a connection has reached another server than the previous one.
    /// - Throws: ``LockError`` if a file cannot be read, or if this build does not contain TLS.
    package init(
        _ configuration: RedisConfiguration,
        loop: any EventLoop,
        onReplacement: @escaping @Sendable () -> Void = {}
    ) throws(LockError) {
        self.group = ConnectionGroup(onReplacement: onReplacement)
        self.configuration = configuration
        self.loop = loop
        self.security = try configuration.tls.map { tls throws(LockError) in
            try TransportSecurity(tls)
        }
        self.sentinelClient = try configuration.sentinels.map { sentinels throws(LockError) in
            try SentinelClient(sentinels, for: configuration, loop: loop)
        }
    }

    /// Whether only a new connection tells which master the address stands for.
    var hasMovableEndpoint: Bool {
        let configuration = self.configuration
        return configuration.socketPath == nil && configuration.sentinels == nil && !configuration.isSentinel
            && !configuration.isClusterNode && !configuration.isReplica
    }

    /// A connector to the same address, whose connections accept any server and are not counted.
    var forProbes: Connector {
        var connector = self
        connector.configuration.allowsEviction = true
        connector.configuration.statistics = nil
        connector.group = nil
        return connector
    }

    /// The address of the master that Sentinels reported last, if they are used.
    var found: RedisAddress? { self.sentinelClient?.found }

    /// Sets the handler that receives the address of the master each time Sentinels report it, if they are used.
    func watch(_ onFind: @escaping @Sendable (RedisAddress) -> Void) { self.sentinelClient?.watch(onFind) }

    private var address: RedisAddress {
        RedisAddress(host: self.configuration.host, port: self.configuration.port)
    }

    /// Stops watching the Sentinels.
    func close() { self.sentinelClient?.close() }

    /// Connects within the configured timeout.
    ///
    /// - Parameters:
    ///   - onTarget: Called with the address of the master if Sentinels report it.
    ///   - handler: Returns the channel handler of the connection.
    /// - Returns: The connection.
    func connect(
        onTarget: @escaping @Sendable (RedisAddress) -> Void,
        handler: @escaping @Sendable () throws -> ReplyHandler
    ) -> EventLoopFuture<any Channel> {
        if let path = self.configuration.socketPath {
            return self.bootstrap(to: self.address, handler: handler).connect(unixDomainSocketPath: path).hop(
                to: self.loop
            )
        }
        guard let sentinelClient = self.sentinelClient else { return self.connect(to: self.address, handler: handler) }
        return sentinelClient.find().flatMap { address in
            onTarget(address)
            return self.connect(to: address, handler: handler)
        }
    }

    private func connect(
        to address: RedisAddress,
        handler: @escaping @Sendable () throws -> ReplyHandler
    ) -> EventLoopFuture<any Channel> {
        self.bootstrap(to: address, handler: handler)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .keepingAlive(after: self.configuration.keepAlive)
            .connect(host: address.host, port: address.port).hop(to: self.loop)
    }

    private func bootstrap(
        to address: RedisAddress,
        handler: @escaping @Sendable () throws -> ReplyHandler
    ) -> ClientBootstrap {
        ClientBootstrap(group: self.loop)
            .connectTimeout(.nanoseconds(self.configuration.timeout.nanoseconds))
            .channelOption(.recvAllocator, value: FixedSizeRecvByteBufferAllocator(capacity: Self.readSize))
            .channelInitializer { [security] channel in
                channel.eventLoop.makeCompletedFuture {
                    try security?.secure(channel, host: address.host)
                    try channel.pipeline.syncOperations.addHandler(handler())
                }
            }
    }
}
