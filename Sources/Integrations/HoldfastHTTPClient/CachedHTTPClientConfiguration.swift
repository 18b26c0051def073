// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
package import HoldfastSystem
public import HTTPTypes
import HoldfastWeb

/// The responses that a ``CachedHTTPClient`` stores, and the times for which it keeps them.
public struct CachedHTTPClientConfiguration: Sendable {
    /// The time to live of responses that do not define one, or `nil` to validate them before each use.
    ///
    /// The default is `nil`. The client does not estimate a time from `Last-Modified`.
    public var defaultTimeToLive: Duration?
    /// The time for which an expired response with an `ETag` or `Last-Modified` header is kept.
    ///
    /// During this time, the server can confirm an unchanged response with `304 Not Modified` instead of sending the
    /// body again. The default is one day.
    public var validationTime: Duration = .seconds(86_400)
    /// The maximum size in bytes of a body that is stored.
    ///
    /// The default is 1 MiB.
    public var maximumBody = 1 << 20
    /// The time after the head of a response within which its body must be read to be stored.
    ///
    /// Other requests for the same URL wait for the body at most this long, and are then sent themselves. The default
    /// is 1 s.
    public var maximumBodyTime: Duration = .seconds(1)
    /// The time for which requests bypass the cache after a response that must not be stored.
    ///
    /// The default is 10 s.
    public var uncacheableTime: Duration = .seconds(10)
    /// Further request headers that no response depends on, such as the ID of a request.
    ///
    /// Each value of a header has its own responses, unless the header is listed here, or is one that proxies and tracers
    /// add by themselves. `Cache-Status` names the others as `split-by`.
    public var harmlessHeaders: [HTTPField.Name] = []

    /// The request headers with which a request bypasses a shared cache, instead of getting responses of its own.
    ///
    /// The exception is `Authorization`, if the response is `public`.
    ///
    /// The default has `Authorization`, `Cookie`, `Proxy-Authorization`, `X-API-Key` and other common names.
    public var credentials: [HTTPField.Name] = Credentials.headers
    /// The name of the cache in `Cache-Status` headers, or `nil` to add no such header.
    public var statusName: String? = "holdfast"
    /// The wall clock for `Age` and `Expires`.
    package var now: @Sendable () -> Date = { Date() }
    /// Waits for ``maximumBodyTime``.
    package var sleep: @Sendable (Duration) async throws -> Void = { try await Task.sleep(for: $0) }

    /// Creates a configuration with default values.
    public init() {}
}
#endif
