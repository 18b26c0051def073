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
/// If the process crashes or the store fails after the handler took effect, the response is not stored, and a repeated
/// request runs the handler again. To prevent this, write the key and the effect in one transaction. `Lease.ofRequest`
/// provides the fencing token.
///
/// The names of locks and records contain a hash of the client's ID and its key. Records with the plain names of earlier
/// versions are read too; see ``IdempotencyOptions/usesPlainNames``.
///
/// Source: draft-ietf-httpapi-idempotency-key-header.
public struct IdempotencyKey<Context: RequestContext>: RouterMiddleware {
    /// A function that returns the ID of the client that sent a request.
    public typealias Client = @Sendable (Request, Context) throws -> String

    private let store: any PersistDriver
    private let requests: LockedRequests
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
        let busy = HTTPError.busy(.conflict, message: "a request with this Idempotency-Key is being handled")
        self.requests = LockedRequests(locks: locks, busy: busy, replacesLease: false)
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
        guard self.options.methods.contains(request.method) else { return try await next(request, context) }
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
        let call = Call(
            hashed: Record(
                name: Credentials.digest(of: [client, key]),
                fingerprint: Credentials.digest(of: [fingerprint])
            ),
            plain: hasPlainName ? Record(name: plainName, fingerprint: fingerprint) : nil,
            request: request,
            context: context
        )
        if let response = try await self.keptResponse(to: call) { return response }
        return try await NextResponder.lend(next) { next in
            try await RecordedWork.$isRunning.withValue(true) {
                try await self.respond(underLocksOf: call) {
                    // Another process may have handled the request since the first lookup.
                    if let response = try await self.keptResponse(to: call) { return response }
                    return try await self.keep(try await self.response(to: call, by: next), to: call)
                }
            }
        }
    }

    /// The identity of a request in the store.
    private struct Record: Sendable {
        /// The key of the response, which identifies the client and its idempotency key.
        let name: String
        let fingerprint: String

        /// The resource that the request locks.
        var resource: Resource { Resource(escaping: "idempotency/\(self.name)") }
    }

    /// A request with a key.
    private struct Call: Sendable {
        let hashed: Record
        /// The record that earlier versions use, or `nil` if its name is too long for the store.
        let plain: Record?
        let request: Request
        let context: Context
    }

    /// Runs a handler while no other request with the same key is handled.
    private func respond(
        underLocksOf call: Call,
        _ handler: @escaping @Sendable () async throws -> Response
    ) async throws -> Response {
        let options = LockOptions(waitLimit: .zero, lease: self.options.lease, label: "idempotency key")
        return try await self.requests.respond(under: call.hashed.resource, mode: .exclusive, options: options) {
            guard let plain = call.plain?.resource else { return try await handler() }
            if self.options.usesPlainNames {
                return try await self.requests.respond(under: plain, mode: .exclusive, options: options, handler)
            }
            // An earlier version may be handling the request. Acquiring its lock would show the name to operators.
            guard try await self.requests.locks.status(of: plain).holders.isEmpty else { throw self.requests.busy }
            return try await handler()
        }
    }

    /// Returns the stored response to an earlier request with the same key, or `nil` if there is none.
    private func keptResponse(to call: Call) async throws -> Response? {
        for case let record? in [call.hashed, call.plain] {
            let kept: KeptResponse?
            do {
                kept = try await self.store.get(key: record.name, as: KeptResponse.self)
            } catch {
                if error is CancellationError { throw error }
                let logger = call.context.logger
                logger.warning("the store of idempotency keys cannot be read", metadata: ["error": "\(error)"])
                throw HTTPError.unavailable("earlier requests cannot be looked up")
            }
            guard let kept else { continue }
            guard kept.fingerprint == record.fingerprint else {
                throw HTTPError(.unprocessableContent, message: "this Idempotency-Key was used for another request")
            }
            return try kept.replay()
        }
        return nil
    }

    /// Runs the handler, and converts a final error into its response.
    private func response(to call: Call, by next: NextResponder<Context>) async throws -> Response {
        do {
            return try await next.respond(to: call.request, context: call.context)
        } catch let error as any HTTPResponseError where self.options.isFinal(error.status) {
            return try error.response(from: call.request, context: call.context)
        }
    }

    /// Stores a response for repeated requests if it is final.
    private func keep(_ response: Response, to call: Call) async throws -> Response {
        guard self.options.isFinal(response.status) else { return response }
        var response = response
        let record = (self.options.usesPlainNames ? call.plain : nil) ?? call.hashed
        let body: ByteBuffer?
        do { body = try await BodyCollector.collect(&response, upTo: self.options.maximumResponse) } catch {
            // The handler has had its effect, whatever becomes of its body.
            _ = await self.save(
                KeptResponse(fingerprint: record.fingerprint, head: response.head, body: nil),
                as: record,
                for: call
            )
            throw error
        }
        let kept = KeptResponse(fingerprint: record.fingerprint, head: response.head, body: body)
        return await self.save(kept, as: record, for: call) ?? response
    }

    /// Stores a response, even if the request is cancelled.
    ///
    /// - Returns: The response that the store has instead, if any.
    private func save(_ kept: KeptResponse, as record: Record, for call: Call) async -> Response? {
        let end = ContinuousClock.now + min(self.options.storeRetryTime, .seconds(3600))
        let other = await self.requests.locks.runUncancelled { () -> Response? in
            do {
                try await RetrySchedule(base: .milliseconds(200), cap: .milliseconds(200)).retrying(
                    while: {
                        $0 as? PersistError != .duplicate && ($0 as? CacheError)?.code != .invalidArgument && .now < end
                    },
                    sleep: { try await Task.sleep(for: $0) },
                    { try await self.store.create(key: record.name, value: kept, expires: self.options.keptFor) }
                )
            } catch let error as PersistError where error == .duplicate {
                // The reply to an earlier attempt was lost, or this process lost the lock and another one handled the
                // request. All clients get the stored response.
                return try? await self.keptResponse(to: call)
            } catch {
                // The handler has finished its work. An error would make the client repeat the request.
                call.context.logger.error("response to an Idempotency-Key not stored", metadata: ["error": "\(error)"])
            }
            return nil
        }
        return other ?? nil
    }
}
#endif
