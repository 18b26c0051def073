// SPDX-License-Identifier: Apache-2.0

package import HoldfastSystem

/// What `holdfast tokens` does. Each function returns a new policy, whose text replaces the file.
extension AccessPolicy {
    /// Changes the policy in a file, or creates the file.
    ///
    /// Commands that run at the same time wait for each other, so that no change is lost.
    ///
    /// - Parameters:
    ///   - path: The file.
    ///   - waits: Whether to wait for another change; otherwise it is an error.
    ///   - change: Returns the new policy.
    /// - Throws: ``AccessPolicyError``, also that of `change`. The file is then unchanged.
    package static func change(
        file path: String,
        waits: Bool = true,
        _ change: (AccessPolicy) throws(AccessPolicyError) -> AccessPolicy
    ) throws(AccessPolicyError) {
        try PolicyStorage.change(path, waits: waits) { bytes throws(AccessPolicyError) in
            let former = if let bytes { try AccessPolicy(bytes: bytes, source: path) } else { try AccessPolicy() }
            let text = try change(former).text
            // A server must be able to read whatever a command writes.
            _ = try AccessPolicy(text, source: path)
            guard text.utf8.count <= PolicyStorage.maximumLength else {
                throw AccessPolicyError("the file would be larger than 1 MiB; revoke clients first", source: path)
            }
            return text
        }
    }

    /// Adds a client with its first token.
    ///
    /// - Parameters:
    ///   - token: The token, which has the name of the client.
    ///   - rule: What the client may do.
    ///   - lifetime: The time after which the token expires, if it does.
    ///   - now: The current time.
    /// - Returns: The policy with the client.
    /// - Throws: ``AccessPolicyError`` if there is a client with this name, or the rule makes no sense.
    package func adding(
        _ token: ClientToken,
        rule: AccessRule,
        expiringAfter lifetime: Duration?,
        at now: Date
    ) throws(AccessPolicyError) -> AccessPolicy {
        guard self.client(named: token.name) == nil else {
            throw AccessPolicyError(
                "there is a client \(token.name) already; `holdfast tokens rotate \(token.name)` makes a new token for it"
            )
        }
        if let problem = rule.problem { throw AccessPolicyError(problem) }
        let stored = RegisteredClient.StoredToken(token, at: now, lifetime: lifetime)
        return try self.replacing(
            clients: self.clients + [RegisteredClient(name: token.name, tokens: [stored], rules: [rule])]
        )
    }

    /// Gives a client a new token; the former ones end soon.
    ///
    /// - Parameters:
    ///   - token: The new token, which has the name of the client.
    ///   - time: How long the former tokens remain valid.
    ///   - lifetime: The time after which the new token expires; if `nil`, the lifetime of the former one.
    ///   - now: The current time.
    /// - Returns: The policy with the new token, and without those that have expired.
    /// - Throws: ``AccessPolicyError`` if there is no client with this name.
    package func rotating(
        to token: ClientToken,
        keepingFormerFor time: Duration,
        expiringAfter lifetime: Duration?,
        at now: Date
    ) throws(AccessPolicyError) -> AccessPolicy {
        let index = try self.index(of: token.name)
        var clients = self.clients
        let former = clients[index].tokens.last?.lifetime
        let end = now.advanced(by: time)
        var tokens = clients[index].tokens
        for position in tokens.indices { tokens[position].expires = min(tokens[position].expires ?? end, end) }
        tokens.removeAll { $0.hasExpired(at: now) }
        clients[index].tokens = tokens + [.init(token, at: now, lifetime: lifetime ?? former)]
        return try self.replacing(clients: clients)
    }

    /// Removes a client with its tokens, certificates and rules.
    ///
    /// - Parameter name: The name of the client.
    /// - Returns: The policy without the client.
    /// - Throws: ``AccessPolicyError`` if there is no client with this name.
    package func revoking(_ name: String) throws(AccessPolicyError) -> AccessPolicy {
        var clients = self.clients
        clients.remove(at: try self.index(of: name))
        return try self.replacing(clients: clients)
    }

    private func index(of name: String) throws(AccessPolicyError) -> Int {
        if let index = self.clients.firstIndex(where: { $0.name == name }) { return index }
        let names = self.clients.map(\.name).joined(separator: ", ")
        throw AccessPolicyError(
            "there is no client \(AccessPolicyError.quoted(name)), only: \(names.isEmpty ? "none" : names)"
        )
    }

    private func replacing(clients: [RegisteredClient]) throws(AccessPolicyError) -> AccessPolicy {
        try AccessPolicy(clients: clients, proxies: self.proxies, note: self.note)
    }
}

extension RegisteredClient.StoredToken {
    fileprivate init(_ token: ClientToken, at now: Date, lifetime: Duration?) {
        self.hash = token.hash
        self.created = now
        self.expires = lifetime.map(now.advanced)
    }

    /// The time between the creation and the end, if the file has both.
    fileprivate var lifetime: Duration? {
        guard let created = self.created, let expires = self.expires, expires > created else { return nil }
        return .seconds(expires.timeIntervalSince(created))
    }
}

extension Date {
    /// The end of the year 9999, the last one with four digits; people write it for "never".
    private static let last = Date(timeIntervalSince1970: 253_402_300_799)

    fileprivate func advanced(by duration: Duration) -> Date {
        min(self.addingTimeInterval(duration / .seconds(1)), Self.last)
    }
}
