// SPDX-License-Identifier: Apache-2.0

/// A URL, split at its delimiters; nothing is decoded or checked.
///
/// The form is `scheme://[login@]hosts[/path][?query]`. ``ServerURL`` decodes and checks the parts.
package struct URLParts: Sendable {
    /// What is wrong if ``repeatsScheme``.
    package static let repeatedScheme = "it has several schemes, and a list of servers has one, before the first"

    /// The scheme in lower case.
    package let scheme: String
    /// The user and the password, without the `@`.
    package let login: Substring?
    /// The servers with their ports, separated by commas; a slice of the URL.
    package let hostList: Substring
    /// The path with its first slash; empty if there is none.
    package let path: Substring
    /// The settings, without the `?`.
    package let query: Substring

    /// Splits a URL; `nil` if it has no scheme.
    package init?(_ url: String) {
        guard let schemeEnd = url.firstRange(of: "://") else { return nil }
        self.scheme = url[..<schemeEnd.lowerBound].lowercased()
        // These characters must be escaped in a password, so the first one ends the hosts.
        let authority = url[schemeEnd.upperBound...].prefix { $0 != "/" && $0 != "?" && $0 != "#" }
        // An `@` can form one `Character` with its neighbour, and the password would then be taken for a host.
        let at = authority.unicodeScalars.lastIndex(of: "@")
        self.login = at.map { authority[..<$0] }
        self.hostList = at.map { authority[authority.unicodeScalars.index(after: $0)...] } ?? authority
        self.path = url[authority.endIndex...].prefix { $0 != "?" && $0 != "#" }
        self.query = url[self.path.endIndex...].prefix { $0 != "#" }.dropFirst()
    }

    /// The servers with their ports; one empty string if there is none.
    package var hosts: [Substring] { self.hostList.split(separator: ",", omittingEmptySubsequences: false) }

    /// The settings in their order; the value is empty without `=`.
    package var settings: [(name: Substring, value: Substring)] {
        self.query.split(separator: "&").map { setting in
            let name = setting.prefix { $0 != "=" }
            return (name, setting[name.endIndex...].dropFirst())
        }
    }

    /// Whether another URL follows a comma before the settings, as in `redis://a,redis://b`.
    package var repeatsScheme: Bool {
        "\(self.hostList)\(self.path)".split(separator: ",").dropFirst().contains { $0.firstRange(of: "://") != nil }
    }

    /// Whether an `@` follows the hosts, as it does if a password contains an unescaped `/` or `?`.
    package var hasAtAfterHosts: Bool { self.path.contains("@") || self.query.contains("@") }
}

/// A setting in the query of a URL, decoded.
package typealias URLSetting = (name: String, value: String)
