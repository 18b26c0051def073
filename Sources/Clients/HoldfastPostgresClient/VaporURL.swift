// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

/// A URL that only Vapor's driver takes, translated for libpq.
///
/// That driver verifies the certificate and the host name whenever it uses TLS, which libpq does only with `verify-full`.
struct VaporURL {
    private static let tlsNames = ["tlsmode", "sslmode", "tls", "ssl"]
    private static let socketPrefix = "/.s.PGSQL."

    /// The URL for libpq.
    let text: String
    /// Whether a server that has no TLS is used without it.
    let allowsServerWithoutTLS: Bool

    /// Translates a URL; `nil` if it has none of that driver's own forms, and so keeps the meaning that libpq gives it.
    init?(_ url: String) throws(LockError) {
        guard let parts = URLParts(url) else { return nil }
        let scheme = parts.scheme.replacing("postgresql", with: "postgres")
        let tls = parts.settings.filter { Self.tlsNames.contains($0.name.lowercased()) }
        let isOfLibpq = tls.allSatisfy { name, value in
            name == "sslmode" ? value != "true" && value != "false" : name == "ssl" && value == "true"
        }
        let isSocket = scheme == "postgres+uds"
        guard isSocket || scheme == "postgres+tcp" || scheme == "postgres" && !isOfLibpq else { return nil }
        guard isSocket || !url.contains("#") else { throw PostgresURL.invalid("a # must be written as %23") }

        let (usesTLS, isOptional): (Bool, Bool)
        // The environment can require TLS, and cannot turn it off.
        let usual = isSocket ? nil : Libpq.variable("PGSSLMODE").flatMap { $0 == "disable" ? nil : $0[...] }
        switch tls.last?.value ?? usual ?? "prefer" {
        case "disable", "false": (usesTLS, isOptional) = (false, false)
        case "prefer", "allow", "true": (usesTLS, isOptional) = (!isSocket, true)
        case "require", "verify-ca", "verify-full":
            guard !isSocket else { throw PostgresURL.invalid("a Unix socket has no TLS; use tlsmode=disable") }
            (usesTLS, isOptional) = (true, false)
        default: throw PostgresURL.invalid("tlsmode is disable, prefer or require")
        }
        // Later settings replace earlier ones.
        let settings =
            (usesTLS ? [RootCertificates.setting] : [])
            + parts.settings.filter { !Self.tlsNames.contains($0.name.lowercased()) }.map { "\($0.name)=\($0.value)" }
            + ["sslmode=\(usesTLS ? "verify-full" : "disable")"]
        let location =
            isSocket
            ? try Self.socket(of: parts, database: url.drop { $0 != "#" }.dropFirst())
            : "\(parts.hostList)\(parts.path.dropLast(parts.path.count > 1 && parts.path.hasSuffix("/") ? 1 : 0))"
        self.text = "postgres://\(parts.login.map { "\($0)@" } ?? "")\(location)?\(settings.joined(separator: "&"))"
        self.allowsServerWithoutTLS = isOptional
    }

    /// Returns host, port and database; libpq takes the directory of a socket, and makes its name from the port.
    private static func socket(of parts: URLParts, database: Substring) throws(LockError) -> String {
        guard ["", "localhost"].contains(parts.hostList), !parts.path.contains("@"), !database.contains("?"),
            let name = parts.path.ranges(of: Self.socketPrefix).last, let port = UInt16(parts.path[name.upperBound...])
        else {
            throw PostgresURL.invalid("it has the form postgres+uds://USER@/DIRECTORY/.s.PGSQL.5432?SETTINGS#DATABASE")
        }
        let directory = name.lowerBound == parts.path.startIndex ? "/" : String(parts.path[..<name.lowerBound])
        return "\(directory.replacing("/", with: "%2F").replacing(":", with: "%3A")):\(port)/\(database)"
    }
}

extension PostgresURL {
    /// Returns a URL that verifies the server if it requires TLS, which is what it means to Vapor's driver.
    package static func verifyingServer(_ text: String) -> String {
        let url = URLText.trimmed(text)
        // The forms of that driver verify already.
        guard let parts = URLParts(url), parts.scheme.hasPrefix("postgres"), (try? VaporURL(url)) == nil else {
            return url
        }
        let settings = parts.settings.filter { $0.name == "sslmode" || $0.name == "ssl" }
        let mode = settings.last.map { String($0.value) } ?? Libpq.variable("PGSSLMODE")
        // To libpq, `ssl=true` is `sslmode=require`.
        guard mode == "require" || mode == "verify-ca" || mode == "true" else { return url }
        return url + (url.contains("?") ? "&" : "?") + "sslmode=verify-full"
    }
}
