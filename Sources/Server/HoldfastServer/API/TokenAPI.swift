// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
public import HoldfastAudit
import HoldfastCore
import HoldfastSystem
public import Hummingbird

/// Lets administrators list, add and remove the clients of an access file over HTTP.
///
/// ```swift
/// router.add(middleware: AccessControl(.policy(file), audit: audit))
/// router.addRoutes(TokenAPI(.policy(file), audit: audit).routes(), atPath: "/v1")
/// ```
///
/// It makes the same changes as `holdfast tokens`, and they are in effect when it answers. Nobody can remove the client
/// with which they are logged in, so an administrator who can log in always remains.
///
/// Only the answer to `create` contains the token; if it is lost, revoke the client and create it again. Streams and
/// waits of a revoked client end within about a second. Commands and servers on one machine wait for each other, so no
/// change is lost. If the server cannot write the file, the list has `"writable": false`.
public final class TokenAPI: Sendable {
    private let file: AccessFile?
    private let limits: RequestLimits?
    private let audit: AuditLog?

    /// Creates the API.
    ///
    /// - Parameters:
    ///   - access: The same as for ``AccessControl``. Unless it is a file, each route answers that the server has none.
    ///   - limits: How many requests a client may send.
    ///   - audit: Records the changes, without tokens.
    public init(_ access: ServerAccess, limits: RequestLimits? = nil, audit: AuditLog? = nil) {
        self.file = if case .policy(let file) = access.kind { file } else { nil }
        self.limits = limits
        self.audit = audit
    }

    /// Returns the routes.
    ///
    /// - Parameter context: The type of the router's context, which the compiler infers.
    /// - Returns: The routes, for `router.addRoutes(_:atPath:)`.
    public func routes<Context: RequestContext>(for context: Context.Type = Context.self) -> RouteCollection<Context> {
        TokenRoute.routes(limits: self.limits) { call, route in
            guard let file = self.file else {
                throw Problem(
                    404,
                    code: "noAccessFile",
                    detail: "this server has no file of clients; `holdfast tokens new` makes one, and --access names it"
                )
            }
            try call.caller.requireSome(.administer)
            switch route {
            case .list:
                let clients = file.policy().clients.map(\.listing)
                return Response(json: .object(["writable": .bool(file.isWritable), "clients": .array(clients)]))
            case .create: return try await self.create(call.body(), in: file, for: call.caller)
            case .revoke: return try await self.revoke(call.body(), in: file, for: call.caller)
            }
        }
    }

    private func create(_ body: CreateTokenBody, in file: AccessFile, for caller: Caller) async throws -> Response {
        let name = body.token.name
        var entry = AuditEntry(.tokenCreate, by: caller.actor, on: name, reason: body.reason)
        entry.details["role"] = body.rule.role.rawValue
        entry.details["locks"] = body.rule.locks?.map(\.description).joined(separator: ", ")
        entry.details["caches"] = body.rule.caches?.map(\.description).joined(separator: ", ")
        entry.details["from"] = body.rule.networks?.map(\.description).joined(separator: ", ")
        entry.details["expires"] = body.lifetime?.brief
        try await self.change(file, for: caller, recording: entry) { policy in
            guard policy.client(named: name) == nil else {
                throw Problem(409, code: "clientExists", detail: "there is a client \(name) already; use another name")
            }
            return try policy.adding(body.token, rule: body.rule, expiringAfter: body.lifetime, at: .now)
        }
        return Response(json: .object(["name": .string(name), "token": .string(body.token.text)]), status: 201)
    }

    private func revoke(_ body: RevokeTokenBody, in file: AccessFile, for caller: Caller) async throws -> Response {
        let entry = AuditEntry(.tokenRevoke, by: caller.actor, on: body.name, reason: body.reason)
        try await self.change(file, for: caller, recording: entry) { policy in
            guard policy.client(named: body.name) != nil else {
                throw Problem(404, code: "unknownClient", detail: "there is no client '\(body.name)'")
            }
            guard body.name != caller.client.name else {
                throw Problem(
                    409,
                    code: "ownClient",
                    detail: "you are logged in as \(body.name); log in as another administrator to revoke it"
                )
            }
            return try policy.revoking(body.name)
        }
        return Response(json: .object(["name": .string(body.name), "result": .string("revoked")]))
    }

    private func change(
        _ file: AccessFile,
        for caller: Caller,
        recording entry: AuditEntry,
        change: @escaping @Sendable (AccessPolicy) throws -> AccessPolicy
    ) async throws {
        try await self.audit.recording(entry) {
            do {
                try await file.change { policy in
                    // Nobody else changes the file now, so of two administrators who revoke each other, one remains.
                    try caller.reauthenticated().requireSome(.administer)
                    return try change(policy)
                }
            } catch let error as AccessPolicyError {
                throw Problem(409, code: "accessFileUnwritable", detail: "nothing is changed: \(error)")
            }
        }
    }
}
#endif
