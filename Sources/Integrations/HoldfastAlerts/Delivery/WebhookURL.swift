// SPDX-License-Identifier: Apache-2.0

import HoldfastSystem

/// The parsed URL of a webhook: destination, login and format.
package struct WebhookURL: Sendable {
    /// What the receiver accepts.
    enum Format: Sendable {
        /// What Alertmanager sends to its webhooks.
        case webhook
        /// What Prometheus sends to Alertmanager.
        case alertmanager
        /// `{"text": …}`, as for Slack.
        case chat
    }

    private static let alertmanagerPath = "/api/v2/alerts"

    /// The URL without the login.
    let target: String
    /// The header `Authorization` for the login.
    let authorization: String?
    let format: Format
    /// The parts that must not appear in messages.
    private let secrets: [String]

    /// Reads a URL.
    ///
    /// - Parameters:
    ///   - text: The URL.
    ///   - isAlertmanager: Whether it is that of an Alertmanager, with or without the path of its API.
    /// - Throws: The reason why no alert could arrive, without a part of the URL.
    package init(_ text: String, isAlertmanager: Bool = false) throws(AlertRefusal) {
        var rest = text.drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        guard var parts = URLComponents(string: String(rest)) else {
            throw AlertRefusal("it is not a URL; in a password, write / as %2F, ? as %3F and # as %23")
        }
        try Self.check(parts)
        let login = parts.user.map { Data("\($0):\(parts.password ?? "")".utf8).base64EncodedString() }
        let secrets = [String(rest), parts.percentEncodedPath, parts.percentEncodedQuery, parts.password, login]
        (parts.user, parts.password) = (nil, nil)
        if isAlertmanager {
            var path = parts.percentEncodedPath
            while path.hasSuffix("/") { path.removeLast() }
            parts.percentEncodedPath = path.hasSuffix(Self.alertmanagerPath) ? path : path + Self.alertmanagerPath
        }
        self.target = parts.string ?? String(rest)
        self.authorization = login.map { "Basic \($0)" }
        self.format = try Self.format(host: parts.host?.lowercased() ?? "", path: parts.path.split(separator: "/"))
        self.secrets = secrets.compactMap(\.self).filter { $0.count > 1 }
    }

    private static func check(_ parts: URLComponents) throws(AlertRefusal) {
        let scheme = parts.scheme?.lowercased() ?? ""
        guard ["http", "https", "http+unix", "https+unix", "unix"].contains(scheme) else {
            throw AlertRefusal("the URL must begin with http:// or https://")
        }
        guard parts.fragment == nil else { throw AlertRefusal("a # in the URL must be written as %23") }
        guard scheme == "unix" || parts.percentEncodedHost?.isEmpty == false else {
            throw AlertRefusal("the URL has no host")
        }
        guard parts.rangeOfPort == nil || (1...65_535).contains(parts.port ?? 0) else {
            throw AlertRefusal("the port must be from 1 to 65535")
        }
        guard (parts.user == nil) == (parts.percentEncodedUser == nil),
            (parts.password == nil) == (parts.percentEncodedPassword == nil)
        else { throw AlertRefusal("the login is not percent-encoded UTF-8 text; write % as %25") }
    }

    private static func format(host: String, path: [Substring]) throws(AlertRefusal) -> Format {
        if path.suffix(3) == ["api", "v2", "alerts"] { return .alertmanager }
        let isDiscord = ["discord.com", "discordapp.com"].contains(host)
        guard !isDiscord || path.last == "slack" else {
            throw AlertRefusal("Discord needs /slack at the end of the path")
        }
        // The paths are also recognized behind a proxy.
        let isSlack = path.count == 4 && path[0] == "services" && path[1].hasPrefix("T") && path[2].hasPrefix("B")
        let isMattermost = path.dropLast().last == "hooks" && path.last?.wholeMatch(of: /[a-z0-9]{26}/) != nil
        return host == "hooks.slack.com" || isSlack || isMattermost || isDiscord ? .chat : .webhook
    }

    /// A message of an HTTP client without the secrets of the URL.
    func redacted(_ message: String) -> String { self.secrets.reduce(message) { $0.replacing($1, with: "…") } }
}
