// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import Holdfast
import HoldfastCore
import HoldfastWeb
public import Hummingbird

/// Middleware that limits the requests for each key, in all processes that share the lock store.
///
/// ```swift
/// let limiter = try RateLimiter("exports", limit: RateLimit(10, per: .seconds(60), burst: 4), on: locks)
/// router.group("accounts/:id/export")
///     .add(middleware: RequestRateLimit(limiter) { _, context in try context.parameters.require("id") })
///     .post { request, context in try await export(request, context) }
/// ```
///
/// A request over the limit gets status 429 with `Retry-After`, and its handler does not run. While the store does not
/// answer, the outage policy of the limiter decides; with its default, requests get status 503.
///
/// The store keeps a hash of the key, and only until all permits of the key are free again. In the headers, the
/// first limit of a request is named `key`, and further ones `key-2`, `key-3` and so on.
public struct RequestRateLimit<Context: RequestContext>: RouterMiddleware {
    /// A function that returns the key of a request, or `nil` if the request is not limited.
    public typealias Key = @Sendable (Request, Context) throws -> String?

    private let limiter: RateLimiter
    private let key: Key

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - limiter: The name, the limit of each key, and what happens during an outage of the store.
    ///   - key: Returns the key, such as an account or an address. If it throws an error, the middleware throws the same
    ///     error.
    public init(_ limiter: RateLimiter, key: @escaping Key) {
        self.limiter = limiter
        self.key = key
    }

    /// Counts a request, and handles it unless its key is over the limit.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request.
    ///   - next: The next middleware or the handler.
    /// - Returns: The handler's response, with the headers `RateLimit` and `RateLimit-Policy`.
    /// - Throws: The handler's error, with these headers if it is an `HTTPResponseError`; `HTTPError` with status 429;
    ///   or `LockError` if the store fails.
    @concurrent
    public func handle(
        _ request: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        guard let key = try self.key(request, context) else { return try await next(request, context) }
        let number = OuterLimits.count + 1
        let headers = try await HTTPError.converting { try await self.limiter.admitRequest(of: key, asLimit: number) }
        do {
            var response = try await OuterLimits.$count.withValue(number) { try await next(request, context) }
            response.headers.append(contentsOf: headers)
            return response
        } catch var error as HTTPError {
            error.headers.append(contentsOf: headers)
            throw error
        } catch let error as any HTTPResponseError {
            throw ErrorWithHeaders(cause: error, headers: headers)
        }
    }
}

/// The limits that the current request has passed.
private enum OuterLimits {
    @TaskLocal static var count = 0
}

/// An error whose response has further headers.
private struct ErrorWithHeaders: HTTPResponseError, CustomStringConvertible {
    let cause: any HTTPResponseError
    let headers: HTTPFields

    var status: HTTPResponse.Status { self.cause.status }
    var description: String { "\(self.cause)" }

    func response(from request: Request, context: some RequestContext) throws -> Response {
        var response = try self.cause.response(from: request, context: context)
        response.headers.append(contentsOf: self.headers)
        return response
    }
}
#endif
