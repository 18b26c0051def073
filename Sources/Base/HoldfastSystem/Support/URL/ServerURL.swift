// SPDX-License-Identifier: Apache-2.0

/// Decodes and checks the URL of one or several servers.
///
/// The form is `scheme://[user[:password]@]host[:port][,host[:port]…][/path][?setting=value&…]`. A part is checked when
/// it is asked for, so that a client can read one by its own rules. Errors never quote the URL, which can contain a
/// password.
///
/// `URLComponents` refuses a list of hosts.
package struct ServerURL<Failure: Error> {
    /// The parts as they were written.
    package let parts: URLParts
    private let invalid: (String) -> Failure

    /// Splits a URL.
    ///
    /// - Parameters:
    ///   - text: The URL; white space and quotation marks around it are ignored.
    ///   - invalid: Makes an error of the end of a sentence that begins with `this address cannot be used:`.
    /// - Throws: That error if the URL has no scheme or several, or has a `#`.
    package init(_ text: String, invalid: @escaping (String) -> Failure) throws(Failure) {
        guard let parts = URLParts(URLText.trimmed(text)) else { throw invalid("it has no scheme") }
        guard !text.contains("#") else { throw invalid("a # must be written as %23") }
        guard !parts.repeatsScheme else { throw invalid(URLParts.repeatedScheme) }
        self.parts = parts
        self.invalid = invalid
    }

    /// The scheme in lower case.
    package var scheme: String { self.parts.scheme }

    /// Returns the user, or `nil` without an `@`, and the password, or `nil` without a `:`.
    package func login() throws(Failure) -> (user: String?, password: String?) {
        guard let login = self.parts.login else { return (nil, nil) }
        let pieces = login.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        let user = try self.decoded(pieces[0], as: "the user name")
        guard pieces.count == 2 else { return (user, nil) }
        return (user, try self.decoded(pieces[1], as: "the password"))
    }

    /// Returns the servers, each with a host and a valid port; none if nothing stands before the path.
    package func servers(defaultPort: Int) throws(Failure) -> [(host: String, port: Int)] {
        guard !self.parts.hostList.isEmpty else { return [] }
        var servers: [(host: String, port: Int)] = []
        for text in self.parts.hosts {
            let (host, port) = try self.server(text, defaultPort: defaultPort)
            guard !host.isEmpty else { throw self.invalid("a server has no host") }
            guard (1...65_535).contains(port) else {
                // Before a stray `@`, the digits can be the start of a password.
                let name = self.parts.hasAtAfterHosts ? "the port" : "port \(port)"
                throw self.invalid("\(name) is outside 1 to 65535")
            }
            servers.append((host, port))
        }
        return servers
    }

    /// Reads `host[:port]`; the host can be empty, and the port out of range.
    package func server(_ text: Substring, defaultPort: Int) throws(Failure) -> (host: String, port: Int) {
        let (host, port) = try self.split(server: text)
        let name = try self.decoded(host, as: "the host")
        guard let port else { return (name, defaultPort) }
        return (name, try self.port(port))
    }

    /// Splits `host[:port]` or `[IPv6][:port]`, and removes the brackets.
    package func split(server text: Substring) throws(Failure) -> (host: Substring, port: Substring?) {
        if text.first == "[" {
            guard let end = text.firstIndex(of: "]") else { throw self.invalid("an IPv6 address lacks its ]") }
            let tail = text[end...].dropFirst()
            guard tail.isEmpty || tail.first == ":" else { throw self.invalid("text follows the IPv6 address") }
            return (text[..<end].dropFirst(), tail.isEmpty ? nil : tail.dropFirst())
        }
        guard let colon = text.lastIndex(of: ":") else { return (text, nil) }
        guard !text[..<colon].contains(":") else { throw self.invalid("an IPv6 address must be in brackets") }
        return (text[..<colon], text[colon...].dropFirst())
    }

    /// Reads the digits of a port.
    package func port(_ digits: Substring) throws(Failure) -> Int {
        guard let number = Int(digits), digits.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else {
            throw self.invalid("the port is not a number")
        }
        return number
    }

    /// Returns the path with its first slash; empty if there is none.
    package func path() throws(Failure) -> String { try self.decoded(self.parts.path, as: "the path") }

    /// Returns the settings in their order.
    package func settings() throws(Failure) -> [URLSetting] {
        var settings: [URLSetting] = []
        for (name, value) in self.parts.settings {
            settings.append((String(name), try self.decoded(value, as: "a setting")))
        }
        return settings
    }

    /// Percent-decodes a part; `what` names it in the error.
    package func decoded(_ text: Substring, as what: String) throws(Failure) -> String {
        guard let decoded = URLText.decoded(text) else {
            throw self.invalid("\(what) is not percent-encoded UTF-8 text")
        }
        return decoded
    }
}
