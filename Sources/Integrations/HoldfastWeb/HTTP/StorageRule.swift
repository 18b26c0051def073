// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes

/// The reason why a response must not be stored (RFC 9111, section 3).
package enum StorageRefusal: String, Sendable, Hashable {
    /// The request method is not `GET`.
    case method
    /// Responses with this status code are not cached.
    case status
    /// The request or the response has the directive `no-store`.
    case noStore = "no-store"
    /// The response has the directive `private`, and the cache has several users.
    case isPrivate = "private"
    /// The request has an `Authorization` header, the cache has several users, and the response is not `public`.
    case authorization
    /// The response sets a cookie, which is meant for one request.
    case cookie = "set-cookie"
    /// The response has `Vary: *`, so no other request can use it.
    case vary

    /// The status codes that are cacheable by default (RFC 9110, section 15.1), without 206 for partial content.
    private static let cacheableStatuses: Set<Int> = [200, 203, 204, 300, 301, 308, 404, 405, 410, 414, 501]
    /// The status codes that depend on the sender, the conditions or the moment of a request rather than on its URL.
    private static let personalStatuses: Set<Int> = [
        206, 304, 401, 402, 403, 407, 408, 412, 416, 417, 421, 425, 428, 429, 431, 511,
    ]

    /// Checks whether a response may be stored.
    ///
    /// - Parameters:
    ///   - response: The response.
    ///   - request: The request.
    ///   - audience: The users of the cache.
    /// - Returns: The reason why the response must not be stored, or `nil` if it may be stored.
    package static func check(
        _ response: HTTPResponse,
        to request: HTTPRequest,
        for audience: CacheAudience
    ) -> StorageRefusal? {
        let directives = CacheDirectives(in: response.headerFields)
        let code = response.status.code
        guard request.method == .get else { return .method }
        guard !CacheDirectives(in: request.headerFields).noStore else { return .noStore }
        let isUnderstood = Self.cacheableStatuses.contains(code)
        // With `must-understand`, a cache that knows the status code ignores `no-store`.
        guard directives.mustUnderstand ? isUnderstood : !directives.noStore else { return .noStore }
        let hasLifetime =
            directives.maxAge != nil || audience == .many && directives.sharedMaxAge != nil
            || response.headerFields.contains(.expires)
        let isAllowed = hasLifetime && (200..<600).contains(code) && !Self.personalStatuses.contains(code)
        guard isUnderstood || isAllowed else { return .status }
        guard !VaryRule(in: response.headerFields).isAny else { return .vary }
        guard audience == .one || !directives.isPrivate else { return .isPrivate }
        guard !response.headerFields.contains(.setCookie) else { return .cookie }
        // The standard also accepts `must-revalidate` and `s-maxage`, but servers send those with personal data.
        guard audience == .one || directives.isPublic || !request.headerFields.contains(.authorization) else {
            return .authorization
        }
        return nil
    }
}
#endif
