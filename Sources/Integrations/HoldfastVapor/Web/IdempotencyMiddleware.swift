// SPDX-License-Identifier: Apache-2.0

#if Vapor
import HTTPTypes
public import HoldfastCache
public import HoldfastWeb
import NIOCore
public import Vapor

/// Middleware that handles requests with the same `Idempotency-Key` only once, in all replicas.
///
/// ```swift
/// try app.grouped(IdempotencyMiddleware(app.holdfast) { try $0.auth.require(User.self).requireID().uuidString })
///     .post("payments") { request in
///         try await request.db.transaction(completing: request) { db in try await pay(request, on: db) }
///     }
/// ```
///
/// The responses are those of Hummingbird's `IdempotencyKey`. Without `transaction(completing:)`, a response is stored
/// after the handler, and a crash in between lets a repeat run it again.
///
/// An `AbortError` with a final status, such as 404, is stored as Vapor's default `ErrorMiddleware` writes it. For another
/// format, add your own after this one. A body above `app.routes.defaultMaxBodySize` is compared only by its
/// `Content-Length`; without that header, such a request gets 413.
public struct IdempotencyMiddleware: AsyncMiddleware {
    private let idempotency: Idempotency
    private let client: @Sendable (Request) throws -> String

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - holdfast: The service, whose store keeps the responses.
    ///   - name: Separates its keys from those of other middlewares; the same in all replicas.
    ///   - options: The requests to handle and the responses to store.
    ///   - client: Returns the ID of the user or the account, so that nobody gets another one's response. Do not return a
    ///     token: a request that is repeated with a renewed one is handled again.
    /// - Throws: `CacheError` with code `invalidArgument` if the name is invalid, or the service has no suitable tier.
    public init(
        _ holdfast: HoldfastService,
        name: String = "idempotency",
        options: IdempotencyOptions = IdempotencyOptions(),
        client: @escaping @Sendable (Request) throws -> String
    ) throws {
        self.idempotency = Idempotency(try holdfast.valueStore(name), locks: holdfast.locks, options: options)
        self.client = client
    }

    /// Handles a request, or returns the stored response to an earlier one.
    @concurrent
    public func respond(to request: Request, chainingTo next: any AsyncResponder) async throws -> Response {
        try await self.idempotency.respond(to: Exchange(request: request, next: next, findClient: self.client))
    }
}

extension Request {
    fileprivate struct KeyStateKey: StorageKey { typealias Value = KeyState }

    /// Vapor runs a handler in another task than its middleware, so this is no task-local value.
    var keyState: KeyState? { self.storage[KeyStateKey.self] }
    var idempotencyKeys: [String] { self.headers[IdempotencyKeyField.name] }
}

/// A request of Vapor with the way to its handler.
private struct Exchange: WebExchange {
    let request: Request
    let next: any AsyncResponder
    let findClient: @Sendable (Request) throws -> String

    var method: String { self.request.method.rawValue }
    var target: String { self.request.url.string }
    var keys: [String] { self.request.idempotencyKeys }
    var contentLength: Int? { self.request.headers["Content-Length"].first.flatMap { Int($0) } }
    var bodyLimit: Int { self.request.application.routes.defaultMaxBodySize.value }
    var logger: Logger { self.request.logger }

    func collectBody() async throws -> ByteBuffer {
        try await self.request.body.collect(max: self.bodyLimit).get() ?? ByteBuffer()
    }

    func client() throws -> String { try self.findClient(self.request) }

    func handle(with state: KeyState?) async throws -> Response {
        self.request.storage[Request.KeyStateKey.self] = KeyState.inner(state, within: self.request.keyState)
        return try await self.next.respond(to: self.request)
    }

    func response(for error: any Error, if isFinal: (HTTPResponse.Status) -> Bool) async throws -> Response? {
        guard let abort = error as? any AbortError, isFinal(HTTPResponse.Status(abort.status)) else { return nil }
        let failing = BasicResponder { $0.eventLoop.makeFailedFuture(error) }
        let middleware = ErrorMiddleware.default(environment: self.request.application.environment)
        return try await middleware.respond(to: self.request, chainingTo: failing).get()
    }
}
#endif
