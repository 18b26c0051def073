// SPDX-License-Identifier: Apache-2.0

/// The address of a server.
public struct RedisAddress: Sendable, Hashable, CustomStringConvertible {
    /// The host name or address.
    public var host: String
    /// The port.
    public var port: Int

    /// Creates an address.
    public init(host: String, port: Int) {
        self.host = host
        self.port = port
    }

    /// `host:port`.
    public var description: String {
        self.host.contains(":") ? "[\(self.host)]:\(self.port)" : "\(self.host):\(self.port)"
    }
}

/// The Sentinels that report the address of a master.
///
/// The description never contains the password.
public struct RedisSentinels: Sendable, Hashable {
    /// The addresses of the Sentinels; others are not discovered.
    public var addresses: [RedisAddress]
    /// The name of the master in the configuration of the Sentinels.
    public var name: String
    /// The user for `AUTH` with the Sentinels, or `nil` for the default user.
    public var user: String?
    /// The password for `AUTH` with the Sentinels, or `nil` for none.
    public var password: String?

    /// The default port of Sentinel.
    public static let defaultPort = 26_379
    /// How many Sentinels can be listed.
    public static let counts = 1...15

    /// Creates a list of Sentinels for a master.
    ///
    /// - Parameters:
    ///   - addresses: The Sentinels.
    ///   - name: The name of the master in the configuration of the Sentinels.
    public init(addresses: [RedisAddress], name: String) {
        self.addresses = addresses
        self.name = name
    }
}

extension RedisSentinels: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// `host:port,…/NAME`, without user and password.
    public var description: String { "\(self.addresses.map(\.description).joined(separator: ","))/\(self.name)" }

    /// The same as ``description``.
    public var debugDescription: String { self.description }

    /// Contains only the description, so that `dump` does not show the password.
    public var customMirror: Mirror { Mirror(self, children: ["sentinels": self.description]) }
}
