// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastCache
public import HoldfastCore
public import HoldfastWeb
import HoldfastSystem
public import Hummingbird
import Logging

/// Lets Hummingbird answer a request whose handler threw an error of a lock.
extension LockError: HTTPResponseError {
    /// The `httpStatus` of the error.
    public var status: HTTPResponse.Status { HTTPResponse.Status(code: self.httpStatus) }

    /// Returns a response with the code of the error, which reveals no names of locks or holders.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request, whose logger gets the message of the error.
    /// - Returns: The response, with `Retry-After` if the error has an `httpRetryAfter`.
    /// - Throws: The error of the context's encoder.
    public func response(from request: Request, context: some RequestContext) throws -> Response {
        try self.response(
            saying: self.messageForClients,
            retryAfter: self.httpRetryAfter,
            to: request,
            context: context
        )
    }
}

/// Lets Hummingbird answer a request whose handler threw an error of a cache or of ``HoldfastPersistDriver``.
extension CacheError: HTTPResponseError {
    /// The `httpStatus` of the error.
    public var status: HTTPResponse.Status { HTTPResponse.Status(code: self.httpStatus) }

    /// Returns a response with the code of the error, which reveals no names of caches or keys.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request, whose logger gets the message of the error.
    /// - Returns: The response, with `Retry-After` if the error has an `httpRetryAfter`.
    /// - Throws: The error of the context's encoder.
    public func response(from request: Request, context: some RequestContext) throws -> Response {
        var response = try self.response(
            saying: self.messageForClients,
            retryAfter: self.httpRetryAfter,
            to: request,
            context: context
        )
        if let session = self.underlying as? EndedSession {
            response.headers.append(contentsOf: session.deletion(ofCookieIn: request.headers))
        }
        return response
    }
}

/// Lets Hummingbird answer a request for a key of which a loader has found no value.
extension NotFound: HTTPResponseError {
    /// Status 404.
    public var status: HTTPResponse.Status { .notFound }

    /// Returns a response with status 404.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request.
    /// - Returns: The response.
    /// - Throws: The error of the context's encoder.
    public func response(from request: Request, context: some RequestContext) throws -> Response {
        try HTTPError(self.status).response(from: request, context: context)
    }
}

extension HTTPResponseError {
    fileprivate func response(
        saying message: String,
        retryAfter: Int?,
        to request: Request,
        context: some RequestContext
    ) throws
        -> Response
    {
        context.logger.log(
            level: self.status == .internalServerError ? .error : .debug,
            "\(message)",
            metadata: ["error": "\(ErrorText.forLog(self))"]
        )
        var error = HTTPError(self.status, message: message)
        error.headers[.retryAfter] = retryAfter.map { String($0) }
        return try error.response(from: request, context: context)
    }
}
#endif
