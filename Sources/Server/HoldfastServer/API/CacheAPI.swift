// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastAccess
public import HoldfastAudit
import HoldfastCache
import HoldfastCore
import HoldfastOperators
package import HoldfastViews
import HoldfastSystem
public import Hummingbird

/// Shared caches for operators, over HTTP: figures, keys and values, removal and invalidation, and profiles.
///
/// ```swift
/// let router = Router(context: ServerRequestContext.self)
/// router.add(middleware: AccessControl(.policy(file), audit: audit))
/// router.addRoutes(CacheAPI(CacheOperator(tier: tier, bus: bus), audit: audit).routes(), atPath: "/v1")
/// ```
///
/// Each caller gets the caches that its rules name. Without ``AccessControl``, the routes answer only this machine,
/// show no values and change nothing.
public final class CacheAPI: Sendable {
    private let caches: TierOperator?
    private let limits: RequestLimits?
    private let audit: AuditLog?
    /// Keeps the calls for a silent tier from taking the connections that locks need.
    private let calls = ConcurrencyLimiter(capacity: 200)

    /// Creates the API.
    ///
    /// - Parameters:
    ///   - caches: The caches of a tier; with `nil`, each route answers that the server has none.
    ///   - limits: How many requests a client may send, and all clients for one key.
    ///   - audit: Records changes, and who has seen which value.
    public convenience init(_ caches: CacheOperator?, limits: RequestLimits? = nil, audit: AuditLog? = nil) {
        self.init(sharing: caches.map(TierOperator.init), limits: limits, audit: audit)
    }

    /// Creates the routes with an operator that the page and the metrics use too.
    package init(sharing caches: TierOperator?, limits: RequestLimits?, audit: AuditLog?) {
        self.caches = caches
        self.limits = limits
        self.audit = audit
    }

    /// Returns the routes.
    ///
    /// - Parameter context: The type of the router's context, which the compiler infers.
    /// - Returns: The routes, for `router.addRoutes(_:atPath:)`.
    public func routes<Context: RequestContext>(for context: Context.Type = Context.self) -> RouteCollection<Context> {
        CacheRoute.routes(limits: self.limits) { call, route in
            try call.caller.requireSome(.seeNames)
            guard let caches = self.caches else {
                throw Problem(404, code: "noCaches", detail: "this server has no store for caches; set caches.store")
            }
            let slot = try self.calls.take(for: call.caller.client.name)
            defer { slot.release() }
            let operation = CacheCall(call: call, caches: caches, limits: self.limits, audit: self.audit)
            return Response(json: try await operation.answer(to: route))
        }
    }
}

/// One request to a route for caches.
private struct CacheCall {
    let call: APICall
    let caches: TierOperator
    let limits: RequestLimits?
    let audit: AuditLog?

    private var caller: Caller { self.call.caller }

    func answer(to route: CacheRoute) async throws -> JSONValue {
        switch route {
        case .overview: try await self.overview()
        case .show: try await self.show()
        case .sizes: try await self.caches.sizes(of: self.namedCache()).json
        case .keys: try await self.keys()
        case .explain: try await self.explain()
        case .value: try await self.value(self.call.body())
        case .remove: try await self.remove(self.call.body())
        case .invalidate: try await self.invalidate(self.call.body())
        case .profile: try await self.profile(self.call.body())
        }
    }

    // MARK: - Names and figures

    /// The cache that the query names, if the caller may see it.
    private func namedCache() throws -> String {
        guard let cache = self.call.request.parameter("cache") else {
            throw Problem.invalid("cache is missing: the name of the cache")
        }
        try self.caller.require(.seeNames, onCache: cache)
        return cache
    }

    /// Adds to the JSON of a cache what the caller may do with it.
    private func withPermissions(_ json: JSONValue, on cache: String) -> JSONValue {
        let may: JSONObject = [
            "see_values": .bool(self.caller.client.allows(.seeValues, cache: cache)),
            "operate": .bool(self.caller.client.allows(.operate, cache: cache)),
        ]
        return json.replacing(["may": .object(may), "freed": self.caches.purge(of: cache)?.json ?? .null])
    }

