// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
public import HoldfastCache
public import HoldfastCore
public import HoldfastHTTP
public import Hummingbird
import Logging

/// Lets Hummingbird answer a request whose handler threw an error of a lock.
extension LockError: HTTPResponseError {
    /// The status of the response: 409 or 503 if a later request can succeed, and otherwise 500.
    public var status: HTTPResponse.Status {
        switch self.code {
        case .deadlock, .upgradeConflict, .fenced: .conflict
        default: self.isTemporary ? .serviceUnavailable : .internalServerError
        }
    }

    /// Returns a response with the code of the error, which reveals no names of locks or holders.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request, whose logger gets the message of the error.
    /// - Returns: The response, with `Retry-After` unless its status is 500.
    /// - Throws: The error of the context's encoder.
    public func response(from request: Request, context: some RequestContext) throws -> Response {
        try self.response(saying: "a lock failed: \(self.code)", to: request, context: context)
    }
}

/// Lets Hummingbird answer a request whose handler threw an error of a cache or of ``HoldfastPersistDriver``.
extension CacheError: HTTPResponseError {
    /// The status of the response: 409 or 503 if a later request can succeed, and otherwise 500.
    public var status: HTTPResponse.Status {
        switch self.code {
        case .conflict: .conflict
        default: self.isTemporary ? .serviceUnavailable : .internalServerError
        }
    }

    /// Returns a response with the code of the error, which reveals no names of caches or keys.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - context: The context of the request, whose logger gets the message of the error.
    /// - Returns: The response, with `Retry-After` unless its status is 500.
    /// - Throws: The error of the context's encoder.
    public func response(from request: Request, context: some RequestContext) throws -> Response {
        try self.response(saying: "a cache failed: \(self.code)", to: request, context: context)
    }
}

extension HTTPResponseError {
    fileprivate func response(saying message: String, to request: Request, context: some RequestContext) throws
        -> Response
    {
        let isTemporary = self.status != .internalServerError
        context.logger.log(level: isTemporary ? .debug : .error, "\(message)", metadata: ["error": "\(self)"])
        let error =
            isTemporary ? HTTPError.busy(self.status, message: message) : HTTPError(self.status, message: message)
        return try error.response(from: request, context: context)
    }
}
#endif
