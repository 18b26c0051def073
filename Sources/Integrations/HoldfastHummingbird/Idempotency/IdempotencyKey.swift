// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
public import HoldfastWeb
public import Hummingbird
import Logging
import NIOCore

/// Middleware that handles requests with the same `Idempotency-Key` only once.
///
/// ```swift
/// router.group("payments")
///     .add(middleware: IdempotencyKey(persist, locks: locks) { _, context in context.user.id })
///     .post { request, context in try await payments.create(request, context) }
/// ```
///
/// | key of the request | response |
/// |---|---|
/// | a new key | the response of the handler, which is stored |
/// | the key of a request that was handled | the stored response, with `Idempotent-Replayed: true` |
/// | the key of a request that is being handled, in any process | 409 with `Retry-After` |
/// | a key that was used with another method, path or body | 422 |
/// | the key of a request that a crash or a cancellation has interrupted | 409 without `Retry-After` |
///
/// On PostgreSQL, `request.fenceAndComplete(with:_:)` stores the response in the handler's transaction, so that a repeat
/// gets the response or runs the handler, whatever happens after that call. Otherwise the response is stored after the
/// handler. A store that takes no writes, or may evict the record, refuses the request before its handler.
///
/// The names of locks and records contain a hash of the client's ID and its key. Records with the plain names of earlier
/// versions are read too. A stored response that cannot be decoded gives 500, and the handler does not run.
///
/// The handler may have had its effect, so no error of Holdfast that it throws has `Retry-After`. In an outage, a
/// cache's `set`, removal or invalidation does not throw in the handler, and a driver's `set` or `remove` waits for up
/// to 10 s. If the handler ends with the error of such a call of a driver, its outcome counts as unknown.
///
/// The client is named first. Then the whole body is read before the lock, up to ``IdempotencyOptions/maximumBody``. An
/// error with a final status is stored, and thrown again for each repeat.
///
/// Source: draft-ietf-httpapi-idempotency-key-header.
public struct IdempotencyKey<Context: RequestContext>: RouterMiddleware {
    /// A function that returns the ID of the client that sent a request.
    public typealias Client = @Sendable (Request, Context) throws -> String
    /// A function that returns a text which is equal for the repeats of a request.
    public typealias Fingerprint = @Sendable (Request, Context) async throws -> String

    private let idempotency: Idempotency
    private let client: Client
    private var fingerprint: Fingerprint?

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - store: The store of responses. Use a ``HoldfastPersistDriver`` to share them between processes.
    ///   - locks: The lock service, which must run together with the server.
    ///   - options: The requests to handle and the responses to store.
    ///   - client: Returns the ID of the client, for example of a user or an account. A client never gets the response
    ///     to a request of another client. Return the same text for all requests only if everyone who knows a key may
    ///     see its response. Do not return a token: a request that is repeated with a renewed one is handled again.
    ///     It is called before the body is read, and refuses a stranger by throwing.
    public init(
        _ store: any PersistDriver,
        locks: LockService,
        options: IdempotencyOptions = IdempotencyOptions(),
        client: @escaping Client
    ) {
        let storage: any ResponseStorage = (store as? HoldfastPersistDriver)?.values ?? OtherDriver(driver: store)
        self.idempotency = Idempotency(storage, locks: locks, options: options)
        self.client = client
    }

    /// Creates middleware that compares requests by a fingerprint of your own instead of the bytes of their bodies.
    ///
    /// Use it if a client can encode one request in several ways, as `JSONEncoder` does after a restart.
    ///
    /// - Parameters:
    ///   - store: The store of responses.
    ///   - locks: The lock service, which must run together with the server.
    ///   - options: The requests to handle and the responses to store.
    ///   - client: Returns the ID of the client; see ``init(_:locks:options:client:)``.
    ///   - fingerprint: Returns a text that only the repeats of a request have in common. It can read the body. Method,
    ///     path and query are compared too.
    public init(
        _ store: any PersistDriver,
        locks: LockService,
        options: IdempotencyOptions = IdempotencyOptions(),
        client: @escaping Client,
        fingerprint: @escaping Fingerprint
    ) {
        self.init(store, locks: locks, options: options, client: client)
        self.fingerprint = fingerprint
    }

