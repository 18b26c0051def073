// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
import HoldfastCache
import HoldfastCore
import HoldfastHTTP
public import Hummingbird
import Logging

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
///
/// On PostgreSQL, `request.fenceAndComplete(with:_:)` stores the response in the handler's transaction, so that the
/// request takes effect exactly once. Otherwise the response is stored after the handler, and a crash in between lets a
/// repeat run it again. A store that takes no writes refuses the request before its handler.
///
/// The names of locks and records contain a hash of the client's ID and its key. Records with the plain names of earlier
/// versions are read too; see ``IdempotencyOptions/usesPlainNames``.
///
/// Source: draft-ietf-httpapi-idempotency-key-header.
public struct IdempotencyKey<Context: RequestContext>: RouterMiddleware {
    /// A function that returns the ID of the client that sent a request.
    public typealias Client = @Sendable (Request, Context) throws -> String

    private let store: any PersistDriver
    private let locks: LockService
    private let options: IdempotencyOptions
    private let client: Client

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - store: The store of responses. Use a ``HoldfastPersistDriver`` to share them between processes.
    ///   - locks: The lock service, which must run together with the server.
    ///   - options: The requests to handle and the responses to store.
    ///   - client: Returns the ID of the client, for example of a user or an account. A client never gets the response
    ///     to a request of another client. Return the same text for all requests only if everyone who knows a key may
    ///     see its response. Do not return a token: a request that is repeated with a renewed one is handled again.
    public init(
        _ store: any PersistDriver,
        locks: LockService,
        options: IdempotencyOptions = IdempotencyOptions(),
        client: @escaping Client
    ) {
        self.locks = locks
        var (store, options) = (store, options)
        if var driver = store as? HoldfastPersistDriver, driver.usesPlainNames || options.usesPlainNames {
            (driver.usesPlainNames, options.usesPlainNames) = (true, true)
            store = driver
        }
        self.store = store
        self.options = options
        self.client = client
    }

    /// Handles a request, or returns the stored response to an earlier one.
    ///
    /// - Parameters:
    ///   - request: The request. Its body is read into memory, unless it is longer than `maxUploadSize`.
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
        guard self.options.methods.contains(request.method) else {
            return try await RequestCompletion.$ignoresKey.withValue(true) { try await next(request, context) }
        }
        guard let key = try IdempotencyKeyField.key(of: request) else {
            guard !self.options.isRequired else {
                throw HTTPError(.badRequest, message: "the request needs an Idempotency-Key")
            }
            return try await next(request, context)
        }
        var request = request
        let fingerprint = try await KeptResponse.fingerprint(of: &request, readingUpTo: context.maxUploadSize)
        let client = try self.client(request, context)
        // The length of the client's ID makes the names of the clients `a/b` and `a` differ.
        let plainName = "\(client.utf8.count):\(client)/\(key)"
        let hasPlainName = !(self.store is HoldfastPersistDriver) || plainName.utf8.count <= CacheLimits.maximumKey
        let record = IdempotencyRecord(
            hashed: .init(
                key: Credentials.digest(of: [client, key]),
                fingerprint: Credentials.digest(of: [fingerprint])
            ),
            plain: hasPlainName ? .init(key: plainName, fingerprint: fingerprint) : nil,
            store: self.store,
            options: self.options,
            logger: context.logger
        )
        return try await NextResponder.lend(next) { next in
            try await KeyedRequest(request, context: context, record: record, locks: self.locks, next: next).respond()
        }
    }
}
#endif
