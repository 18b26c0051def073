// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
public import AsyncHTTPClient
import HTTPTypes
public import HoldfastCache
public import HoldfastWeb
public import NIOCore
import NIOHTTP1

/// An HTTP client that caches responses according to RFC 9111.
///
/// ```swift
/// let http = CachedHTTPClient(HTTPClient.shared, cache: try caches.responses("rates"))
/// let response = try await http.execute(HTTPClientRequest(url: "https://api.example.com/rates"), timeout: .seconds(5))
/// let body = try await response.body.collect(upTo: 1 << 20)
/// ```
///
/// - The client uses a stored response for as long as its `Cache-Control`, `Expires` and `Age` headers allow. After
///   that, it asks the server whether the response has changed. If it has not, the server returns `304 Not Modified`
///   without a body.
/// - The client sends one request for all callers that request the same URL at the same time, if they may all use
///   its response.
/// - The client returns a response as soon as its head has arrived, and stores it when its body has been read.
/// - The client follows the directives `stale-while-revalidate` and `stale-if-error` of the server.
/// - A `POST`, `PUT`, `PATCH` or `DELETE` request that may have succeeded invalidates the stored responses for its URL.
/// - Requests with different credentials never share a response, unless the cache is shared and the response is
///   `public`.
///
/// The `Cache-Status` header of a response tells whether it came from the cache.
///
/// **Responses.** A stored response keeps its version, reason phrase, headers, `history` and `url`, and gains `Age`. A
/// body that is released unread is stored too. A fresh response answers `If-None-Match`, `If-Modified-Since` and a
/// single `Range`. Other conditional and range requests bypass the cache, as do requests with a body, a
/// `tlsConfiguration` or a password in the URL. A request with `no-store`, `no-cache`, `max-age`, `min-fresh` or
/// `only-if-cached` never gets a stale response.
///
/// **Timeouts.** A caller's timeout, cancellation or error never reaches another caller. The timeout includes the wait
/// for another caller's unanswered request. It begins again after a wait for the tier, for another process, or for a
/// response that the caller must not use.
///
/// **Keys** are hashes of the URL, of `localAddress`, of each header that is not known to be harmless, and of the client's
/// redirects, decompression, proxy, DNS overrides and certificate. After the first 16 combinations of headers, a
/// combination is stored from its second request on. A shared cache stores no redirect to a URL with a query.
///
/// **Invalidation** covers all users, the URLs in `Location` and `Content-Location` on the same server, and URLs that
/// redirect to them. It also happens if no response arrives, but not after an error status other than 502 and 504. URLs
/// share 65,536 tags, so an unrelated URL is occasionally invalidated.
///
/// **Left out on purpose:**
///
/// - Storing responses with `Set-Cookie` or `Trailer`, event streams, partial responses, responses to `POST`, and
///   statuses that concern one request, such as 401, 403 and 429.
/// - Sharing a response to `Authorization` because of `must-revalidate` or `s-maxage`, or any response with a request
///   that has a `Cookie`.
/// - Estimating a lifetime from `Last-Modified`, and answering `If-Modified-Since` by `Date`.
/// - Treating `Accept-Language` in another order as equal.
public struct CachedHTTPClient: Sendable {
    private let client: HTTPClient
    private let store: ResponseStore
    private let configuration: CachedHTTPClientConfiguration
    private let behavior: ClientBehavior
    private let variants = VariantFilter()

    /// Creates a client with a cache in the memory of this process.
    ///
    /// - Parameters:
    ///   - client: The client that sends the requests.
    ///   - cache: The cache, from `CacheService.responses(_:configure:)`.
    ///   - configure: Changes the default configuration.
    public init(
        _ client: HTTPClient,
        cache: Cache<String, CachedResponse>,
        configure: (inout CachedHTTPClientConfiguration) -> Void = { _ in }
    ) {
        self.init(client, store: .local(cache), configure: configure)
    }