    private func overview() async throws -> JSONValue {
        let client = self.caller.client
        var overview = try await self.caches.overview()
        overview.caches.removeAll { !client.allows(.seeNames, cache: $0.name) }
        var members: JSONObject = [
            "caches": .array(overview.caches.map { self.withPermissions($0.json, on: $0.name) }),
            "may_profile": .bool(client.allows(.seeNames)),
        ]
        // Both are about all caches.
        if !client.allows(.seeNames) { members += ["processes": .array([]), "problems": .array([])] }
        return overview.json.replacing(members)
    }

    private func show() async throws -> JSONValue {
        let cache = try self.namedCache()
        return self.withPermissions(try await self.caches.overview(of: cache).detailedJSON, on: cache)
    }

    private func keys() async throws -> JSONValue {
        let request = self.call.request
        return try await self.caches.entries(
            of: self.namedCache(),
            prefix: request.parameter("prefix") ?? "",
            after: request.parameter("after"),
            limit: self.call.pageSize()
        ).json
    }

    private func explain() async throws -> JSONValue {
        let cache = try self.namedCache()
        guard let key = self.call.request.parameter("key") else { throw Problem.invalid("key is missing") }
        try await self.limits?.admit(key, in: cache, to: .explain)
        return try await self.caches.explain(key, in: cache).json { status in
            self.caller.client.allows(.seeNames, lock: status.resource) ? LockView.json(status) : .null
        }
    }

    private func profile(_ body: ProfileBody) async throws -> JSONValue {
        let check: (Caller) throws -> Void = { caller in
            guard !caller.client.allows(.seeNames) else { return }
            throw Problem(
                403,
                code: "forbidden",
                detail: "a profile shows all caches and locks, and \(caller.client.name) may see only some"
            )
        }
        try check(self.caller)
        let profiles = try await self.call.whileOpen { [caches] in
            try await caches.profile(for: body.duration, process: body.process).json
        }
        try check(self.caller.reauthenticated())
        return profiles
    }

    // MARK: - What the audit log records

    private func entry(_ action: AuditAction, on cache: String, reason: String?, details: [String: String])
        -> AuditEntry
    {
        var entry = AuditEntry(action, by: self.caller.actor, on: cache, reason: reason)
        entry.details = details
        return entry
    }

    private func value(_ body: KeyBody) async throws -> JSONValue {
        let entry = self.entry(.cacheRead, on: body.cache, reason: body.reason, details: ["key": body.key])
        return try await self.audit.recording(entry) {
            try self.caller.require(.seeValues, onCache: body.cache)
            try await self.limits?.admit(body.key, in: body.cache, to: .value)
            return try await self.caches.value(of: body.key, in: body.cache).json
        }
    }

    private func remove(_ body: KeyBody) async throws -> JSONValue {
        guard let reason = body.reason else { throw Problem.missingReason(why: "the key is removed") }
        let entry = self.entry(.cacheRemove, on: body.cache, reason: reason, details: ["key": body.key])
        return try await self.audit.recording(entry) {
            try self.caller.require(.operate, onCache: body.cache)
            try await self.limits?.admit(body.key, in: body.cache, to: .remove)
            return try await self.caches.remove(body.key, in: body.cache).json
        }
    }

    private func invalidate(_ body: InvalidateBody) async throws -> JSONValue {
        let details =
            switch body.scope {
            case .tag(let tag): ["tag": tag]
            case .prefix(let prefix): ["prefix": prefix]
            case .all: ["all": "true"]
            }
        let entry = self.entry(.invalidate, on: body.cache, reason: body.reason, details: details)
        return try await self.audit.recording(entry) {
            try self.caller.require(.operate, onCache: body.cache)
            let generation = try await self.caches.invalidate(body.scope, in: body.cache)
            let purge = body.scope == .all ? self.caches.purge(of: body.cache) : nil
            // A string, because JavaScript changes large numbers.
            return .object(["generation": .string("\(generation)"), "freed": purge?.json ?? .null])
        }
    }
}

extension JSONValue {
    /// The object with further or other members.
    fileprivate func replacing(_ members: JSONObject) -> JSONValue {
        if case .object(let object) = self { .object(object + members) } else { self }
    }
}
#endif
