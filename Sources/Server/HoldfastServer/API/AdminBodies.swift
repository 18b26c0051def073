// SPDX-License-Identifier: Apache-2.0

import HoldfastAccess
import HoldfastCache
import HoldfastCore

/// The body of a request for the value of a key, or for its removal.
struct KeyBody: Decodable {
    let cache: String
    let key: String
    let reason: String?

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(from: decoder, known: ["cache", "key", "reason"])
        self.cache = try fields.requiredText("cache")
        self.key = try fields.requiredText("key")
        self.reason = try fields.reason()
    }
}

/// The body of a request to invalidate entries of a cache.
struct InvalidateBody: Decodable {
    let cache: String
    let scope: InvalidationScope
    let reason: String

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(from: decoder, known: ["cache", "tag", "prefix", "all", "reason"])
        self.cache = try fields.requiredText("cache")
        switch (try fields.text("tag"), try fields.text("prefix"), try fields.flag("all")) {
        case (let tag?, nil, nil): self.scope = .tag(tag)
        case (nil, let prefix?, nil): self.scope = .prefix(prefix)
        case (nil, nil, true?): self.scope = .all
        default: throw Problem.invalid(#"give exactly one of "tag", "prefix" or "all": true"#)
        }
        guard let reason = try fields.reason() else { throw Problem.missingReason(why: "the entries are invalidated") }
        self.reason = reason
    }
}

/// The body of a request for profiles of processes.
struct ProfileBody: Decodable {
    /// With the time that processes have for their answers, a call stays below the minute after which proxies end it.
    private static let durations: ClosedRange<Duration> = .milliseconds(100) ... .seconds(30)

    let duration: Duration
    let process: String?

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(from: decoder, known: ["duration", "process"])
        self.duration = try fields.duration("duration") ?? .seconds(5)
        self.process = try fields.text("process")
        guard Self.durations.contains(self.duration) else { throw Problem.invalid("duration must be 0.1 s to 30 s") }
    }
}

/// The body of a request to add a client with a token.
struct CreateTokenBody: Decodable {
    let token: ClientToken
    let rule: AccessRule
    let lifetime: Duration?
    let reason: String?

    init(from decoder: any Decoder) throws {
        let names: Set = ["name", "role", "locks", "caches", "from", "expires", "reason"]
        let fields = try RequestFields(from: decoder, known: names)
        func list(_ name: String) throws -> [String]? {
            let list = try fields.strings(name)
            guard list?.isEmpty != true else { throw Problem.invalid("\(name) is empty; fill it, or leave it out") }
            return list
        }
        do {
            self.token = try ClientToken.random(for: fields.clientName())
            self.rule = try AccessRule(
                AccessRole(text: fields.requiredText("role")),
                locks: list("locks")?.map { try ResourcePattern(locks: $0) },
                caches: list("caches")?.map { try ResourcePattern(caches: $0) },
                networks: list("from")?.map { try IPNetwork($0) }
            )
        } catch let error as AccessPolicyError { throw Problem.invalid(error.message) }
        if let problem = self.rule.problem { throw Problem.invalid(problem) }
        let expires = (try? fields.text("expires")) ?? (try? fields.integer("expires")).map { String($0) }
        do {
            self.lifetime = try expires.map(ClientToken.lifetime) ?? fields.duration("expires")
        } catch let error as AccessPolicyError { throw Problem.invalid("expires: \(error.message)") }
        guard self.lifetime.map({ $0 >= .seconds(1) }) ?? true else {
            throw Problem.invalid("expires must be 1 s or more, such as 90d; leave it out for a token that lasts")
        }
        self.reason = try fields.reason()
    }
}

/// The body of a request to remove a client.
struct RevokeTokenBody: Decodable {
    let name: String
    let reason: String

    init(from decoder: any Decoder) throws {
        let fields = try RequestFields(from: decoder, known: ["name", "reason"])
        self.name = try fields.clientName()
        guard let reason = try fields.reason() else { throw Problem.missingReason(why: "the client loses its access") }
        self.reason = reason
    }
}

extension RequestFields {
    /// Reads the name of a client, and keeps a token that was sent in its place out of answers and the audit log.
    fileprivate func clientName() throws -> String {
        let name = try self.requiredText("name")
        guard ClientToken.hidingSecrets(in: name) != name else { return name }
        throw Problem.invalid("name is a token, hf_NAME_SECRET; send only the name of its client")
    }
}
