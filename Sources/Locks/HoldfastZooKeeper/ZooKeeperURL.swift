// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSystem

extension ZooKeeperConfiguration {
    /// Creates a configuration from a URL.
    ///
    /// The format is `zookeeper://[user:password@]host[:port][,host[:port]…][/path][?setting=value&…]`. User, password
    /// and path are percent-decoded. The settings are:
    ///
    /// - `session`, `tick` and `timeout`: a duration in seconds, or with a unit as in `500ms` or `2s`
    /// - `layout`: `curator`, `curator-rw` or `kazoo`
    /// - `names`: `tree` or `flat`
    /// - `access`: `open` or `creator`; the default is `creator` if the URL has a user
    /// - `release`: `background` or `confirmed`
    /// - `sharing`: `yes` or `no`
    ///
    /// - Parameter url: The URL. Errors never quote it, because it can contain a password.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if the URL is invalid, and
    ///   ``LockError/Code/unsupported`` if it asks for TLS.
    public init(url: String) throws(LockError) {
        let url = try ServerURL(url, invalid: Self.invalid)
        switch url.scheme {
        case "zookeeper", "zk": break
        case "zookeepers", "zks":
            throw LockError(
                .unsupported,
                "Holdfast does not support TLS for ZooKeeper, because Debian builds the client library without it; use "
                    + "a TLS proxy such as stunnel, and zookeeper:// with the address of the proxy"
            )
        default: throw Self.invalid("its scheme is not zookeeper://")
        }
        guard !url.parts.hasAtAfterHosts else {
            throw Self.invalid(
                "it has an @ after its host; in a user name or password, write @ as %40, / as %2F and ? as %3F"
            )
        }
        self.init()
        try self.read(loginOf: url)
        let (path, servers) = try Self.path(url.parts.path, after: url.parts.hosts)
        self.servers = try servers.map { text throws(LockError) in try Self.server(text, in: url) }
        self.root = try url.decoded(path, as: "the path")
        for (name, value) in try url.settings() { try self.read(setting: name, value: value) }
        try self.check()
    }

    /// Separates the path from further servers, for URLs that repeat the path at each server, as in `h1/app,h2/app`.
    private static func path(
        _ text: Substring,
        after servers: [Substring]
    ) throws(LockError) -> (Substring, [Substring]) {
        var paths: [Substring] = []
        var servers = servers
        for (index, part) in text.split(separator: ",", omittingEmptySubsequences: false).enumerated() {
            let slash = part.firstIndex(of: "/") ?? part.endIndex
            if index > 0 { servers.append(part[..<slash]) }
            var path = part[slash...]
            while path.hasSuffix("/") { path.removeLast() }
            paths.append(path)
        }
        guard let path = paths.first, paths.allSatisfy({ $0 == path }) else {
            throw Self.invalid(
                "its servers have different paths; write the path once, after the last server, and a comma "
                    + "in it as %2C"
            )
        }
        return (path, servers)
    }

    private mutating func read(loginOf url: ServerURL<LockError>) throws(LockError) {
        // A URL template whose user and password are empty gives `:`, which means no authentication.
        guard let login = url.parts.login, login != ":" else { return }
        (self.user, self.password) = try url.login()
        guard self.password != nil else { throw Self.invalid("it has a user without a password; write user:password@") }
    }

    /// Returns `host:port` as it is written, without decoding, because the `%` of an IPv6 zone is not escaped.
    private static func server(_ text: Substring, in url: ServerURL<LockError>) throws(LockError) -> String {
        guard !text.isEmpty else { throw Self.invalid("it names no host, or ends with a comma") }
        guard let port = try url.split(server: text).port else { return "\(text):\(Self.defaultPort)" }
        // `check()` reports the port of an IPv6 address.
        if text.first != "[" { _ = try url.port(port) }
        return String(text)
    }

    private mutating func read(setting name: String, value: String) throws(LockError) {
        switch name {
        case "session": self.sessionTimeout = try Self.duration(value, of: "the session")
        case "tick": self.tick = try Self.duration(value, of: "the tick")
        case "timeout": self.timeout = try Self.duration(value, of: "the timeout")
        case "layout": self.layout = try Self.choice(value, of: "layout")
        case "names": self.names = try Self.choice(value, of: "names")
        case "access": self.access = try Self.choice(value, of: "access")
        case "release": self.release = try Self.choice(value, of: "release")
        case "sharing":
            guard value == "yes" || value == "no" else { throw Self.invalid("sharing is either yes or no") }
            self.sharesSession = value == "yes"
        default:
            throw Self.invalid(
                "it has an unknown setting; known are session, tick, timeout, layout, names, access, release and sharing"
            )
        }
    }

    private static func choice<Choice: RawRepresentable & CaseIterable>(
        _ text: String,
        of what: String
    ) throws(LockError) -> Choice where Choice.RawValue == String {
        guard let choice = Choice(rawValue: text) else {
            throw Self.invalid("\(what) is one of \(Choice.allCases.map(\.rawValue).joined(separator: ", "))")
        }
        return choice
    }

    private static func duration(_ text: String, of what: String) throws(LockError) -> Duration {
        guard let duration = URLText.duration(text) else { throw Self.invalid("\(what) must be like 500ms or 10s") }
        return duration
    }
}
