// SPDX-License-Identifier: Apache-2.0

package import HoldfastConnection
import HoldfastCore
import HoldfastSystem
package import HoldfastTiers
package import NIOCore

/// The addresses of members of a Hazelcast cluster, and the options of a connection.
///
/// The description never contains the password.
package struct HazelcastConfiguration: Sendable {
    /// A member of the cluster.
    package struct Member: Sendable, Hashable {
        /// The default port of Hazelcast.
        package static let defaultPort = 5701

        /// The host name or address.
        package var host: String
        /// The port.
        package var port: Int

        /// Creates an address.
        package init(host: String, port: Int = Member.defaultPort) {
            self.host = host
            self.port = port
        }
    }

    /// Members of the cluster; the client uses one of them at a time.
    package var members: [Member]
    /// The name of the cluster; the default is that of Hazelcast.
    package var cluster = "dev"
    /// The map of the entries.
    package var map = "holdfast"
    /// The user; `nil` for a cluster without logins.
    package var user: String?
    /// The password of the user.
    package var password: String?
    /// The timeout of a round trip, from 10 ms to 60 s.
    package var timeout: Duration = .seconds(2)
    /// The TLS settings; `nil` for unencrypted connections, unless ``secure`` is set.
    package var tls: TLSSettings?
    /// The time of silence after which TCP probes the server, from 1 s to 2 h; `nil` for no probes.
    package var keepAlive: Duration? = KeepAlive.standard
    /// Adds handlers of your own for TLS to the pipeline of a new connection, instead of ``tls``.
    ///
    /// The second argument is the host name of the member. The function is called on the event loop of the channel.
    package var secure: (@Sendable (any Channel, String) throws -> Void)?

    /// Creates a configuration with defaults for all other settings.
    ///
    /// - Parameter members: Members of the cluster.
    package init(members: [Member]) { self.members = members }

    /// Creates a configuration from a URL.
    ///
    /// The form is `hazelcast://[user:password@]host[:port][,host[:port]…][?setting=value&…]`. All parts are
    /// percent-decoded. The settings are `cluster`, `map`, `timeout` in seconds or with a unit as in `500ms`, and
    /// `keepalive`. `hazelcasts://` adds TLS, with the settings `ca`, `cert`, `key`, `sni` and `verify`.
    ///
    /// - Parameter url: The URL. Errors never quote it, because it may contain a password.
    /// - Throws: `CacheError` with code `invalidArgument` if the URL is invalid.
    package init(url: String) throws(CacheError) {
        let form = "write hazelcast://[user:password@]host[:port][,host[:port]…][?cluster=NAME&map=NAME]"
        let parts = try ServerURL(url) { Self.invalid("\($0); \(form)") }
        let (path, login) = try (parts.path(), parts.login())
        let (servers, settings) = try (parts.servers(defaultPort: Member.defaultPort), parts.settings())
        guard ["hazelcast", Self.secureScheme].contains(parts.scheme) else {
            throw Self.invalid("its scheme is unknown; \(form)")
        }
        guard path.isEmpty || path == "/" else { throw Self.invalid("it has a path; \(form)") }
        self.init(members: servers.map { Member(host: $0.host, port: $0.port) })
        if parts.scheme == Self.secureScheme { self.tls = TLSSettings() }
        (self.user, self.password) = (login.user, login.password)
        for setting in settings {
            switch setting.name {
            case "cluster": self.cluster = setting.value
            case "map": self.map = setting.value
            case "timeout": self.timeout = URLText.duration(setting.value) ?? .zero
            default: try self.read(transport: setting, others: "cluster, map")
            }
        }
        try self.check()
    }

    /// Checks the settings.
    ///
    /// - Throws: `CacheError` with code `invalidArgument` if a setting is out of its range.
    package func check() throws(CacheError) {
        guard !self.members.isEmpty, self.members.allSatisfy({ !$0.host.isEmpty && (1...65_535).contains($0.port) })
        else {
            throw Self.invalid("it needs a member with a host and a port from 1 to 65535")
        }
        guard [self.cluster, self.map].allSatisfy({ (1...100).contains($0.utf8.count) }) else {
            throw Self.invalid("the names of the cluster and the map have 1 to 100 bytes")
        }
        guard (self.user == nil) == (self.password == nil) else {
            throw Self.invalid("a login needs a user and a password")
        }
        guard (Duration.milliseconds(10) ... .seconds(60)).contains(self.timeout) else {
            throw Self.invalid("timeout must be from 10ms to 60s")
        }
        try self.checkTransport()
    }

    /// Returns an error for an address or setting that cannot be used.
    package static func invalid(_ reason: String) -> CacheError {
        CacheError(.invalidArgument, "this Hazelcast address cannot be used: \(reason)")
    }
}

extension HazelcastConfiguration: TransportConfiguration {
    package static var secureScheme: String { "hazelcasts" }
}

extension HazelcastConfiguration: CustomStringConvertible, CustomReflectable {
    /// The URL without login and settings.
    package var description: String {
        let addresses = self.members.map { $0.host.contains(":") ? "[\($0.host)]:\($0.port)" : "\($0.host):\($0.port)" }
        return "\(self.tls == nil ? "hazelcast" : Self.secureScheme)://\(addresses.joined(separator: ","))"
    }

    /// Contains only the description, so that `dump` does not show the password.
    package var customMirror: Mirror { Mirror(self, children: ["address": self.description]) }
}
