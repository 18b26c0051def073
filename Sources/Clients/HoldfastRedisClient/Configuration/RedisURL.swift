// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSupport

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
    /// path), `replicas` and `replica-timeout`. Others depend on the form:
    ///
    /// - Sentinels and clusters: `lone-master=refuse` (``refusesLoneMaster``).
    /// - Sentinels: `sentinel-user` and `sentinel-password`.
    /// - TLS: `ca`, `cert` and `key` (PEM files), `sni` (the server name) and `verify` (`full` or `none`).
    ///
    /// - Parameter url: The URL. Errors never quote it, because it may contain a password.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if the URL is invalid, or
    ///   ``LockError/Code/unsupported`` if `redis://` or `rediss://` has several hosts.
    public init(url: String) throws(LockError) {
        let url = URLText.trimmed(url)
        guard let schemeEnd = url.firstRange(of: "://") else { throw Self.invalid("it has no scheme; \(Self.form)") }
        let scheme = url[..<schemeEnd.lowerBound].lowercased()
        try Self.check(scheme: scheme)
        let isSocket = Self.socketSchemes.contains(scheme)
        var rest = url[schemeEnd.upperBound...]
        guard !rest.contains("#") else { throw Self.invalid("a # must be written as %23") }

        var query: Substring = ""
        if let mark = rest.firstIndex(of: "?") {
            query = rest[rest.index(after: mark)...]
            rest = rest[..<mark]
        }
        var path: Substring = ""
        // A slash in a password must be escaped, so the first slash starts the path.
        if let slash = rest.firstIndex(of: "/") {
            path = rest[rest.index(after: slash)...]
            rest = rest[..<slash]
        }
        self.init()
        if scheme.hasPrefix("rediss") { self.tls = RedisTLS() }
        if let at = URLText.endOfLogin(in: rest) {
            try self.read(user: rest[..<at.lowerBound])
            rest = rest[at.upperBound...]
        }
        if isSocket {
            guard rest.isEmpty else { throw Self.invalid("a Unix socket has no host; write redis+unix:///path") }
            self.socketPath = try "/" + Self.decoded(path, as: "the path")
        } else if scheme.contains("sentinel") {
            try self.read(sentinels: rest, path: path)
        } else if scheme.contains("cluster") {
            self.cluster = try Self.addresses(rest, defaultPort: Self.defaultPort)
            if !path.isEmpty { self.database = try Self.database(path) }
        } else {
            try self.read(address: rest)
            if !path.isEmpty { self.database = try Self.database(path) }
        }
        for setting in query.split(separator: "&") { try self.read(setting: setting) }
        // Without `replica-timeout`, the timeout of a call limits its default. `check()` reports a timeout that is too
        // short.
        if !Self.sets("replica-timeout", in: url), self.timeout >= Self.timeouts.lowerBound {
            self.replicaTimeout = min(self.replicaTimeout, self.timeout)
        }
        try self.check()
    }

    /// Returns whether a URL contains a setting, whatever its value.
    package static func sets(_ name: String, in url: String) -> Bool {
        guard let mark = url.firstIndex(of: "?") else { return false }
        return url[url.index(after: mark)...].split(separator: "&").contains { $0.prefix { $0 != "=" } == name }
    }

    /// Returns whether a URL lists several independent masters, which need a quorum store.
    package static func namesSeveralMasters(_ url: String) -> Bool {
        // Sentinels and cluster nodes are several hosts too, but belong to one store.
        guard let parts = try? Self.split(url), ["redis", "rediss"].contains(url.prefix { $0 != ":" }.lowercased())
        else {
            return false
        }
        return parts.hosts.count > 1
    }

    /// Returns the hosts of a URL, and the text before and after them.
    package static func split(
        _ url: String
    ) throws(LockError) -> (hosts: [Substring], before: Substring, after: Substring) {
        guard let scheme = url.firstRange(of: "://") else { throw Self.invalid("it has no scheme; \(Self.form)") }
        let rest = url[scheme.upperBound...]
        let end = rest.firstIndex { $0 == "/" || $0 == "?" } ?? rest.endIndex
        let authority = rest[..<end]
        let start = URLText.endOfLogin(in: authority)?.upperBound ?? authority.startIndex
        let hosts = url[start..<end].split(separator: ",", omittingEmptySubsequences: false)
        return (hosts, url[..<start], url[end...])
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

    private mutating func read(user info: Substring) throws(LockError) {
        let parts = info.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let user = try Self.decoded(parts[0], as: "the user name")
        self.user = user.isEmpty ? nil : user
        // `:@` is what remains of `:${PASSWORD}@` if the variable is empty: no password.
        if parts.count == 2, self.user != nil || !parts[1].isEmpty {
            self.password = try Self.decoded(parts[1], as: "the password")
        }
        if self.user != nil, self.password == nil {
            throw Self.invalid("it has a user without a password; a password alone is written :password@")
        }
    }

    private mutating func read(address: Substring) throws(LockError) {
        guard !address.contains(",") else {
            throw LockError(.unsupported, "several hosts are for RedisQuorumLockStore; give one")
        }
        let address = try Self.address(address, defaultPort: Self.defaultPort)
        self.host = address.host
        self.port = address.port
    }

    private mutating func read(sentinels hosts: Substring, path: Substring) throws(LockError) {
        let parts = path.split(separator: "/", omittingEmptySubsequences: false)
        guard let name = parts.first, parts.count <= 2 else {
            throw Self.invalid("it does not name the master; write redis+sentinel://host,host,host/NAME")
        }
        let addresses = try Self.addresses(hosts, defaultPort: RedisSentinels.defaultPort)
        self.sentinels = RedisSentinels(addresses: addresses, name: try Self.decoded(name, as: "the master's name"))
        if parts.count == 2 { self.database = try Self.database(parts[1]) }
    }

    private static func addresses(_ hosts: Substring, defaultPort: Int) throws(LockError) -> [RedisAddress] {
        var addresses: [RedisAddress] = []
        for host in hosts.split(separator: ",", omittingEmptySubsequences: false) {
            addresses.append(try Self.address(host, defaultPort: defaultPort))
        }
        return addresses
    }

    private static func address(_ text: Substring, defaultPort: Int) throws(LockError) -> RedisAddress {
        var host = text
        var port: Substring?
        if text.first == "[" {
            guard let end = text.firstIndex(of: "]") else { throw Self.invalid("an IPv6 address lacks its ]") }
            host = text[text.index(after: text.startIndex)..<end]
            let tail = text[text.index(after: end)...]
            guard tail.isEmpty || tail.first == ":" else { throw Self.invalid("text follows the IPv6 address") }
            port = tail.isEmpty ? nil : tail.dropFirst()
        } else if let colon = text.lastIndex(of: ":") {
            host = text[..<colon]
            port = text[text.index(after: colon)...]
            guard !host.contains(":") else { throw Self.invalid("an IPv6 address must be in brackets") }
        }
        var address = RedisAddress(host: try Self.decoded(host, as: "the host"), port: defaultPort)
        if address.host.isEmpty { address.host = "127.0.0.1" }
        guard let port else { return address }
        guard let number = Int(port), port.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else {
            throw Self.invalid("the port is not a number")
        }
        address.port = number
        return address
    }

    private mutating func read(setting: Substring) throws(LockError) {
        let parts = setting.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let name = String(parts[0])
        let value = try parts.count == 2 ? Self.decoded(parts[1], as: "a setting") : ""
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
        case "sentinel-user", "sentinel-password":
            guard self.sentinels != nil else { throw Self.invalid("\(name)= is for redis+sentinel://") }
            if name == "sentinel-user" { self.sentinels?.user = value } else { self.sentinels?.password = value }
        case "db": self.database = try Self.database(value)
        case "ca", "cert", "key", "sni", "verify":
            guard let tls = self.tls else { throw Self.invalid("\(name)= is for TLS; write rediss://") }
            self.tls = try Self.changed(tls, setting: name, to: value)
        default:
            throw Self.invalid(
                "it has an unknown setting; known are prefix, timeout, name, eviction, executor, poll, db, replicas, "
                    + "replica-timeout, with rediss:// ca, cert, key, sni and verify, with redis+sentinel:// "
                    + "sentinel-user and sentinel-password, and with that or redis+cluster:// lone-master"
            )
        }
    }

    package static func changed(_ tls: RedisTLS, setting name: String, to value: String) throws(LockError) -> RedisTLS {
        guard !value.isEmpty else { throw Self.invalid("\(name)= is empty") }
        var tls = tls
        switch name {
        case "ca": tls.authorityFile = value
        case "cert": tls.certificateFile = value
        case "key": tls.keyFile = value
        case "sni": tls.serverName = value
        default:
            guard let verification = RedisTLS.Verification(rawValue: value) else {
                throw Self.invalid("verify is either full or none")
            }
            tls.verification = verification
        }
        return tls
    }

    private static func duration(_ text: String) throws(LockError) -> Duration {
        guard let duration = URLText.duration(text) else { throw Self.invalid("the timeout must be like 500ms or 2s") }
        return duration
    }

    private static func decoded(_ text: Substring, as what: String) throws(LockError) -> String {
        guard let decoded = URLText.decoded(text) else {
            throw Self.invalid("\(what) is not percent-encoded UTF-8 text")
        }
        return decoded
    }
}
