// SPDX-License-Identifier: Apache-2.0

/// The address of Redis: one server, or the servers that know where it is.
///
/// ```swift
/// var configuration = RedisConfiguration(.sentinel(RedisSentinels(addresses: addresses, name: "locks")))
/// configuration.timeout = .seconds(2)
/// ```
public enum RedisEndpoint: Sendable, Hashable {
    /// One server.
    case server(RedisAddress)
    /// One server on this machine, by the path of its Unix socket.
    case socket(path: String)
    /// The master that Redis Sentinel reports.
    case sentinel(RedisSentinels)
    /// The nodes of a Redis Cluster; some of them are enough.
    case cluster([RedisAddress])
}

extension RedisConfiguration {
    /// Creates a configuration with default settings.
    ///
    /// - Parameter endpoint: The address.
    public init(_ endpoint: RedisEndpoint) {
        self.init()
        self.endpoint = endpoint
    }

    /// The address.
    ///
    /// A new address replaces all of ``host``, ``port``, ``socketPath``, ``sentinels`` and ``cluster``.
    public var endpoint: RedisEndpoint {
        get {
            if let path = self.socketPath { return .socket(path: path) }
            if let sentinels = self.sentinels { return .sentinel(sentinels) }
            if let cluster = self.cluster { return .cluster(cluster) }
            return .server(RedisAddress(host: self.host, port: self.port))
        }
        set {
            (self.socketPath, self.sentinels, self.cluster) = (nil, nil, nil)
            switch newValue {
            case .server(let address): (self.host, self.port) = (address.host, address.port)
            case .socket(let path): self.socketPath = path
            case .sentinel(let sentinels): self.sentinels = sentinels
            case .cluster(let addresses): self.cluster = addresses
            }
        }
    }
}
