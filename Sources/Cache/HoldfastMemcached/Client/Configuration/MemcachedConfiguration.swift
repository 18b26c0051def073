// SPDX-License-Identifier: Apache-2.0

package import HoldfastConnection
package import HoldfastCore
package import NIOCore

/// The address of one server.
package enum MemcachedAddress: Sendable, Hashable, CustomStringConvertible {
    /// A host name or an IP address, and a port.
    case host(String, port: Int)
    /// The path of a Unix socket.
    case socket(String)

    /// The default port of Memcached.
    package static let defaultPort = 11_211

    /// `host:port`, or the path.
    package var description: String {
        switch self {
        case .host(let host, let port): host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        case .socket(let path): path
        }
    }
}

/// One of the servers that share the keys.
package struct MemcachedServer: Sendable, Hashable {
    /// The address.
    package var address: MemcachedAddress
    /// The name and weight, which decide about the keys of the server.
    package var node: ServerRing.Node

    /// Creates a server.
    ///
    /// - Parameters:
    ///   - address: The address.
    ///   - name: The name by which keys are placed; `nil` for the address. With a name, a server can get another address
    ///     and keep its keys.
    ///   - weight: Its share of the keys beside the other servers, 1 or more.
    package init(_ address: MemcachedAddress, name: String? = nil, weight: Int = 1) {
        self.address = address
        self.node = ServerRing.Node(name ?? address.description, weight: weight)
    }
}

/// The addresses of Memcached servers, and the options of their connections.
///
/// The description never contains the password.
package struct MemcachedConfiguration: Sendable {
    /// The servers.
    package var servers: [MemcachedServer]
    /// How keys are placed on several servers.
    package var placement: ServerRing.Placement
    /// The user for servers that were started with a file of users (`-Y`); `nil` for none.
    package var user: String?
    /// The password of the user.
    package var password: String?
    /// The prefix of all keys of caches.
    package var prefix: String
    /// The timeout of a call, including the time to connect.
    package var timeout: Duration
    /// The number of connections to each server.
    package var connections: Int
    /// The maximum size of a value that a server may send, in bytes.
    package var maximumValue: Int
    /// How many calls may wait on one connection before new ones are refused.
    package var maximumPending: Int
    /// The TLS settings; `nil` for unencrypted connections, unless ``secure`` is set.
    package var tls: TLSSettings?
    /// The time of silence after which TCP probes the server, from 1 s to 2 h; `nil` for no probes.
    package var keepAlive: Duration? = KeepAlive.standard
    /// Adds handlers of your own for TLS to the pipeline of a new connection, instead of ``tls``.
    ///
    /// The second argument is the host name of the server. The function is called on the event loop of the channel.
    package var secure: (@Sendable (any Channel, String) throws -> Void)?

    /// The range of ``timeout``.
    package static let timeouts: ClosedRange<Duration> = .milliseconds(10) ... .seconds(60)
    /// The range of ``connections``.
    package static let connectionCounts = 1...64
    /// The maximum number of servers.
    package static let maximumServers = 256
    /// The maximum length of ``prefix``, in bytes.
    package static let maximumPrefix = 64

    /// Creates a configuration with defaults for all other settings.
    ///
    /// - Parameter servers: The servers.
    package init(servers: [MemcachedServer] = [MemcachedServer(.host("127.0.0.1", port: MemcachedAddress.defaultPort))])
    {
        self.servers = servers
        self.placement = .rendezvous
        self.user = nil
        self.password = nil
        self.prefix = ""
        self.timeout = .seconds(1)
        self.connections = 2
        self.maximumValue = 16 << 20
        self.maximumPending = 32_768
        self.secure = nil
    }

    /// Checks the settings.
    ///
    /// - Throws: ``MemcachedError`` with code ``MemcachedError/Code/invalidArgument`` if a setting is out of its range.
    package func check() throws(MemcachedError) {
        guard (1...Self.maximumServers).contains(self.servers.count) else {
            throw Self.invalid("it has no server, or more than \(Self.maximumServers)")
        }
        guard Set(self.servers.map(\.node.name)).count == self.servers.count else {
            throw Self.invalid("two servers have the same name")
        }
        try self.checkTransport()
        for server in self.servers {
            switch server.address {
            case .host(let host, let port):
                guard !host.isEmpty else { throw Self.invalid("a server has no host") }
                guard (1...65_535).contains(port) else { throw Self.invalid("port \(port) is outside 1 to 65535") }
            case .socket(let path):
                guard self.tls == nil else { throw Self.invalid("a Unix socket is not encrypted") }
                // The limit of the kernel, including the terminating zero.
                guard path.hasPrefix("/"), path.utf8.count < 108, !path.utf8.contains(0) else {
                    throw Self.invalid("the path of a socket must begin with / and have fewer than 108 bytes")
                }
            }
            guard ServerRing.weights.contains(server.node.weight) else {
                throw Self.invalid("a weight must be from 1 to \(ServerRing.weights.upperBound)")
            }
        }
        guard Self.timeouts.contains(self.timeout) else {
            throw Self.invalid("timeout must be from 10ms to 60s, and is \(self.timeout.brief)")
        }
        guard Self.connectionCounts.contains(self.connections) else {
            throw Self.invalid("connections must be from 1 to \(Self.connectionCounts.upperBound)")
        }
        guard self.prefix.utf8.count <= Self.maximumPrefix, self.prefix.utf8.allSatisfy({ $0 > 0x20 && $0 < 0x7F })
        else {
            throw Self.invalid(
                "the prefix has spaces or other than ASCII characters, or more than \(Self.maximumPrefix)"
            )
        }
        guard self.maximumPending > 0, self.maximumValue > 0 else {
            throw Self.invalid("maximumPending and maximumValue must be above 0")
        }
        guard (self.user == nil) == (self.password == nil) else {
            throw Self.invalid("it has a user without a password, or a password without a user")
        }
        let hasSeparator =
            (self.user ?? "").contains(" ") || ((self.user ?? "") + (self.password ?? "")).utf8.contains { $0 < 0x20 }
        guard !hasSeparator else { throw Self.invalid("a user has no spaces, and a password no control characters") }
    }

    /// Returns an error for an address or setting that cannot be used.
    package static func invalid(_ reason: String) -> MemcachedError {
        MemcachedError(.invalidArgument, message: "this Memcached address cannot be used: \(reason)")
    }
}

extension MemcachedConfiguration: TransportConfiguration {
    package static var secureScheme: String { "memcacheds" }
}

extension MemcachedConfiguration: CustomStringConvertible, CustomDebugStringConvertible, CustomReflectable {
    /// The URL without user, password and settings.
    package var description: String {
        let addresses = self.servers.map(\.address.description).joined(separator: ",")
        return "\(self.tls == nil ? "memcached" : Self.secureScheme)://\(addresses)"
    }

    /// The same as ``description``.
    package var debugDescription: String { self.description }

    /// Contains only the description, so that `dump` does not show the password.
    package var customMirror: Mirror { Mirror(self, children: ["address": self.description]) }
}