    /// Handles a request, or returns the stored response to an earlier one.
    ///
    /// - Parameters:
    ///   - request: The request. If it has a key, its body is read into memory.
    ///   - context: The context of the request.
    ///   - next: The next middleware or the handler.
    /// - Returns: The response.
    /// - Throws: The handler's error, or `HTTPError` if the request is rejected.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        try await NextResponder.lend(next) { next in
            try await Upload.withShare(of: self.idempotency.uploads) { share in
                let exchange = Exchange(
                    request: request,
                    context: context,
                    next: next,
                    upload: share,
                    findClient: self.client,
                    findFingerprint: self.fingerprint
                )
                return try await self.idempotency.respond(to: exchange)
            }
        }
    }
}

/// A request of Hummingbird with the way to its handler.
private struct Exchange<Context: RequestContext>: WebExchange {
    var request: Request
    let context: Context
    let next: NextResponder<Context>
    let upload: UploadShare
    let findClient: IdempotencyKey<Context>.Client
    let findFingerprint: IdempotencyKey<Context>.Fingerprint?

    var method: String { self.request.method.rawValue }
    var target: String { self.request.uri.string }
    var keys: [String] { self.request.idempotencyKeys }
    var contentLength: Int? { self.request.headers[.contentLength].flatMap { Int($0) } }
    var bodyLimit: Int { self.context.maxUploadSize }
    var keepsRouteLimit: Bool { true }
    var contentEncodings: [String] { self.request.headers[values: .contentEncoding] }
    var logger: Logger { self.context.logger }

    mutating func collectBody(upTo limit: Int) async throws -> ByteBuffer? {
        var chunks = self.request.body.makeAsyncIterator()
        let body = try await self.upload.read(upTo: limit) { try await chunks.next(isolation: #isolation) }
        self.request.body = RequestBody(buffer: body)
        return body.readableBytes <= limit ? body : nil
    }

    func client() throws -> String { try self.findClient(self.request, self.context) }

    func ownFingerprint() async throws -> String? { try await self.findFingerprint?(self.request, self.context) }

    func handle(with state: KeyState?) async throws -> Response {
        let leases = state?.leases ?? []
        return try await KeyState.$current.withValue(KeyState.inner(state, within: KeyState.current)) {
            try await Lease.adding(leases, as: Lease.ofRequest ?? leases.first) {
                try await self.next.respond(to: self.request, context: self.context)
            }
        }
    }

    func answer(to error: any Error, if isFinal: (HTTPResponse.Status) -> Bool) throws -> ErrorAnswer<Response>? {
        guard let error = error as? any HTTPResponseError, isFinal(error.status) else { return nil }
        let response = try error.response(from: self.request, context: self.context)
        return ErrorAnswer(response: response, reason: (error as? HTTPError)?.body)
    }

    func error(repeating kept: KeptError) -> any Error {
        guard kept.reason != nil || kept.body.readableBytes == 0 else { return RepeatedError(kept: kept) }
        return HTTPError(kept.head.status, headers: kept.fields, message: kept.reason)
    }
}

/// Stands for an error of the application's own type, with the response that it has made.
private struct RepeatedError: HTTPResponseError {
    let kept: KeptError

    var status: HTTPResponse.Status { self.kept.head.status }

    func response(from request: Request, context: some RequestContext) -> Response {
        .kept(self.kept.head, body: self.kept.body)
    }
}

/// A persist driver that is not Holdfast's.
private struct OtherDriver: ResponseStorage {
    let driver: any PersistDriver

    func get<Object: Codable & Sendable>(key: String, as type: Object.Type) async throws -> Object? {
        try await self.driver.get(key: key, as: type)
    }

    func discard<Object: Codable & Sendable & Equatable>(_ value: Object, for key: String) async throws {
        if try await self.get(key: key, as: Object.self) == value { try await self.driver.remove(key: key) }
    }

    func create<Object: Codable & Sendable>(key: String, value: Object, expires: Duration?) async throws -> Bool {
        do {
            try await self.driver.create(key: key, value: value, expires: expires)
            return true
        } catch let error as PersistError where error == .duplicate {
            return false
        }
    }
}
#endif
