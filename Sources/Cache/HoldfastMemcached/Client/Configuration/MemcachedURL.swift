// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
import HoldfastCore
import HoldfastSystem

extension MemcachedConfiguration {
    /// Creates a configuration from a URL.
    ///
    /// The URL has one of these forms:
    ///
    /// - `memcached://[user:password@]host[:port][,host[:port]…][?setting=value&…]`
    /// - `memcacheds://…`, the same with TLS
    /// - `memcached+unix://[user:password@]/path/of/socket[?setting=value&…]`
    ///
    /// All parts are percent-decoded. The settings are:
    ///
    /// - `prefix`: the prefix of all keys of caches.
    /// - `ring`: how keys are placed on several servers, a name of ``ServerRing/Placement`` such as `rendezvous`,
    ///   `ketama` or `libmemcached-md5`.
    /// - `names` and `weights`: those of the servers, separated by commas and in their order.
    /// - `timeout`: in seconds, or with a unit as in `500ms` and `2s`.
    /// - `connections`: the number of connections to each server.
    /// - `keepalive`: a duration, or `off`.
    /// - `ca`, `cert`, `key`, `sni` and `verify`: the properties of ``tls``.
    ///
    /// - Parameter text: The URL. Errors never quote it, because it may contain a password.
    /// - Throws: ``MemcachedError`` with code ``MemcachedError/Code/invalidArgument`` if the URL is invalid.
    package init(url text: String) throws(MemcachedError) {
        let url = try ServerURL(text) { Self.invalid("\($0); \(Self.form)") }
        let (path, login) = try (url.path(), url.login())
        let (servers, settings) = try (url.servers(defaultPort: MemcachedAddress.defaultPort), url.settings())
        self.init(servers: [])
        switch url.scheme {
        case "memcached+unix":
            guard servers.isEmpty else {
                throw Self.invalid("a Unix socket has no host; write memcached+unix:///path")
            }
            self.servers = [MemcachedServer(.socket(path))]
        case "memcached", Self.secureScheme:
            if url.scheme == Self.secureScheme { self.tls = TLSSettings() }
            guard !servers.isEmpty else { throw Self.invalid("it has no host; \(Self.form)") }
            guard path.isEmpty || path == "/" else {
                throw Self.invalid("Memcached has no databases; write ?prefix= to keep applications apart")
            }
            self.servers = servers.map { MemcachedServer(.host($0.host, port: $0.port)) }
        default: throw Self.invalid("its scheme is unknown; \(Self.form)")
        }
        guard (login.user == nil) == (login.password == nil), login.user != "" else {
            throw Self.invalid("Memcached needs a user and a password: write user:password@")
        }
        (self.user, self.password) = (login.user, login.password)
        for setting in settings { try self.read(setting) }
        try self.check()
    }

    private static let form = "write memcached://[user:password@]host[:port][,host[:port]…]"

    private mutating func read(_ setting: URLSetting) throws(MemcachedError) {
        let (name, value) = (setting.name, setting.value)
        switch name {
        case "prefix": self.prefix = value
        case "ring":
            guard let placement = ServerRing.Placement(rawValue: value) else {
                let known = ServerRing.Placement.allCases.map(\.rawValue).joined(separator: ", ")
                throw Self.invalid("ring is one of \(known)")
            }
            self.placement = placement
        case "names", "weights":
            let items = value.split(separator: ",", omittingEmptySubsequences: false)
            guard items.count == self.servers.count else {
                throw Self.invalid("\(name) has \(items.count) parts for \(self.servers.count) servers")
            }
            for (index, item) in items.enumerated() { try self.set(name, of: index, to: item) }
        case "timeout":
            guard let duration = URLText.duration(value) else {
                throw Self.invalid("timeout must be a number of seconds, or have a unit like 500ms or 2s")
            }
            self.timeout = duration
        case "connections":
            guard let count = Int(value) else { throw Self.invalid("connections must be a number") }
            self.connections = count
        default: try self.read(transport: setting, others: "prefix, ring, names, weights, connections")
        }
    }

    /// Sets the name or the weight of a server.
    private mutating func set(_ name: String, of index: Int, to value: Substring) throws(MemcachedError) {
        let node = self.servers[index].node
        if name == "names" {
            guard !value.isEmpty else { throw Self.invalid("a server has an empty name") }
            self.servers[index].node = ServerRing.Node(String(value), weight: node.weight)
        } else {
            guard let weight = Int(value) else { throw Self.invalid("a weight must be a number") }
            self.servers[index].node = ServerRing.Node(node.name, weight: weight)
        }
    }
}
