// SPDX-License-Identifier: Apache-2.0

/// The parts of a URL that names one or several servers.
///
/// The form is `scheme://[user[:password]@]host[:port][,host[:port]…][/path][?setting=value&…]`.
package struct ServerURL: Sendable {
    /// A server.
    package struct Host: Sendable, Hashable {
        /// The host name or the address, without brackets.
        package let name: String
        /// The port, if the URL has one.
        package let port: Int?
    }

    /// A setting.
    package struct Setting: Sendable, Hashable {
        /// The name.
        package let name: String
        /// The value; empty without `=`.
        package let value: String
    }

    /// What is wrong with a URL.
    ///
    /// It never contains the URL, which can include a password.
    package struct Problem: Error {
        /// The end of a sentence that begins with `this address cannot be used:`.
        package let reason: String
    }

    /// The scheme in small letters.
    package let scheme: String
    /// The user, if the URL has one.
    package private(set) var user: String?
    /// The password, if the URL has one.
    package private(set) var password: String?
    /// The servers; empty if nothing stands before the path.
    package private(set) var hosts: [Host] = []
    /// The path with its first slash, or nothing.
    package let path: String
    /// The settings, in their order.
    package private(set) var settings: [Setting] = []

    /// Takes a URL apart.
    ///
    /// - Parameter text: The URL; white space and quotation marks around it are ignored.
    /// - Throws: ``Problem``.
    package init(_ text: String) throws(Problem) {
        let text = URLText.trimmed(text)
        guard let schemeEnd = text.firstRange(of: "://") else { throw Problem(reason: "it has no scheme") }
        self.scheme = text[..<schemeEnd.lowerBound].lowercased()
        var rest = text[schemeEnd.upperBound...]
        guard !rest.contains("#") else { throw Problem(reason: "a # must be written as %23") }
        var query: Substring = ""
        if let mark = rest.firstIndex(of: "?") {
            query = rest[rest.index(after: mark)...]
            rest = rest[..<mark]
        }
        // A slash in a password must be escaped, so the first slash starts the path.
        let slash = rest.firstIndex(of: "/") ?? rest.endIndex
        self.path = try Self.decoded(rest[slash...], as: "the path")
        rest = rest[..<slash]
        if let at = URLText.endOfLogin(in: rest) {
            let login = rest[..<at.lowerBound].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            self.user = try Self.decoded(login[0], as: "the user name")
            if login.count == 2 { self.password = try Self.decoded(login[1], as: "the password") }
            rest = rest[at.upperBound...]
        }
        if !rest.isEmpty {
            for host in rest.split(separator: ",", omittingEmptySubsequences: false) {
                self.hosts.append(try Self.host(host))
            }
        }
        for setting in query.split(separator: "&") {
            let parts = setting.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let value = try parts.count == 2 ? Self.decoded(parts[1], as: "a setting") : ""
            self.settings.append(Setting(name: String(parts[0]), value: value))
        }
    }

    private static func host(_ text: Substring) throws(Problem) -> Host {
        var host = text
        var port: Substring?
        if text.first == "[" {
            guard let end = text.firstIndex(of: "]") else { throw Problem(reason: "an IPv6 address lacks its ]") }
            host = text[text.index(after: text.startIndex)..<end]
            let tail = text[text.index(after: end)...]
            guard tail.isEmpty || tail.first == ":" else { throw Problem(reason: "text follows the IPv6 address") }
            port = tail.isEmpty ? nil : tail.dropFirst()
        } else if let colon = text.lastIndex(of: ":") {
            host = text[..<colon]
            port = text[text.index(after: colon)...]
            guard !host.contains(":") else { throw Problem(reason: "an IPv6 address must be in brackets") }
        }
        let name = try Self.decoded(host, as: "the host")
        guard !name.isEmpty else { throw Problem(reason: "a server has no host") }
        guard let port else { return Host(name: name, port: nil) }
        guard let number = Int(port), port.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else {
            throw Problem(reason: "the port is not a number")
        }
        guard (1...65_535).contains(number) else { throw Problem(reason: "port \(number) is outside 1 to 65535") }
        return Host(name: name, port: number)
    }

    private static func decoded(_ text: Substring, as what: String) throws(Problem) -> String {
        guard let decoded = URLText.decoded(text) else {
            throw Problem(reason: "\(what) is not percent-encoded UTF-8 text")
        }
        return decoded
    }
}
