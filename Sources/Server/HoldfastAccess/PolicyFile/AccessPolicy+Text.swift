// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import HoldfastSystem

extension AccessPolicy {
    /// Reads the JSON text of a policy.
    ///
    /// - Parameters:
    ///   - text: The text; `Docs/Operations/Server.md` describes it.
    ///   - source: The name of the file for errors.
    /// - Throws: ``AccessPolicyError`` with the line and the cause.
    public init(_ text: String, source: String? = nil) throws(AccessPolicyError) {
        try self.init(bytes: Array(text.utf8), source: source)
    }

    /// Reads a file once; ``AccessFile`` follows its changes.
    ///
    /// - Parameter path: The file.
    /// - Throws: ``AccessPolicyError`` with the file, the line and the cause.
    public init(contentsOf path: String) throws(AccessPolicyError) {
        try self.init(bytes: PolicyStorage.read(path).bytes, source: path)
    }

    /// Reads the bytes of a policy.
    init(bytes: [UInt8], source: String?) throws(AccessPolicyError) {
        do { self = try Self.read(LocatedJSON(reading: bytes)) } catch { throw error.located(source: source) }
    }

    private static func read(_ json: LocatedJSON) throws(AccessPolicyError) -> AccessPolicy {
        var members = try PolicyMembers(json, of: "a policy")
        let note = try members.string("note", as: \.self)
        let proxies = try Self.proxies(&members)
        let list = members.take("clients") ?? LocatedJSON(.object([]))
        try members.end()
        guard case .object(let entries) = list.value else {
            throw AccessPolicyError("'clients' is an object with a name for each client", line: list.line)
        }
        var clients: [RegisteredClient] = []
        for entry in entries {
            if let problem = ClientToken.problem(withName: entry.name) {
                throw AccessPolicyError(problem, line: entry.line)
            }
            clients.append(try RegisteredClient(entry.value, name: entry.name))
        }
        do {
            return try AccessPolicy(clients: clients, proxies: proxies, note: note)
        } catch {
            throw error.located(line: list.line)
        }
    }

    private static func proxies(_ members: inout PolicyMembers) throws(AccessPolicyError) -> TrustedProxies {
        var proxies = TrustedProxies()
        let networks = try members.strings("proxies") { text throws(AccessPolicyError) -> IPNetwork? in
            text == Self.unixSocket ? nil : try IPNetwork(text)
        }
        proxies.networks = networks?.compactMap(\.self) ?? []
        proxies.usesUnixSocket = networks?.contains(nil) ?? false
        proxies.header =
            try members.string("proxyHeader") { text throws(AccessPolicyError) in
                guard
                    let header = TrustedProxies.Header.allCases.first(where: {
                        $0.rawValue.lowercased() == text.lowercased()
                    })
                else {
                    throw AccessPolicyError("'proxyHeader' is X-Forwarded-For or Forwarded")
                }
                return header
            } ?? .xForwardedFor
        return proxies
    }

    /// The word for proxies that connect through a Unix socket.
    private static let unixSocket = "unix"

    /// The text of the policy, with the notes of people.
    package var text: String {
        var members = JSONMembers()
        members.add(self.note, as: "note")
        let proxies = (self.proxies.usesUnixSocket ? [Self.unixSocket] : []) + self.proxies.networks.map(\.description)
        members.add(proxies.isEmpty ? nil : proxies, as: "proxies")
        members.add(self.proxies.header == .xForwardedFor ? nil : self.proxies.header.rawValue, as: "proxyHeader")
        var clients = JSONMembers()
        for client in self.clients { clients.add(client.json, as: client.name) }
        members.add(clients.json, as: "clients")
        return members.json.text() + "\n"
    }
}

extension RegisteredClient {
    fileprivate init(_ json: LocatedJSON, name: String) throws(AccessPolicyError) {
        var members = try PolicyMembers(json, of: "a client")
        self.name = name
        self.note = try members.string("note", as: \.self)
        self.certificates =
            try members.strings("certificates") { text throws(AccessPolicyError) in
                guard !text.isEmpty else { throw AccessPolicyError("the name of a certificate is empty") }
                return text
            } ?? []
        for token in members.take("tokens")?.elements ?? [] {
            let token = try StoredToken(token)
            guard !self.tokens.contains(where: { $0.hash == token.hash }) else {
                throw members.failure("the client \(name) has the same token twice; remove one of them")
            }
            self.tokens.append(token)
        }
        self.rules = []
        for rule in members.take("rules")?.elements ?? [] { self.rules.append(try AccessRule(rule)) }
        try members.end()
        guard !self.rules.isEmpty else {
            throw members.failure(
                "the client \(name) has no rules; write one, such as \"rules\": [{\"role\": \"viewer\"}]"
            )
        }
    }

    fileprivate var json: LocatedJSON {
        var members = JSONMembers()
        members.add(self.note, as: "note")
        members.add(self.certificates.isEmpty ? nil : self.certificates, as: "certificates")
        members.add(self.tokens.isEmpty ? nil : LocatedJSON(.list(self.tokens.map(\.json))), as: "tokens")
        members.add(LocatedJSON(.list(self.rules.map(\.json))), as: "rules")
        return members.json
    }
}

