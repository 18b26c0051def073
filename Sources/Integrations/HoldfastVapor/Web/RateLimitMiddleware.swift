// SPDX-License-Identifier: Apache-2.0

#if Vapor
import HTTPTypes
public import Holdfast
import HoldfastWeb
public import Vapor

/// Middleware that limits the requests for each key, in all replicas.
///
/// ```swift
/// let limiter = try RateLimiter("exports", limit: RateLimit(10, per: .seconds(60), burst: 4), on: app.holdfast.locks)
/// app.grouped(RateLimitMiddleware(limiter) { try $0.auth.require(User.self).email }).post("exports", use: export)
/// ```
///
/// A request over the limit gets status 429 with `Retry-After`. All responses have the headers `RateLimit` and
/// `RateLimit-Policy`. While the store does not answer, the limiter's `duringOutages` decides; by default, requests get 503.
public struct RateLimitMiddleware: AsyncMiddleware {
    private let limiter: RateLimiter
    private let key: @Sendable (Request) throws -> String?

    /// Creates the middleware.
    ///
    /// - Parameters:
    ///   - limiter: The name, and the limit of each key.
    ///   - key: Returns a key that the client cannot choose, or `nil` if the request is not limited.
    public init(_ limiter: RateLimiter, key: @escaping @Sendable (Request) throws -> String?) {
        self.limiter = limiter
        self.key = key
    }

    /// Counts a request, and handles it unless its key is over the limit.
    @concurrent
    public func respond(to request: Request, chainingTo next: any AsyncResponder) async throws -> Response {
        guard let key = try self.key(request) else { return try await next.respond(to: request) }
        let outer = request.storage[RateLimitHeaders.self] ?? []
        let fields = try await self.limiter.admitRequest(of: key, asLimit: outer.count + 1)
        request.storage[RateLimitHeaders.self] = outer + [HTTPHeaders(fields)]
        let response = try await next.respond(to: request)
        RateLimitHeaders.move(from: request, to: response)
        return response
    }
}

/// Adds the headers of the limits that a request has passed to the response for an error, whose type stays as it is.
struct RateLimitHeaders: Middleware, StorageKey {
    typealias Value = [HTTPHeaders]

    static func move(from request: Request, to response: Response) {
        guard let limits = request.storage[Self.self] else { return }
        request.storage[Self.self] = nil
        for headers in limits.reversed() { response.headers.add(contentsOf: headers) }
    }

    func respond(to request: Request, chainingTo next: any Responder) -> EventLoopFuture<Response> {
        next.respond(to: request).map { response in
            Self.move(from: request, to: response)
            return response
        }
    }
}
#endif
