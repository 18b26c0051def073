// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
public import HoldfastSystem

/// With what a client proves who it is.
public enum AccessCredential: Sendable {
    /// A token, as it stands after `Bearer` in the `Authorization` header.
    case token(String)
    /// The names in a client certificate that the server has verified: the common name and the alternative names.
    case certificate(names: [String])
}

extension AccessCredential {
    /// Reads the token in an `Authorization` header; `nil` if there is none.
    ///
    /// Programs send `Bearer TOKEN`. Browsers, and `curl -u`, send the token as a password, with any user name.
    ///
    /// - Parameter header: The value of the header.
    public init?(authorization header: String) {
        let parts = header.split(separator: " ", maxSplits: 1)
        guard parts.count == 2 else { return nil }
        switch parts[0].lowercased() {
        case "bearer": self = .token(String(parts[1]))
        case "basic":
            guard let pair = Data(base64Encoded: String(parts[1])), let colon = pair.firstIndex(of: UInt8(ascii: ":"))
            else {
                return nil
            }
            self = .token(String(decoding: pair[colon...].dropFirst(), as: UTF8.self))
        default: return nil
        }
    }
}

extension AccessCredential: CustomStringConvertible, CustomDebugStringConvertible {
    /// The kind of the credential, without a secret.
    public var description: String {
        switch self {
        case .token(let text): ClientToken(text)?.description ?? "a token"
        case .certificate(let names): "a certificate for \(names.joined(separator: ", "))"
        }
    }
    /// The kind of the credential, without a secret.
    public var debugDescription: String { self.description }
}

/// Why a client was refused, for the log.
///
/// Tell the client only that it was refused: the reason would help others to guess.
public struct AccessRefusal: Error, Sendable, Hashable {
    /// The kinds of refusal.
    public enum Reason: String, Sendable, Hashable, CaseIterable {
        /// No client has this token or certificate.
        case unknown
        /// The token has expired.
        case expired
        /// No rule of the client applies to its address.
        case network
    }

    /// The kind of refusal.
    public let reason: Reason
    /// The client in the policy that the credential names, if there is one.
    public let client: String?

    /// Creates a refusal.
    ///
    /// - Parameters:
    ///   - reason: The kind of refusal.
    ///   - client: The client in the policy that the credential names, if there is one.
    public init(reason: Reason, client: String?) {
        self.reason = reason
        self.client = client
    }
}

extension AccessRefusal: CustomStringConvertible {
    /// One sentence for the log.
    public var description: String {
        switch (self.reason, self.client) {
        case (.unknown, nil): "no client has this token or certificate"
        case (.unknown, let client?): "this is not, or no longer, a token of the client \(client)"
        case (.expired, let client): "the token of the client \(client ?? "?") has expired"
        case (.network, let client): "no rule allows the client \(client ?? "?") to call from this address"
        }
    }
}

/// Which clients a server knows, and what they may do.
///
/// ```swift
/// let policy = file.policy()
/// let caller = policy.proxies.caller(behind: connection, forwardedFor: headers)
/// let client = try policy.client(for: .token(token), from: caller)
/// ```
///
/// **The file.** A client's name has 1 to 64 letters, digits, dots, hyphens and underscores. `created` and `expires`
/// are a time or a day in UTC. Any object can have a `note`. `null` is an error, and an empty list matches nothing.
/// Commands keep the notes, the order of the clients, and the owner and mode of the file.
///
/// **Tokens** have the form `hf_NAME_SECRET`, with 32 characters after the last underscore. The hash covers the whole
/// token: `printf %s "$TOKEN" | sha256sum`. A request with a token is judged by the token alone.
///
/// **Networks.** `::ffff:10.0.0.1` is the same as `10.0.0.1`. `0.0.0.0/0` contains all IPv4 addresses, and `::/0` all
/// IPv6 addresses. A rule with `from` does not apply to callers on a Unix socket.
///
/// **Certificates.** Names are compared exactly; only IP addresses can have any spelling. A name belongs to one client
/// at most. The first listed name of a certificate decides: its alternative names in their order, then its common name.
/// In `holdfast serve`, open connections lose their access when the certificate expires or HUP removes its CA. Clients
/// of an intermediate CA have to connect again when any CA is removed.
public struct AccessPolicy: Sendable {
    /// The proxies in front of the server.
    public var proxies: TrustedProxies
    /// The clients in the order of the file.
    package private(set) var clients: [RegisteredClient]
    /// A comment for people.
    var note: String?
    /// The positions of the clients.
    private let names: [String: Int]
    private let certificates: [String: Int]

