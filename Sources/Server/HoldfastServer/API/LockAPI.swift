// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
import HoldfastAccess
public import HoldfastAudit
import HoldfastCore
import HoldfastWeb
import HoldfastSystem
import HoldfastViews
public import Hummingbird
import NIOCore

/// Locks for programs in any language, over HTTP.
///
/// ```swift
/// let router = Router(context: ServerRequestContext.self)
/// router.add(middleware: AccessControl(.policy(file)))
/// router.addRoutes(LockAPI(locks: locks).routes(), atPath: "/v1")
/// ```
///
/// `GET /v1/openapi.yaml` describes the routes. A client takes a lock for the time of its lease, renews it, and releases it.
/// The store knows all locks, so any server of the same store answers the next request.
public final class LockAPI: Sendable {
    let operations: LockOperations
    let locks: LockService
    let feed: SurveyFeed
    let audit: AuditLog?
    private let limits: RequestLimits
    let calls = ConcurrencyLimiter(capacity: 2000)
    private let streams = ConcurrencyLimiter(capacity: 400)

    /// Creates the API.
    ///
    /// - Parameters:
    ///   - locks: The lock service.
    ///   - dashboard: The page of the same service, so that both read the store together.
    ///   - limit: How many locks a client may request; shared with the other servers of the store if the store can.
    ///   - audit: Records what clients do.
    public convenience init(
        locks: LockService,
        dashboard: LockDashboard? = nil,
        limit: RateLimit? = nil,
        audit: AuditLog? = nil
    ) {
        self.init(locks: locks, dashboard: dashboard, limits: RequestLimits(byClient: limit, on: locks), audit: audit)
    }

    /// Creates the API with limits by client and by the name of a lock.
    ///
    /// - Parameters:
    ///   - locks: The lock service.
    ///   - dashboard: The page of the same service, so that both read the store together.
    ///   - limits: How many requests a client may send, and all clients for one lock.
    ///   - audit: Records what clients do.
    public init(locks: LockService, dashboard: LockDashboard? = nil, limits: RequestLimits, audit: AuditLog? = nil) {
        self.locks = locks
        self.operations = LockOperations(locks: locks)
        self.feed = dashboard?.feed ?? SurveyFeed(locks: locks, interval: .seconds(1))
        self.audit = audit
        self.limits = limits
    }

    /// Returns the routes.
    ///
    /// - Parameter context: The type of the router's context, which the compiler infers.
    /// - Returns: The routes, for `router.addRoutes(_:atPath:)`.
    public func routes<Context: RequestContext>(for context: Context.Type = Context.self) -> RouteCollection<Context> {
        APIRoute.routes(limits: self.limits) { try await self.call($0, route: $1) }
    }

    private func call(_ call: APICall, route: APIRoute) async throws -> Response {
        switch route {
        case .acquire: return try await self.acquire(call)
        case .hold: return try await self.hold(call)
        case .renew:
            let body = try call.body(as: HoldsBody.self)
            self.audit?.countRenewals(body.holds.count)
            return Self.response(try await self.operations.renew(body, for: call.caller))
        case .release:
            let body = try call.body(as: HoldsBody.self)
            return try await self.recording(.release, on: body.holds.map { ($0.name, $0.request) }, by: call.caller) {
                try await self.operations.release(body, for: call.caller)
            }
        case .convert:
            let body = try call.body(as: HoldsBody.self)
            return try await self.recording(.convert, on: body.holds.map { ($0.name, $0.request) }, by: call.caller) {
                try await self.operations.convert(body, for: call.caller)
            }
        case .revoke:
            return try await self.revoke(try call.body(), for: call.caller)
        case .list: return try await self.list(call)
        case .why: return try await self.why(call)
        case .leader: return try await self.leader(call)
        case .events: return try await self.events(call)
        case .jobs: return try await self.jobs(call)
        case .runJob, .retryJob: return try await self.runJob(call, isRetry: route == .retryJob)
        case .pauseJob, .resumeJob: return try await self.pauseJob(call, isPaused: route == .pauseJob)
        case .cancelJob: return try await self.cancelJob(call)
        case .dismissJob: return try await self.dismissJob(call)
        case .description:
            return Response(
                status: .ok,
                headers: [.contentType: "application/yaml"],
                body: ResponseBody(byteBuffer: ByteBuffer(bytes: PackageResources.openapi_yaml))
            )
        }
    }

    // MARK: - Answers

    static func response(_ answer: LockOperations.Answer) -> Response {
        Response(json: .object(answer.body), status: answer.status)
    }

    // MARK: - Locks

    private func acquire(_ call: APICall) async throws -> Response {
        let body = try call.body(as: AcquireBody.self)
        let slot = body.wait > .zero ? try self.calls.take(for: call.caller.client.name) : nil
        defer { slot?.release() }
        do {
            try await self.limits.admit(body.name, for: call.caller)
            let operations = self.operations
            let answer: LockOperations.Answer
            if body.wait > .zero {
                answer = try await call.waiting(for: body.name) { try await operations.acquire(body, for: call.caller) }
            } else {
                answer = try await operations.acquire(body, for: call.caller)
            }
            if answer.status == 200 { self.audit?.record(.acquire, on: (body.name, answer.request), by: call.caller) }
            return self.response(answer, over: call.connection)
        } catch {
            self.audit?.record(.acquire, on: (body.name, body.request), by: call.caller, error: error)
            throw error
        }
    }

