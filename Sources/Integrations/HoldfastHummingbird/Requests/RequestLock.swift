// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
public import HoldfastCore
public import HoldfastWeb
public import Hummingbird

/// Middleware that handles one request at a time for each lock name, in all processes that share the lock store.
///
/// ```swift
/// router.group("orders/:id")
///     .add(middleware: RequestLock(locks) { _, context in try "orders/\(context.parameters.require("id"))" })
///     .put { request, context in try await orders.change(request, context) }
/// ```
///
/// A request waits for the lock up to the wait limit. After that, the client gets status 423, or another status of your
/// choice, with `Retry-After`. If the lease is lost, the handler is cancelled before another process can acquire the
/// lock, and the client gets status 503. `Lease.ofRequest` provides the lease and its fencing token.
///
/// The lock is released when the handler has returned, and the code that writes the body of its response has ended. A
/// client that keeps one write of a stream waiting for the time of the lease loses its connection.
///
/// The body of the request is read before the lock, up to `maxUploadSize`. The handler reads the rest of a larger one, and
/// gets status 408 if the client sends nothing for the time of the lease.
public struct RequestLock<Context: RequestContext>: RouterMiddleware {
    /// A function that returns the resource to lock for a request, or `nil` if the request needs no lock.
    public typealias Name = @Sendable (Request, Context) throws -> Resource?

    private let requests: LockedRequests
    private let mode: LockMode
    private let options: LockOptions
    private let name: Name

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - locks: The lock service, which must run together with the server.
    ///   - mode: The mode of the lock. Use `.shared` for routes that read and `.exclusive` for routes that write, so
    ///     that readers do not wait for each other.
    ///   - options: The wait limit, the lease and other settings of the lock. The wait limit is 10 s unless you set
    ///     another one. Only `LockOptions()`, without any setting, waits without a limit.
    ///   - busyStatus: The status of the response if the wait limit is exceeded. The default is 423 (Locked).
    ///   - name: Returns the resource to lock. If it throws an error, the middleware throws the same error.
    public init(
        _ locks: LockService,
        mode: LockMode = .exclusive,
        options: LockOptions = LockOptions(waitLimit: .seconds(10)),
        busyStatus: HTTPResponse.Status = HTTPResponse.Status(code: 423, reasonPhrase: "Locked"),
        name: @escaping Name
    ) {
        self.requests = LockedRequests(
            locks: locks,
            busy: .busy(busyStatus, message: "another request is being handled; try again in a moment")
        )
        self.mode = mode
        var options = options
        if options != LockOptions() { options.waitLimit = options.waitLimit ?? .seconds(10) }
        self.options = options
        self.name = name
    }

    /// Handles a request while its lock is held.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request.
    ///   - next: The next middleware or the handler.
    /// - Returns: The handler's response.
    /// - Throws: The handler's error, `HTTPError` if the lock was not acquired or was lost, or `LockError` if the lock
    ///   request is invalid or refused.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        guard let name = try self.name(request, context) else { return try await next(request, context) }
        let stall = self.options.lease ?? self.requests.locks.defaultLease
        return try await NextResponder.lend(next) { next in
            try await Upload.withShare(of: .shared) { share in
                let limit = context.maxUploadSize
                let request = try await Upload.awaitBody(of: request, upTo: limit, stallingAtMost: stall, within: share)
                return try await self.requests.respond(under: name, mode: self.mode, options: self.options) { lease in
                    defer { if Task.isCancelled { KeyState.current?.noteInterruption() } }
                    return try await Lease.adding([lease], as: lease) {
                        let response = try await Upload.$isAwaited.withValue(true) {
                            try await next.respond(to: request, context: context)
                        }
                        return try await self.finish(response, under: lease, stall: stall)
                    }
                }
            }
        }
    }

    private func finish(_ response: Response, under lease: Lease, stall: Duration) async throws -> Response {
        do {
            return try await LockedBody.finish(response, under: lease, of: self.requests.locks, stall: stall)
        } catch {
            // The handler has had its effect, whatever becomes of its body.
            KeyState.current?.noteInterruption()
            throw error
        }
    }
}
#endif
