// SPDX-License-Identifier: Apache-2.0

import HoldfastConnection
public import HoldfastCore
import HoldfastSystem

extension RedisConfiguration {
    /// Creates a configuration from a URL.
    ///
    /// The URL has one of these forms:
    ///
    /// - `redis://[user[:password]@]host[:port][/database][?setting=value&…]`
    /// - `redis+unix://[user[:password]@]/path/of/socket[?setting=value&…]`
    /// - `redis+sentinel://[user[:password]@]host[:port][,host[:port]…]/NAME[/database][?setting=value&…]`
    /// - `redis+cluster://[user[:password]@]host[:port][,host[:port]…][?setting=value&…]`
    ///
    /// `rediss://`, `rediss+sentinel://` and `rediss+cluster://` use TLS. All parts are percent-decoded. As in
    /// redis-cli, `redis://:password@host` has a password and no user.
    ///
    /// Settings of all forms are `prefix`, `timeout` (in seconds, or with a unit as in `500ms` and `2s`), `name`,
    /// `eviction=allow`, `executor` (`pool` or `loop`), `poll` (`auto` or `off`), `db` (the same as the database in the
    /// path), `keepalive` (a duration or `off`), `replicas`, `replica-timeout`, `reads` (`master` or `replicas`) and
    /// `replica-lag`. Others depend on the form:
    ///
    /// - Sentinels and clusters: `lone-master=refuse` (``refusesLoneMaster``).
    /// - Sentinels: `sentinel-user` and `sentinel-password`.
    /// - TLS: `ca`, `cert` and `key` (PEM files), `sni` (the server name) and `verify` (`full` or `none`).
    ///
    /// - Parameter url: The URL. Errors never quote it, because it may contain a password.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if the URL is invalid, or
    ///   ``LockError/Code/unsupported`` if `redis://` or `rediss://` has several hosts.
    public init(url: String) throws(LockError) {
        try Self.check(scheme: Self.parts(of: URLText.trimmed(url)).scheme)
        let server = try ServerURL(url, invalid: Self.invalid)
        self.init()
        if server.scheme.hasPrefix("rediss") { self.tls = RedisTLS() }
        try self.read(loginOf: server)
        try self.read(endpointOf: server)
        for (name, value) in try server.settings() { try self.read(setting: name, value: value) }
        // Without `replica-timeout`, the timeout of a call limits its default. `check()` reports a timeout that is too
        // short.
        if !Self.sets("replica-timeout", in: url), self.timeout >= Self.timeouts.lowerBound {
            self.replicaTimeout = min(self.replicaTimeout, self.timeout)
        }
        try self.check()
    }

    /// Returns whether a URL contains a setting, whatever its value.
    package static func sets(_ name: String, in url: String) -> Bool {
        URLParts(url)?.settings.contains { $0.name == name } ?? false
    }

    /// Returns whether a URL lists several independent masters, which need a quorum store.
    package static func namesSeveralMasters(_ url: String) -> Bool {
        // Sentinels and cluster nodes are several hosts too, but belong to one store.
        URLParts(url).map { ["redis", "rediss"].contains($0.scheme) && $0.hosts.count > 1 } ?? false
    }

    /// Returns the hosts of a URL, and what stands before and after them.
    package static func split(
        _ url: String
    ) throws(LockError) -> (hosts: [Substring], before: Substring, after: Substring) {
        let parts = try Self.parts(of: url)
        return (parts.hosts, url[..<parts.hostList.startIndex], url[parts.hostList.endIndex...])
    }

    private static func parts(of url: String) throws(LockError) -> URLParts {
        guard let parts = URLParts(url) else { throw Self.invalid("it has no scheme; \(Self.form)") }
        guard !parts.repeatsScheme else { throw Self.invalid(URLParts.repeatedScheme) }
        return parts
    }

    private static let socketSchemes = ["redis+unix", "unix"]
    private static let form = "write redis://[user:password@]host[:port][/database]"

    private static func check(scheme: String) throws(LockError) {
        switch scheme {
        case "redis", "rediss", "redis+unix", "unix", "redis+sentinel", "redis-sentinel", "rediss+sentinel": return
        case "redis+cluster", "redis-cluster", "rediss+cluster": return
        default: throw Self.invalid("its scheme is unknown; \(Self.form)")
        }
    }

    private static func database(_ text: some StringProtocol) throws(LockError) -> Int {
        guard let database = Int(text) else {
            throw Self.invalid("the database must be a number from 0, as in redis://host/2")
        }
        return database
    }

    private mutating func read(loginOf url: ServerURL<LockError>) throws(LockError) {
        let (user, password) = try url.login()
        self.user = user == "" ? nil : user
        // `:@` is what remains of `:${PASSWORD}@` if the variable is empty: no password.
        self.password = self.user == nil && password == "" ? nil : password
        if self.user != nil, self.password == nil {
            throw Self.invalid("it has a user without a password; a password alone is written :password@")
        }
    }