    private func hold(_ call: APICall) async throws -> Response {
        let body = try call.body(as: HoldStreamBody.self).lock
        do { try await self.limits.admit(body.name, for: call.caller) } catch {
            self.audit?.record(.acquire, on: (body.name, body.request), by: call.caller, error: error)
            throw error
        }
        let slot = try self.streams.take(for: call.caller.client.name)
        let stream = HoldStream(body, call: call, operations: self.operations, audit: self.audit)
        return try await stream.response(occupying: slot)
    }

    /// The response to a request for a lock, which is released if it does not reach its client.
    private func response(_ answer: LockOperations.Answer, over connection: ClientConnection?) -> Response {
        var response = Self.response(answer)
        guard let request = answer.undelivered else { return response }
        let body = response.body
        response.body = ResponseBody(contentLength: body.contentLength) { [operations] writer in
            do {
                if connection?.isClosed == true { throw CancellationError() }
                try await body.write(writer)
            } catch {
                await operations.takeBack(request)
                throw error
            }
        }
        return response
    }

    // MARK: - For operators

    private func revoke(_ body: RevokeBody, for caller: Caller) async throws -> Response {
        let action: AuditAction = body.isForced ? .forceRelease : .revoke
        let entry = AuditEntry(action, by: caller.actor, on: body.name.name, reason: body.reason)
        return Self.response(
            try await self.audit.recording(entry) { try await self.operations.revoke(body, for: caller) }
        )
    }

    /// Performs an operation, and records it in the audit log for each of its locks.
    private func recording(
        _ action: AuditAction,
        on locks: [AuditLog.Subject],
        by caller: Caller,
        operation: () async throws -> LockOperations.Answer
    ) async throws -> Response {
        let result: Result<LockOperations.Answer, any Error>
        do { result = .success(try await operation()) } catch { result = .failure(error) }
        var failure: (any Error)?
        if case .failure(let error) = result { failure = error }
        for (index, lock) in locks.enumerated() {
            // The error of a call for several locks says for which of them it failed.
            let error = (failure as? Problem)?.failures.map { $0[index]?.problem } ?? failure
            self.audit?.record(action, on: lock, by: caller, error: error)
        }
        return Self.response(try result.get())
    }

    /// A page of the locks that the caller may see, by name.
    private func list(_ call: APICall) async throws -> Response {
        try call.caller.requireSome(.seeNames)
        let pattern = ResourcePattern(call.request.parameter("pattern") ?? "*")
        let after = try call.request.parameter("after").map { try RequestFields.resource(named: $0) }
        let limit = try call.pageSize()
        let state = try Self.state(in: await self.feed.latest(matching: pattern), for: call.caller)
        let rest = state.resources.drop { status in after.map { status.resource <= $0 } ?? false }
        let found = rest.filter { pattern.matches($0.resource) }.prefix(limit + 1)
        let page = Array(found)
        return Response(
            json: .object([
                "locks": .array(page.prefix(limit).map(LockView.json)),
                "next": .optional(page.count > limit ? page[limit - 1].resource.name : nil),
                "coverage": state.coverage.json,
            ])
        )
    }

    private func why(_ call: APICall) async throws -> Response {
        let lock = try call.namedLock()
        try call.caller.require(.seeNames, on: lock)
        let state = try Self.state(in: await self.feed.latest(including: lock), for: call.caller)
        let chain = state.chain(from: lock)
        let deadlocks = WaitForGraph(chain).deadlocks
        return Response(
            json: .object([
                "name": .string(lock.name), "free": .bool(chain.isEmpty),
                "why": .array(state.why(lock).map(JSONValue.string)),
                "deadlocks": .array(deadlocks.map { .string($0.description) }),
                "coverage": state.coverage.json,
            ])
        )
    }

    private func leader(_ call: APICall) async throws -> Response {
        let election = try call.namedLock()
        try call.caller.require(.seeNames, on: election)
        let holder = try await self.locks.holders(of: election).first { !$0.isAccepting }
        return Response(
            json: .object([
                "name": .string(election.name), "candidate": .optional(holder?.owner?.label),
                "leader": holder.map(LockView.json) ?? .null,
            ])
        )
    }

    /// What a caller may see of a read, unless that has failed.
    private static func state(in snapshot: SurveyFeed.Snapshot, for caller: Caller) throws -> VisibleState {
        let state = snapshot.visible(to: caller)
        if let problem = state.problem { throw LockError(.storeUnavailable, problem) }
        return state
    }

    /// Opens an event stream.
    private func events(_ call: APICall) async throws -> Response {
        try call.caller.requireSome(.seeNames)
        let slot = try self.streams.take(for: call.caller.client.name)
        let pattern = ResourcePattern(call.request.parameter("pattern") ?? "*")
        let stream = EventStream(
            feed: self.feed,
            lastEvent: call.request.headers[.lastEventID],
            pattern: pattern,
            caller: call.caller,
            connection: call.connection,
            start: try await self.feed.latest()
        )
        return Response(
            status: .ok,
            headers: .eventStream,
            body: ResponseBody { writer in
                defer { slot.release() }
                try await stream.write(to: &writer)
            }
        )
    }
}

extension HTTPFields {
    /// The headers of server-sent events, which proxies such as nginx must not collect.
    static let eventStream: HTTPFields = [
        .contentType: "text/event-stream", .cacheControl: "no-store", .accelBuffering: "no",
    ]
}

extension HTTPField.Name {
    static let accelBuffering = Self(valid: "X-Accel-Buffering")
    static let lastEventID = Self(valid: "Last-Event-ID")
}
#endif
