// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore
import HoldfastSupport
import HoldfastSystem

/// A URL of libpq, with the settings of Holdfast in its query.
package struct PostgresURL: Sendable, Hashable, CustomStringConvertible {
    /// The whole URL with its credentials.
    package let text: String
    package var settings = PostgresSettings()
    /// The URL for libpq.
    private(set) var connection = ""
    /// The URL for the connection that listens, if it is another one.
    private(set) var listener: String?
    /// The servers and the database.
    private(set) var address = ""
    /// The number of servers to try.
    private(set) var hosts = 1
    /// How long to try each server; 2 s is the least that libpq allows.
    private(set) var secondsPerHost: Int64 = 2

    /// The URL without the login, with what decides whether two programs share their locks.
    package var description: String {
        self.address + (self.settings.schema == PostgresSettings().schema ? "" : "?schema=\(self.settings.schema)")
    }

    /// Reads a URL.
    ///
    /// Errors never quote it.
    package init(_ text: String) throws(LockError) {
        self.text = URLText.trimmed(text)
        let url = try ServerURL(self.text, invalid: Self.invalid)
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
            let isOwn = ["schema", "timeout", "install", "listen"].contains(name)
            if isOwn {
                try self.set(name, to: try url.decoded(value, as: "a setting"))
            } else {
                others.append("\(name)=\(value)")
            }
        }
        try self.settings.check()
        let start = "postgres://\(parts.login.map { "\($0)@" } ?? "")\(parts.hostList)\(parts.path)"
        self.connection = others.isEmpty ? start : start + "?" + others.joined(separator: "&")
        guard let values = Libpq.parse(self.connection) else {
            let unknown = parts.settings.first { name, value in
                others.contains("\(name)=\(value)") && name.allSatisfy { $0.isLetter || $0 == "_" }
                    && Libpq.parse("postgres://?\(name)=\(value)") == nil
            }
            throw Self.invalid(unknown.map { "libpq does not accept the setting \($0.name)" } ?? "libpq cannot read it")
        }
        let hosts = (values["host"] ?? values["hostaddr"] ?? "").parts(between: ",")
        let ports = (values["port"] ?? "").parts(between: ",")
        guard ports.allSatisfy({ $0.isEmpty || (UInt16($0) ?? 0) > 0 }) else {
            throw Self.invalid("the port is not a number from 1 to 65535")
        }
        let servers = hosts.indices.map { index in
            let (host, port) = (hosts[index], ports[min(index, ports.count - 1)])
            return (host.contains(":") ? "[\(host)]" : host.replacing("/", with: "%2F"))
                + (port.isEmpty ? "" : ":\(port)")
        }
        self.address = "postgres://\(servers.joined(separator: ","))/\(values["dbname"] ?? values["user"] ?? "")"
        // A service file or PGHOST can name several.
        self.hosts = hosts == [""] ? 3 : hosts.count
        let chosen = unsafe values["connect_timeout"] ?? getenv("PGCONNECT_TIMEOUT").map { unsafe String(cString: $0) }
        // libpq counts whole seconds, and so gives up as much as one too early.
        let usual = hosts.count > 1 ? 2 : (self.settings.timeout.millisecondsRoundedUp + 1999) / 1000
        self.secondsPerHost = max(2, chosen.flatMap { Int32($0) }.map(Int64.init) ?? usual)
    }

    private mutating func set(_ name: Substring, to value: String) throws(LockError) {
        let flag = ["yes": true, "true": true, "on": true, "no": false, "false": false, "off": false][
            value.lowercased()
        ]
        switch name {
        case "schema": self.settings.schema = value
        case "timeout":
            guard let timeout = URLText.duration(value) else { throw Self.invalid("timeout is a duration such as 5s") }
            self.settings.timeout = timeout
        case "install":
            guard let flag else { throw Self.invalid("install is yes or no") }
            self.settings.installs = flag
        default:
            guard flag != nil || value.contains("://") else { throw Self.invalid("listen is yes, no or a URL") }
            self.settings.listens = flag ?? true
            self.listener = flag == nil ? try PostgresURL(value).connection : nil
        }
    }

    private static func invalid(_ reason: String) -> LockError {
        LockError(.invalidArgument, "the PostgreSQL URL cannot be used: \(reason)")
    }
}
