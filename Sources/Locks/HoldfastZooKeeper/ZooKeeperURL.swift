// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import HoldfastSupport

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
        let url = URLText.trimmed(url)
        guard let schemeEnd = url.firstRange(of: "://") else { throw Self.invalid("it has no scheme") }
        switch url[..<schemeEnd.lowerBound].lowercased() {
        case "zookeeper", "zk": break
        case "zookeepers", "zks":
            throw LockError(
                .unsupported,
                "Holdfast does not support TLS for ZooKeeper, because Debian builds the client library without it; use "
                    + "a TLS proxy such as stunnel, and zookeeper:// with the address of the proxy"
            )
        default: throw Self.invalid("its scheme is not zookeeper://")
        }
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
            path = rest[slash...]
            rest = rest[..<slash]
        }
        guard !path.contains("@"), !query.contains("@") else {
            throw Self.invalid(
                "it has an @ after its host; in a user name or password, write @ as %40, / as %2F and ? as %3F"
            )
        }
        self.init()
        if let at = URLText.endOfLogin(in: rest) {
            try self.read(user: rest[..<at.lowerBound])
            rest = rest[at.upperBound...]
        }
        var servers = rest.split(separator: ",", omittingEmptySubsequences: false)
        (path, servers) = try Self.path(path, after: servers)
        self.servers = try servers.map(Self.server)
        self.root = try Self.decoded(path, of: "the path")
        for setting in query.split(separator: "&") { try self.read(setting: setting) }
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

    private mutating func read(user info: Substring) throws(LockError) {
        // A URL template whose user and password are empty gives `:`, which means no authentication.
        if info == ":" { return }
        guard let colon = info.firstIndex(of: ":") else {
            throw Self.invalid("it has a user without a password; write user:password@")
        }
        self.user = try Self.decoded(info[..<colon], of: "the user name")
        self.password = try Self.decoded(info[info.index(after: colon)...], of: "the password")
        self.access = .creator
    }

    private static func server(_ text: Substring) throws(LockError) -> String {
        guard !text.isEmpty else { throw Self.invalid("it names no host, or ends with a comma") }
        if text.first == "[" {
            guard let end = text.firstIndex(of: "]") else { throw Self.invalid("an IPv6 address lacks its ]") }
            let tail = text[text.index(after: end)...]
            guard tail.isEmpty || tail.first == ":" else { throw Self.invalid("text follows an IPv6 address") }
            return tail.isEmpty ? "\(text):\(Self.defaultPort)" : String(text)
        }
        guard let colon = text.lastIndex(of: ":") else { return "\(text):\(Self.defaultPort)" }
        guard !text[..<colon].contains(":") else { throw Self.invalid("an IPv6 address must be in brackets") }
        let port = text[text.index(after: colon)...]
        guard Int(port) != nil, port.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else {
            throw Self.invalid("a port is not a number")
        }
        return String(text)
    }

    private mutating func read(setting: Substring) throws(LockError) {
        let parts = setting.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        let value = try parts.count == 2 ? Self.decoded(parts[1], of: "a setting") : ""
        switch parts[0] {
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

    private static func decoded(_ text: Substring, of what: String) throws(LockError) -> String {
        guard let decoded = URLText.decoded(text) else {
            throw Self.invalid("\(what) is not percent-encoded UTF-8 text")
        }
        return decoded
    }
}
