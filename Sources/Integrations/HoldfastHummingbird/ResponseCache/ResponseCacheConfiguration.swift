// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
package import HoldfastSystem
public import HTTPTypes
import HoldfastWeb
public import Hummingbird

/// The parts of a request that cached responses depend on, and the responses that a ``ResponseCache`` stores.
public struct ResponseCacheConfiguration: Sendable {
    /// The names of the query items that responses depend on; until you set it, they depend on the whole query.
    ///
    /// All other items are removed before the handler gets the request, so clients cannot bypass the cache by adding
    /// items to a URL. List those that earlier middleware reads too. The name `filter` also stands for items such as
    /// `filter[color]`.
    public var queryItems: Set<String> {
        get { self.listedQueryItems ?? [] }
        set { self.listedQueryItems = newValue }
    }
    var listedQueryItems: Set<String>?
    /// The usual headers of browsers that all responses depend on, such as `Accept-Language`.
    ///
    /// The cache also distinguishes the headers that a response names in `Vary`. Listing these headers here saves one
    /// load for each combination of their values.
    public var headers: [HTTPField.Name] = []

    /// Further request headers that no response depends on.
    ///
    /// Each value of a header has its own responses, unless the header is listed here, or is one that browsers, proxies,
    /// CDNs and tracers add by themselves. `Cache-Status` names the others as `split-by`.
    public var harmlessHeaders: [HTTPField.Name] = []

    /// Whether responses are stored separately for each host.
    public var separatesHosts = true
    /// The names of the cookies that identify a user, or `nil` for all cookies.
    ///
    /// Requests with such a cookie are not cached. Other cookies are removed before the handler gets the request. List
    /// your session cookie here. Otherwise browsers that send any cookie, for example for analytics, never get a cached
    /// response.
    public var sessionCookies: Set<String>?
    /// The request headers with which a request bypasses the cache, instead of getting responses of its own.
    ///
    /// The default is the list of `CachedHTTPClient`, with `Authorization`,
    /// `X-API-Key` and others. `Authorization` always counts, and ``sessionCookies`` decides about `Cookie`.
    public var credentials: [HTTPField.Name] = Credentials.headers
    /// The time for which an expired response is kept if the handler gave it an `ETag` or `Last-Modified` header.
    ///
    /// The handler can renew such a response with `304 Not Modified`. The default is one hour.
    public var validationTime: Duration = .seconds(60 * 60)
    /// The maximum size in bytes of a body that is stored.
    ///
    /// The default is 1 MiB.
    public var maximumBody = 1 << 20
    /// The time for which requests bypass the cache after a response that must not be stored.
    ///
    /// The default is 10 s. Without this time, requests would wait for each other although they cannot share a
    /// response.
    public var uncacheableTime: Duration = .seconds(10)
    /// Returns the tags of the response to a request, by which it can be invalidated.
    ///
    /// A handler can add other tags in a `Cache-Tag` header, separated by commas.
    public var tags: @Sendable (Request) -> Set<String> = { _ in [] }
    /// The name of the cache in `Cache-Status` headers, or `nil` to add no such header.
    public var statusName: String? = "holdfast"
    /// The wall clock for `Age` and `Expires`.
    package var now: @Sendable () -> Date = { Date() }

    /// Creates a configuration with default values.
    public init() {}
}

extension HTTPField.Name {
    /// The `Cache-Tag` header, in which a handler lists the tags of its response, separated by commas.
    public static let cacheTag = HTTPField.Name(valid: "Cache-Tag")
}
#endif
