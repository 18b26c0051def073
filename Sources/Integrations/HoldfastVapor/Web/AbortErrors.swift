// SPDX-License-Identifier: Apache-2.0

#if Vapor
import HoldfastSystem
public import HoldfastCache
public import HoldfastCore
public import Vapor

extension LockError: AbortError {
    /// The `httpStatus` of the error.
    public var status: HTTPResponseStatus { HTTPResponseStatus(statusCode: self.httpStatus) }
    /// The code of the error, without names of locks or holders.
    public var reason: String { self.messageForClients }
    /// `Retry-After`, if a retry can help.
    public var headers: HTTPHeaders { self.httpRetryAfter.map { ["Retry-After": "\($0)"] } ?? [:] }
}

extension CacheError: AbortError {
    /// The `httpStatus` of the error.
    public var status: HTTPResponseStatus { HTTPResponseStatus(statusCode: self.httpStatus) }
    /// The code of the error, without names of caches or keys.
    public var reason: String { self.messageForClients }
    /// `Retry-After`, if a retry can help.
    public var headers: HTTPHeaders { self.httpRetryAfter.map { ["Retry-After": "\($0)"] } ?? [:] }
}

extension NotFound: AbortError {
    /// Status 404.
    public var status: HTTPResponseStatus { .notFound }
}

/// Logs the messages of Holdfast's errors, of which Vapor logs only what the client gets.
struct ErrorLog: Middleware {
    func respond(to request: Request, chainingTo next: any Responder) -> EventLoopFuture<Response> {
        let response = next.respond(to: request)
        response.whenFailure {
            if $0 is LockError || $0 is CacheError { request.logger.warning("\(ErrorText.forLog($0))") }
        }
        return response
    }
}
#endif