    /// Reads the hosts and the path, whose meaning depends on the scheme.
    private mutating func read(endpointOf url: ServerURL<LockError>) throws(LockError) {
        let path = url.parts.path.dropFirst()
        if Self.socketSchemes.contains(url.scheme) {
            guard url.parts.hostList.isEmpty else {
                throw Self.invalid("a Unix socket has no host; write redis+unix:///path")
            }
            self.socketPath = try "/" + url.decoded(path, as: "the path")
            return
        }
        if url.scheme.contains("sentinel") { return try self.read(sentinelsOf: url) }
        if url.scheme.contains("cluster") {
            self.cluster = try Self.addresses(in: url, defaultPort: Self.defaultPort)
        } else {
            guard url.parts.hosts.count == 1 else {
                throw LockError(.unsupported, "several hosts are for RedisQuorumLockStore; give one")
            }
            let address = try Self.addresses(in: url, defaultPort: Self.defaultPort)[0]
            self.host = address.host
            self.port = address.port
        }
        if !path.isEmpty { self.database = try Self.database(path) }
    }

    private mutating func read(sentinelsOf url: ServerURL<LockError>) throws(LockError) {
        let path = url.parts.path.dropFirst().split(separator: "/", omittingEmptySubsequences: false)
        guard let name = path.first, path.count <= 2 else {
            throw Self.invalid("it does not name the master; write redis+sentinel://host,host,host/NAME")
        }
        let addresses = try Self.addresses(in: url, defaultPort: RedisSentinels.defaultPort)
        self.sentinels = RedisSentinels(addresses: addresses, name: try url.decoded(name, as: "the master's name"))
        if path.count == 2 { self.database = try Self.database(path[1]) }
    }

    /// Returns at least one address; as in redis-cli, an empty host is this machine.
    private static func addresses(in url: ServerURL<LockError>, defaultPort: Int) throws(LockError) -> [RedisAddress] {
        try url.parts.hosts.map { text throws(LockError) in
            let (host, port) = try url.server(text, defaultPort: defaultPort)
            return RedisAddress(host: host.isEmpty ? "127.0.0.1" : host, port: port)
        }
    }

    private mutating func read(setting name: String, value: String) throws(LockError) {
        switch name {
        case "prefix": self.prefix = value
        case "name": self.clientName = value
        case "timeout": self.timeout = try Self.duration(value)
        case "eviction":
            guard value == "allow" || value == "refuse" else {
                throw Self.invalid("eviction is either allow or refuse")
            }
            self.allowsEviction = value == "allow"
        case "lone-master":
            guard self.sentinels != nil || self.cluster != nil else {
                throw Self.invalid("lone-master= is for redis+sentinel:// and redis+cluster://")
            }
            guard value == "allow" || value == "refuse" else {
                throw Self.invalid("lone-master is either allow or refuse")
            }
            self.refusesLoneMaster = value == "refuse"
        case "replicas":
            guard let count = Int(value) else { throw Self.invalid("replicas must be a number") }
            self.replicas = count
        case "executor":
            guard value == "loop" || value == "pool" else { throw Self.invalid("executor is either pool or loop") }
            self.offersExecutor = value == "loop"
        case "poll":
            guard value == "auto" || value == "off" else { throw Self.invalid("poll is either auto or off") }
            self.pollsForReplies = value == "auto"
        case "replica-timeout": self.replicaTimeout = try Self.duration(value)
        case "reads":
            guard value == "master" || value == "replicas" else {
                throw Self.invalid("reads is either master or replicas")
            }
            self.readsFromReplicas = value == "replicas"
        case "replica-lag": self.maximumReplicaLag = try Self.duration(value, of: name)
        case "keepalive": self.keepAlive = value == "off" ? nil : try Self.duration(value, of: name)
        case "sentinel-user", "sentinel-password":
            guard self.sentinels != nil else { throw Self.invalid("\(name)= is for redis+sentinel://") }
            if name == "sentinel-user" { self.sentinels?.user = value } else { self.sentinels?.password = value }
        case "db": self.database = try Self.database(value)
        case _ where TLSSettings.names.contains(name):
            guard self.tls != nil else { throw Self.invalid("\(name)= is for TLS; write rediss://") }
            do {
                try self.tls?.settings.read(name, value: value)
            } catch {
                throw Self.invalid(error.description)
            }
        default:
            throw Self.invalid(
                "it has an unknown setting; known are prefix, timeout, name, eviction, executor, poll, db, replicas, "
                    + "replica-timeout, reads, replica-lag, keepalive, with rediss:// ca, cert, key, sni and verify, "
                    + "with redis+sentinel:// sentinel-user and sentinel-password, and with that or redis+cluster:// lone-master"
            )
        }
    }

    private static func duration(_ text: String, of name: String = "the timeout") throws(LockError) -> Duration {
        guard let duration = URLText.duration(text) else { throw Self.invalid("\(name) must be like 500ms or 2s") }
        return duration
    }
}