    /// Creates a client with a cache that all processes share.
    ///
    /// The cache stores only responses that every user may see, and therefore no `private` ones. For requests with
    /// credentials, see ``CachedHTTPClientConfiguration/credentials``.
    ///
    /// - Parameters:
    ///   - client: The client that sends the requests.
    ///   - cache: The cache, from `CacheService.sharedResponses(_:configure:)`.
    ///   - configure: Changes the default configuration.
    public init(
        _ client: HTTPClient,
        cache: SharedCache<String, CachedResponse>,
        configure: (inout CachedHTTPClientConfiguration) -> Void = { _ in }
    ) {
        self.init(client, store: .shared(cache), configure: configure)
    }

    private init(
        _ client: HTTPClient,
        store: ResponseStore,
        configure: (inout CachedHTTPClientConfiguration) -> Void
    ) {
        self.client = client
        self.behavior = ClientBehavior(of: client)
        self.store = store
        var configuration = CachedHTTPClientConfiguration()
        configure(&configuration)
        self.configuration = configuration
    }

    private var audience: CacheAudience { if case .local = self.store { .one } else { .many } }

    /// Returns the response to a request, from the cache or from the server.
    ///
    /// The `Cache-Control` header of the request can contain `no-store`, `no-cache`, `max-age`, `min-fresh` and
    /// `only-if-cached`.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - timeout: The time limit for the head of the response. It begins again if the caller has waited for the shared
    ///     tier, or for a response that it must not use.
    /// - Returns: The response.
    /// - Throws: The error of the client, or `CacheError` with code `notRunning` if the cache service is not running.
    public func execute(_ request: HTTPClientRequest, timeout: TimeAmount) async throws -> HTTPClientResponse {
        let deadline = NIODeadline.now() + timeout
        let cacheable = CacheableClientRequest(
            request,
            audience: self.audience,
            configuration: self.configuration,
            client: self.behavior
        )
        guard let cacheable else {
            let response = try await self.forward(request, deadline: deadline)
            return self.note(.forwarded(request.method == .GET ? .bypass : .method), on: response)
        }
        guard cacheable.directives.onlyIfCached || self.variants.admits(cacheable.variant) else {
            let response = try await self.forward(request, deadline: deadline)
            return self.note(.forwarded(.bypass, detail: "new-variant"), on: response, for: cacheable.variant)
        }
        let fetch = ClientFetch(
            request: cacheable,
            client: self.client,
            configuration: self.configuration,
            deadline: deadline
        )
        var lookup = ClientLookup(fetch: fetch, store: self.store, timeout: timeout)
        let (response, status) = try await lookup.answer()
        return self.note(status, on: response, for: cacheable.variant)
    }

    /// Sends a request as it is, and invalidates the responses that it may have changed.
    private func forward(_ request: HTTPClientRequest, deadline: NIODeadline) async throws -> HTTPClientResponse {
        do {
            let response = try await self.client.execute(request, deadline: deadline)
            await self.invalidate(response.history.flatMap { $0.request.changedAddresses(by: $0.responseHead) })
            return response
        } catch {
            await self.invalidate(request.changedAddresses(by: nil))
            throw error
        }
    }

    private func invalidate(_ addresses: [String]) async {
        for address in Set(addresses) {
            // After an error or a cancellation, the cache repeats the invalidation until the tier has it.
            try? await self.store.invalidate(tag: Site.tag(of: [address]))
        }
    }

    private func note(_ status: CacheStatus, on response: HTTPClientResponse, for variant: RequestVariant? = nil)
        -> HTTPClientResponse
    {
        guard let name = self.configuration.statusName else { return response }
        var (response, fields) = (response, HTTPFields())
        status.add(to: &fields, as: name, for: variant)
        for field in fields { response.headers.add(name: field.name.rawName, value: field.value) }
        return response
    }
}
#endif
