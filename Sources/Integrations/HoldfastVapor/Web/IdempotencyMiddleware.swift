// SPDX-License-Identifier: Apache-2.0

#if Vapor
import HTTPTypes
import HoldfastCache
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
/// after the handler, and after a crash in between, a repeat gets 409 because the outcome is unknown.
///
/// The client is named first. Then the whole body is read before the lock, up to `IdempotencyOptions.maximumBody`; the
/// limit of the route applies afterwards.
///
/// Of an `AbortError` with a final status, such as 404, the status, the reason and the headers are stored, and a repeat
/// throws them as an `Abort`. If your error middleware needs more than those, add it after this one.
public struct IdempotencyMiddleware: AsyncMiddleware {
    private let idempotency: Idempotency
    private let client: @Sendable (Request) throws -> String
    private var fingerprint: (@Sendable (Request) async throws -> String)?

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - holdfast: The service, whose store keeps the responses.
    ///   - name: Separates its keys from those of other middlewares; the same in all replicas.
    ///   - options: The requests to handle and the responses to store.
    ///   - client: Returns the ID of the user or the account, so that nobody gets another one's response. Do not return a
    ///     token: a request that is repeated with a renewed one is handled again. It is called before the body is
    ///     read, and refuses a stranger by throwing.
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

    /// Creates middleware that compares requests by a fingerprint of your own instead of the bytes of their bodies.
    ///
    /// Use it if a client can encode one request in several ways, as `JSONEncoder` does after a restart.
    ///
    /// - Parameters:
    ///   - holdfast: The service, whose store keeps the responses.
    ///   - name: Separates its keys from those of other middlewares; the same in all replicas.
    ///   - options: The requests to handle and the responses to store.
    ///   - client: Returns the ID of the user or the account.
    ///   - fingerprint: Returns a text that only the repeats of a request have in common. It can decode `content`. Method,
    ///     path and query are compared too.
    /// - Throws: `CacheError` with code `invalidArgument` if the name is invalid, or the service has no suitable tier.
    public init(
        _ holdfast: HoldfastService,
        name: String = "idempotency",
        options: IdempotencyOptions = IdempotencyOptions(),
        client: @escaping @Sendable (Request) throws -> String,
        fingerprint: @escaping @Sendable (Request) async throws -> String
    ) throws {
        try self.init(holdfast, name: name, options: options, client: client)
        self.fingerprint = fingerprint
    }

    /// Handles a request, or returns the stored response to an earlier one.
    @concurrent
    public func respond(to request: Request, chainingTo next: any AsyncResponder) async throws -> Response {
        let outer = request.storage[Request.UploadKey.self]
        defer { request.storage[Request.UploadKey.self] = outer }
        return try await self.idempotency.uploads.withShare(or: outer) { share in
            request.storage[Request.UploadKey.self] = share
            let exchange = Exchange(
                request: request,
                next: next,
                upload: share,
                findClient: self.client,
                findFingerprint: self.fingerprint
            )
            return try await self.idempotency.respond(to: exchange)
        }
    }
}

extension Request {
    fileprivate struct KeyStateKey: StorageKey { typealias Value = KeyState }
    fileprivate struct UploadKey: StorageKey { typealias Value = UploadShare }

    /// Vapor runs a handler in another task than its middleware, so this is no task-local value.
    var keyState: KeyState? { self.storage[KeyStateKey.self] }
    var idempotencyKeys: [String] { self.headers[IdempotencyKeyField.name] }
}

/// A request of Vapor with the way to its handler.
private struct Exchange: WebExchange {
    /// The body that Vapor's default `ErrorMiddleware` writes.
    private struct ErrorBody: Encodable {
        let error = true
        let reason: String
    }

    let request: Request
    let next: any AsyncResponder
    let upload: UploadShare
    let findClient: @Sendable (Request) throws -> String
    let findFingerprint: (@Sendable (Request) async throws -> String)?
    /// The stream from which the body was collected.
    var stream: BodyStream?

    var method: String { self.request.method.rawValue }
    var target: String { self.request.url.string }
    var keys: [String] { self.request.idempotencyKeys }
    var contentLength: Int? { self.request.headers["Content-Length"].first.flatMap { Int($0) } }
    var bodyLimit: Int { self.request.application.routes.defaultMaxBodySize.value }
    var keepsRouteLimit: Bool { self.request.body.data != nil || BodyStream(of: self.request) != nil }
    var contentEncodings: [String] { self.request.headers["Content-Encoding"] }
    var logger: Logger { self.request.logger }

    mutating func collectBody(upTo limit: Int) async throws -> ByteBuffer? {
        self.stream = BodyStream(of: self.request)
        if let stream = self.stream { return try await stream.collect(upTo: limit, within: self.upload) }
        do {
            // Vapor refuses a stream that reaches its limit, and no body that has arrived in one piece.
            let body = try await self.request.body.collect(max: limit == .max ? nil : limit + 1).get() ?? ByteBuffer()
            return body.readableBytes <= limit ? body : nil
        } catch let abort as any AbortError where abort.status == .payloadTooLarge {
            return nil
        }
    }

    func client() throws -> String { try self.findClient(self.request) }

    func ownFingerprint() async throws -> String? { try await self.findFingerprint?(self.request) }

    func handle(with state: KeyState?) async throws -> Response {
        self.request.storage[Request.KeyStateKey.self] = KeyState.inner(state, within: self.request.keyState)
        guard let stream = self.stream else { return try await self.next.respond(to: self.request) }
        return try await stream.rewound { try await self.next.respond(to: self.request) }
    }

    func answer(to error: any Error, if isFinal: (HTTPResponse.Status) -> Bool) throws -> ErrorAnswer<Response>? {
        guard let abort = error as? any AbortError, isFinal(HTTPResponse.Status(abort.status)) else { return nil }
        var headers = abort.headers
        headers.replaceOrAdd(name: "Content-Type", value: "application/json; charset=utf-8")
        let body = ByteBuffer(bytes: try JSONEncoder().encode(ErrorBody(reason: abort.reason)))
        let response = Response(status: abort.status, headers: headers, body: .init(buffer: body))
        return ErrorAnswer(response: response, reason: abort.reason)
    }

    func error(repeating kept: KeptError) -> any Error {
        Abort(
            HTTPResponseStatus(statusCode: kept.head.status.code),
            headers: HTTPHeaders(kept.fields),
            reason: kept.reason
        )
    }
}
#endif
