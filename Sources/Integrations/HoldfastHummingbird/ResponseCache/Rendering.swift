// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import Hummingbird

/// The result of calling the handler for a request.
enum Rendering: Sendable {
    /// A response that can be stored with these options.
    case storable(StoredResponse, CacheOptions)
    /// A response that is valid for this request only. `detail` is the reason.
    case personal(Response, detail: String)
    /// An error with a status below 500, such as `404 Not Found`, which is valid for this request only.
    case refusal(any Error)
    /// A response with status 500 or higher, and its copy if the requests that wait for this one may get it.
    case failure(Response, shared: StoredResponse?)
    /// An error without a status, or with status 500 or higher.
    case error(any Error, isShared: Bool)

    /// Classifies an error of the handler.
    ///
    /// - Parameters:
    ///   - error: The error.
    ///   - response: The response that the error stands for, if any.
    init(_ error: any Error, as response: HTTPResponse?) {
        guard let response else {
            self = .error(error, isShared: true)
            return
        }
        let isShared =
            response.headerFields.areForAll && VaryRule(in: response.headerFields).names.allSatisfy { $0 == "origin" }
        self = response.status.code < 500 ? .refusal(error) : .error(error, isShared: isShared)
    }

    /// The result for the cache and for the requests that wait for this one.
    var answer: RenderExchange.Answer {
        switch self {
        case .storable(let response, _): .success(CachedResponse(.response(response)))
        case .personal, .refusal: .success(CachedResponse(.uncacheable))
        case .failure(_, let shared): .failure(HandlerFailure(response: shared, isShared: true))
        case .error(let error, _) where error is CancellationError: .failure(error)
        case .error(let error, let isShared): .failure(HandlerFailure(error: error, isShared: isShared))
        }
    }

    /// Whether the cache can return a stale response instead.
    var isFailure: Bool {
        switch self {
        case .failure, .error: true
        default: false
        }
    }
}

/// The error of a load whose handler failed.
struct HandlerFailure: Error, CustomStringConvertible {
    /// The response of the handler, or `nil` if it threw an error or each request needs its own.
    var response: StoredResponse?
    /// The error that the handler threw.
    var error: (any Error)?
    /// Whether the other requests for the same key may get the response or the error.
    let isShared: Bool

    var description: String {
        self.error.map { "\($0)" } ?? "the handler failed\(self.response.map { " with status \($0.status)" } ?? "")"
    }
}

extension HTTPFields {
    /// Whether the headers of an error allow other requests to get it.
    var areForAll: Bool {
        let directives = CacheDirectives(in: self)
        return !self.contains(.setCookie) && !directives.isPrivate && !directives.noStore && !VaryRule(in: self).isAny
    }
}
#endif