    /// The hash with which the token of an unknown client is compared, so that it takes the same time.
    private static let noHash = [UInt8](repeating: 0, count: 32)

    /// Creates a policy.
    ///
    /// - Throws: ``AccessPolicyError`` if two clients have the same name or certificate.
    init(
        clients: [RegisteredClient] = [],
        proxies: TrustedProxies = TrustedProxies(),
        note: String? = nil
    ) throws(AccessPolicyError) {
        var (names, certificates): ([String: Int], [String: Int]) = ([:], [:])
        for (index, client) in clients.enumerated() {
            guard names.updateValue(index, forKey: client.name) == nil else {
                throw AccessPolicyError("there are two clients \(client.name)")
            }
            for certificate in client.certificates {
                guard let other = certificates.updateValue(index, forKey: Self.key(of: certificate)) else { continue }
                throw AccessPolicyError(
                    "the certificate \(AccessPolicyError.quoted(certificate)) belongs to \(clients[other].name) and to "
                        + "\(client.name); remove it from one of them"
                )
            }
        }
        (self.clients, self.proxies, self.note) = (clients, proxies, note)
        (self.names, self.certificates) = (names, certificates)
    }

    /// Returns the client with a name.
    package func client(named name: String) -> RegisteredClient? { self.names[name].map { self.clients[$0] } }

    /// Recognises a client.
    ///
    /// - Parameters:
    ///   - credential: With what the client proves who it is.
    ///   - address: The address of the caller, or `nil` if it uses a Unix socket.
    ///   - now: The current time.
    /// - Returns: The client, with the rules that apply to the address.
    /// - Throws: ``AccessRefusal`` for the log.
    public func client(
        for credential: AccessCredential,
        from address: IPAddress?,
        at now: Date = .now
    ) throws(AccessRefusal) -> AccessClient {
        let client =
            switch credential {
            case .token(let text): try self.client(withToken: text, at: now)
            case .certificate(let names): try self.client(withCertificate: names)
            }
        let rules = client.rules.filter { $0.applies(to: address) }
        guard !rules.isEmpty else { throw AccessRefusal(reason: .network, client: client.name) }
        return AccessClient(name: client.name, rules: rules)
    }

    private func client(withToken text: String, at now: Date) throws(AccessRefusal) -> RegisteredClient {
        guard let token = ClientToken(text) else { throw AccessRefusal(reason: .unknown, client: nil) }
        let client = self.client(named: token.name)
        let hash = token.hash
        // All hashes are compared, also after a match.
        let matches = (client?.tokens.map(\.hash) ?? [Self.noHash]).map { ConstantTime.isEqual($0, to: hash) }
        guard let client, let match = matches.firstIndex(of: true) else {
            throw AccessRefusal(reason: .unknown, client: client?.name)
        }
        guard !client.tokens[match].hasExpired(at: now) else {
            throw AccessRefusal(reason: .expired, client: client.name)
        }
        return client
    }

    /// The form in which names of certificates are compared: an IPv6 address has many spellings.
    private static func key(of name: String) -> String { IPAddress(name)?.description ?? name }

    private func client(withCertificate names: [String]) throws(AccessRefusal) -> RegisteredClient {
        for name in names {
            if let index = self.certificates[Self.key(of: name)] { return self.clients[index] }
        }
        throw AccessRefusal(reason: .unknown, client: nil)
    }
}
