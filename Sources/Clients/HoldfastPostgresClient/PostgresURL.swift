// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSystem

/// A URL of libpq or of Vapor's driver, with the settings of Holdfast in its query.
package struct PostgresURL: Sendable, Hashable, CustomStringConvertible {
    /// What libpq connects to.
    package struct Endpoint: Sendable, Hashable {
        /// The URL for libpq.
        package var url = ""
        /// Whether a server that answers that it has no TLS is used without it.
        package var allowsServerWithoutTLS = false
    }

    /// The values of settings, which libpq checks only when it connects, and without naming them.
    private static let choices = [
        "sslmode": ["disable", "allow", "prefer", "require", "verify-ca", "verify-full"],
        "gssencmode": ["disable", "prefer", "require"], "channel_binding": ["disable", "prefer", "require"],
        "target_session_attrs": ["any", "read-write", "read-only", "primary", "standby", "prefer-standby"],
    ]

    /// The whole URL with its credentials.
    package let text: String
    package var settings = PostgresSettings()
    /// The servers for statements.
    package private(set) var endpoint = Endpoint()
    /// The servers for the connection that listens, if they are others.
    private(set) var listener: Endpoint?
    /// The servers and the database.
    private(set) var address = ""

    /// The URL without the login, with what decides whether two programs share their locks.
    package var description: String {
        self.address + (self.settings.schema == PostgresSettings().schema ? "" : "?schema=\(self.settings.schema)")
    }

    /// Reads a URL.
    ///
    /// Errors never quote it.
    package init(_ text: String) throws(LockError) {
        self.text = URLText.trimmed(text)
        let vapor = try VaporURL(self.text)
        self.endpoint.allowsServerWithoutTLS = vapor?.allowsServerWithoutTLS ?? false
        let url = try ServerURL(vapor?.text ?? self.text, invalid: Self.invalid)
        guard ["postgres", "postgresql"].contains(url.scheme), !text.utf8.contains(0) else {
            throw Self.invalid("it has the form postgres://USER@HOST:PORT/DATABASE")
        }
        // libpq would take a part of such a password for a host or a database, and quote it in its errors.
        let parts = url.parts
        let hasAtInQuery =
            parts.query.contains("@") && (parts.path.isEmpty || parts.login == nil && parts.hostList.contains(":"))
        guard parts.login?.utf8.contains(UInt8(ascii: "@")) != true, !parts.path.contains("@"), !hasAtInQuery else {
            throw Self.invalid("in a user name or password, write @ as %40, / as %2F and ? as %3F")
        }
        var others: [String] = []
        for (name, value) in parts.settings {
            let isOwn = ["schema", "timeout", "install", "listen", "pool_size", "cache_size"].contains(name)
            if isOwn {
                try self.set(name, to: try url.decoded(value, as: "a setting"))
            } else {
                others.append("\(name)=\(value)")
            }
        }
        try self.settings.check()
        let start = "postgres://\(parts.login.map { "\($0)@" } ?? "")\(parts.hostList)\(parts.path)"
        self.endpoint.url = others.isEmpty ? start : start + "?" + others.joined(separator: "&")
        guard let values = Libpq.parse(self.endpoint.url) else {
            let unknown = parts.settings.first { name, value in
                others.contains("\(name)=\(value)") && name.allSatisfy { $0.isLetter || $0 == "_" }
                    && Libpq.parse("postgres://?\(name)=\(value)") == nil
            }
            let cause = unknown.map { "libpq does not accept the setting \($0.name)" } ?? "libpq cannot read it"
            throw Self.invalid(cause + (URLText.decoded(self.text) == nil ? "; write % as %25" : ""))
        }
        try Self.check(values)
        if RootCertificates.areNeeded(by: values) {
            self.endpoint.url += (others.isEmpty ? "?" : "&") + RootCertificates.setting
        }
        let hosts = (values["host"] ?? values["hostaddr"] ?? "").parts(between: ",")
        let ports = (values["port"] ?? "").parts(between: ",")
        guard ports.allSatisfy({ $0.isEmpty || (UInt16($0) ?? 0) > 0 }) else {
            throw Self.invalid("the port is not a number from 1 to 65535")
        }
        guard ports.count == 1 || ports.count == hosts.count || hosts == [""] else {
            throw Self.invalid("give one port for all hosts, or one for each")
        }
        let servers = hosts.indices.map { index in
            let (host, port) = (hosts[index], ports[min(index, ports.count - 1)])
            return (host.contains(":") && !host.hasPrefix("/") ? "[\(host)]" : host.replacing("/", with: "%2F"))
                + (port.isEmpty ? "" : ":\(port)")
        }
        self.address = "postgres://\(servers.joined(separator: ","))/\(values["dbname"] ?? values["user"] ?? "")"
    }

    private static func check(_ values: [String: String]) throws(LockError) {
        for (name, choices) in Self.choices where values[name].map({ !choices.contains($0) }) ?? false {
            throw Self.invalid("\(name) is one of \(choices.joined(separator: ", "))")
        }
        guard Int32((values["connect_timeout"] ?? "0").filter { !$0.isWhitespace }) != nil else {
            throw Self.invalid("connect_timeout is a whole number of seconds, such as 10")
        }
    }

    private mutating func set(_ name: Substring, to value: String) throws(LockError) {
        let flag = ["yes": true, "true": true, "on": true, "no": false, "false": false, "off": false][
            value.lowercased()
        ]
        switch name {
        case "schema": self.settings.schema = value
        case "pool_size": self.settings.poolSize = Int(value) ?? 0
        case "cache_size":
            guard let bytes = URLText.bytes(value) else { throw Self.invalid("cache_size is a size such as 256MB") }
            self.settings.cacheSize = bytes
        case "timeout":
            guard let timeout = URLText.duration(value) else { throw Self.invalid("timeout is a duration such as 5s") }
            self.settings.timeout = timeout
        case "install":
            guard let flag else { throw Self.invalid("install is yes or no") }
            self.settings.installs = flag
        default:
            guard flag != nil || value.contains("://") else { throw Self.invalid("listen is yes, no or a URL") }
            self.settings.listens = flag ?? true
            self.listener = flag == nil ? try PostgresURL(value).endpoint : nil
        }
    }

    static func invalid(_ reason: String) -> LockError {
        LockError(.invalidArgument, "the PostgreSQL URL cannot be used: \(reason)")
    }
}