extension RegisteredClient.StoredToken {
    fileprivate init(_ json: LocatedJSON) throws(AccessPolicyError) {
        var members = try PolicyMembers(json, of: "a token")
        let hash = try members.string("sha256") { text throws(AccessPolicyError) in
            // The text is not quoted: it can be the token itself.
            guard let hash = Self.bytes(of: text) else {
                throw AccessPolicyError("'sha256' needs 64 hexadecimal digits: printf %s TOKEN | sha256sum")
            }
            return hash
        }
        self.created = try members.time("created")
        self.expires = try members.time("expires")
        self.note = try members.string("note", as: \.self)
        try members.end()
        guard let hash else { throw members.failure("a token needs the member 'sha256'") }
        self.hash = hash
    }

    private static func bytes(of text: String) -> [UInt8]? {
        text.utf8.count == 64 ? Hex.bytes(of: text) : nil
    }

    fileprivate var json: LocatedJSON {
        var members = JSONMembers()
        members.add(Hex.text(of: self.hash), as: "sha256")
        members.add(self.created?.formatted(.iso8601), as: "created")
        members.add(self.expires?.formatted(.iso8601), as: "expires")
        members.add(self.note, as: "note")
        return members.json
    }
}

extension AccessRule {
    fileprivate init(_ json: LocatedJSON) throws(AccessPolicyError) {
        var members = try PolicyMembers(json, of: "a rule")
        let role = try members.string("role", as: AccessRole.init(text:))
        let locks = try members.strings("locks", as: ResourcePattern.init(locks:))
        let caches = try members.strings("caches", as: ResourcePattern.init(caches:))
        let networks = try members.strings("from", as: IPNetwork.init)
        let note = try members.string("note", as: \.self)
        try members.end()
        guard let role else { throw members.failure("a rule needs the member 'role': \(AccessRole.names)") }
        self.init(role, locks: locks, caches: caches, networks: networks, note: note)
        if let problem = self.problem { throw members.failure(problem) }
    }

    fileprivate var json: LocatedJSON {
        var members = JSONMembers()
        members.add(self.role.rawValue, as: "role")
        members.add(self.locks?.map(\.description), as: "locks")
        members.add(self.caches?.map(\.description), as: "caches")
        members.add(self.networks?.map(\.description), as: "from")
        members.add(self.note, as: "note")
        return members.json
    }

    /// Why the rule makes no sense; `nil` if it does.
    package var problem: String? {
        guard !self.role.hasPatterns, !self.appliesToAllNames else { return nil }
        return "the role \(self.role.rawValue) is for the whole server and has no patterns of names"
            + (self.role == .administrator ? "; for some names, write a rule for operator and one for reader" : "")
    }
}

extension AccessRole {
    /// The names of all roles.
    package static var names: String { Self.allCases.map(\.rawValue).joined(separator: ", ") }

    /// Reads the name of a role.
    package init(text: String) throws(AccessPolicyError) {
        guard let role = AccessRole(rawValue: text.lowercased()) else {
            throw AccessPolicyError("\(AccessPolicyError.quoted(text)) is not a role; use one of: \(Self.names)")
        }
        self = role
    }
}

extension ResourcePattern {
    /// Reads a pattern that can match names of locks.
    package init(locks text: String) throws(AccessPolicyError) {
        do throws(LockError) { _ = try Resource(text) } catch {
            // The rest of the message is for programmers.
            let cause = error.message.prefix { $0 != ";" }
            throw AccessPolicyError("no lock matches the pattern \(AccessPolicyError.quoted(text)): \(cause)")
        }
        self.init(text)
    }

    /// Reads a pattern that can match names of caches.
    package init(caches text: String) throws(AccessPolicyError) {
        let isPossible = text.unicodeScalars.allSatisfy { scalar in
            scalar.value > 0x20 && !(0x7F...0x9F).contains(scalar.value) && !"{}:[]\\".unicodeScalars.contains(scalar)
        }
        guard isPossible, !text.isEmpty else {
            throw AccessPolicyError(
                "no cache matches the pattern \(AccessPolicyError.quoted(text)): names of caches have no spaces, control "
                    + "characters, or any of {}:[]\\"
            )
        }
        self.init(text)
    }
}

/// The members of an object that is written.
private struct JSONMembers {
    private var members: [LocatedJSON.Member] = []

    var json: LocatedJSON { LocatedJSON(.object(self.members)) }

    mutating func add(_ value: LocatedJSON?, as name: String) {
        if let value { self.members.append(.init(name: name, line: 0, value: value)) }
    }

    mutating func add(_ text: String?, as name: String) { self.add(text.map { LocatedJSON(.string($0)) }, as: name) }

    mutating func add(_ strings: [String]?, as name: String) {
        self.add(strings.map { LocatedJSON(.list($0.map { LocatedJSON(.string($0)) })) }, as: name)
    }
}
