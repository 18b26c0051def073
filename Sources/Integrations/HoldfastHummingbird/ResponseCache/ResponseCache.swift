// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
public import HoldfastCache
@_exported public import HoldfastWeb
public import Hummingbird

/// Middleware that stores responses, and calls the handler once for equal requests that arrive at the same time.
///
/// ```swift
/// let pages = try caches.responses("pages") { $0.options.timeToLive = .seconds(60) }
/// router.group("products")
///     .add(middleware: ResponseCache(pages) { $0.queryItems = ["page"] })
///     .get(":id") { request, context in … }
/// pages.invalidate(tag: "products")
/// ```
///
/// With a cache from `sharedResponses`, only one request in all processes calls the handler.
///
/// The cache stores responses to `GET` requests if their status is 200 or their headers define how long they are fresh.
/// It follows the `Cache-Control`, `Expires` and `Vary` headers of a response (RFC 9111). The options of the cache
/// apply if the headers define no lifetime. The cache never stores streams, large bodies, responses with `Set-Cookie`,
/// `no-store` or `private`, and responses to requests with credentials, `Range` or a session cookie.
///
/// A successful request with another method, such as `PUT`, invalidates the responses for its path.
///
/// If a response is stale and `staleWhileRevalidate` allows its use, all requests except one get it without waiting.
/// The remaining request calls the handler and waits for the new response, because Hummingbird lets a middleware call
/// the next handler only until the middleware returns. In a group that is created with `group(_:cachedBy:)`, no request
/// waits, because the handler runs in the background.
///
/// **Also not stored** are responses with `no-cache`, `max-age=0` or `Vary: *`, statuses that concern one request (401,
/// 403, 429), and responses to requests with a body, `If-Match`, `If-Unmodified-Since` or `Upgrade`.
///
/// **Invalidation** follows any status below 400. It covers all queries and variants of the path, and the paths in
/// `Location` and `Content-Location` on the same host. It uses one of the 32 tags of an entry. Paths share 65,536 tags,
/// so a change occasionally invalidates an unrelated page.
///
/// **Keys** are hashes of the host, the path, the query and each header that is not known to be harmless; see
/// ``ResponseCacheConfiguration/harmlessHeaders``. After the first 16 combinations of such headers, a combination is stored
/// from its second request on.
///
/// **Errors.** With `staleIfError`, an old page replaces thrown errors and statuses from 500 on. A 404 removes the old
/// page. Without an old page, the waiting requests for the same key share an error that has no `Set-Cookie`, `private` or
/// `no-store`. A thrown error is also used during `errorBackoff`.
///
/// - A page without an `ETag` gets one from its bytes. Clients that have the page get a 304.
/// - If the client whose request renders a page disconnects, the waiting requests still get the page.
/// - A handler in the background has no task-local values of a request. A request that holds a `RequestLock` always
///   calls the handler itself.
/// - `Cache-Control` in requests is ignored, so that a client cannot force a call of the handler.
/// - No lifetime is estimated from `Last-Modified`. Hummingbird sets a new `Date`; `Age` gives the age of a page.
///
/// | `Cache-Status` (RFC 9211) | meaning |
/// |---|---|
/// | `holdfast;hit;ttl=40` | a stored page that is fresh for 40 s; below zero, a stale one |
/// | `holdfast;fwd=miss;stored` | the handler rendered the page, and it is stored |
/// | `holdfast;fwd=miss;collapsed` | another request rendered the page at the same time |
/// | `holdfast;fwd=miss;detail=set-cookie` | the page is not stored, and why |
/// | `holdfast;fwd=bypass;detail=new-variant` | no earlier request had these headers, so the page is not stored yet |
/// | `…;split-by="x-user-id"` | each value of this header has its own page |
/// | `holdfast;fwd=bypass`, `fwd=method` | the request does not take part in caching |
public struct ResponseCache<Context: RequestContext>: RouterMiddleware {
    private let store: ResponseStore
    private let configuration: ResponseCacheConfiguration
    private let variants = VariantFilter()

    /// Creates a middleware with a cache in the memory of this process.
    ///
    /// - Parameters:
    ///   - cache: The cache, from `CacheService.responses(_:configure:)`. Several middlewares can use it.
    ///   - configure: Changes the default configuration.
    public init(
        _ cache: Cache<String, CachedResponse>,
        configure: (inout ResponseCacheConfiguration) -> Void = { _ in }
    ) {
        self.init(.local(cache), configure: configure)
    }

    /// Creates a middleware with a cache that all processes share.
    ///
    /// - Parameters:
    ///   - cache: The cache, from `CacheService.sharedResponses(_:configure:)`. Several middlewares can use it.
    ///   - configure: Changes the default configuration.
    public init(
        _ cache: SharedCache<String, CachedResponse>,
        configure: (inout ResponseCacheConfiguration) -> Void = { _ in }
    ) {
        self.init(.shared(cache), configure: configure)
    }

    private init(_ store: ResponseStore, configure: (inout ResponseCacheConfiguration) -> Void) {
        self.store = store
        var configuration = ResponseCacheConfiguration()
        configure(&configuration)
        self.configuration = configuration
    }

    /// Returns the response to a request from the cache or from the next handler.
    ///
    /// - Parameters:
    ///   - input: The request.
    ///   - context: The context of the request.
    ///   - next: The next middleware or the handler.
    /// - Returns: The response.
    /// - Throws: The error of the handler, if the cache has no stale response that can replace it.
    @concurrent
    public func handle(
        _ input: Request,
        context: Context,
        next: @concurrent (Request, Context) async throws -> Response
    ) async throws -> Response {
        try await self.respond(to: input, context: context, background: nil, next: next)
    }

    /// Returns the response to a request.
    ///
    /// - Parameters:
    ///   - input: The request.
    ///   - context: The context of the request.
    ///   - background: The handler, if it can also run after the response was sent.
    ///   - next: The handler.
    /// - Returns: The response.
    /// - Throws: The error of the handler.
    @concurrent
    fileprivate func respond(
        to input: Request,
        context: Context,
        background: (any HTTPResponder<Context>)?,
        next: RenderOperation<Context>.Next
    ) async throws -> Response {
        let lookup = ResponseLookup(input, store: self.store, configuration: self.configuration)
        if let head = lookup.head { return head }
        guard let request = lookup.cacheable else {
            return lookup.note(try await self.forward(input, context: context, to: next))
        }
        let operation = RenderOperation(request: request, context: context, configuration: self.configuration)
        return try await lookup.respond(to: request, ifAdmittedBy: self.variants) { key in
            let own = OwnRendering()
            let exchange = RenderExchange(
                background: background.map { responder in
                    { @Sendable load in
                        let rendering = await operation.render(for: load) {
                            try await responder.respond(to: $0, context: $1)
                        }
                        return own.keep(rendering)
                    }
                }
            )
            async let entry = exchange.read(key, in: self.store, options: lookup.options)
            // The loop ends when the response is stored, so that no later request gets an older one.
            for await question in exchange.questions {
                guard own.value == nil else {
                    // The first load timed out. Its response may have been invalidated before this load began.
                    question.answer(.failure(CancellationError()))
                    continue
                }
                question.answer(own.keep(await operation.render(for: question.load, by: next)))
            }
            let result = await entry
            return LoadedResponse(own: own.value, entry: result)
        } render: {
            await operation.render(alone: input.headers, defaults: self.store.options, by: next)
        }
    }

    /// Passes a request on to the handler, and invalidates the pages that it has changed.
    @concurrent
    private func forward(_ input: Request, context: Context, to next: RenderOperation<Context>.Next) async throws
        -> Response
    {
        func invalidate(after response: HTTPResponse) async {
            for tag in PageTag(for: input, configuration: self.configuration).changed(by: response) {
                // The change is made, so the client gets its response. The cache repeats a failed invalidation.
                try? await self.store.invalidate(tag: tag)
            }
        }
        do {
            let response = try await next(input, context)
            await invalidate(after: response.head)
            return response
        } catch let redirect as any HTTPResponseError where redirect.status.code < 400 {
            await invalidate(after: try redirect.response(from: input, context: context).head)
            throw redirect
        }
    }
}

extension RouterMethods {
    /// Creates a group of routes whose responses are cached.
    ///
    /// ```swift
    /// router.group("products", cachedBy: ResponseCache(pages)).get(":id") { request, context in … }
    /// ```
    ///
    /// Unlike with a ``ResponseCache`` that is added as middleware, no request waits while a stale response is renewed.
    /// The handler then runs in a task of the cache, without the task-local values of the request.
    ///
    /// Middleware that is added to the group runs only if the handler is called. Add middleware that must see every
    /// request, such as authentication, to the router or to an outer group.
    ///
    /// - Parameters:
    ///   - path: The common prefix of the paths in the group.
    ///   - cache: The cache.
    /// - Returns: The group.
    public func group(_ path: RouterPath = "", cachedBy cache: ResponseCache<Context>) -> RouterGroup<Context> {
        CachedRoutes(parent: self, cache: cache).group(path)
    }
}

/// Routes whose handlers are called through a cache.
private struct CachedRoutes<Context: RequestContext>: RouterMethods {
    /// A handler behind a cache.
    private struct CachedResponder<Next: HTTPResponder<Context>>: HTTPResponder {
        let cache: ResponseCache<Context>
        let next: Next

        func respond(to request: Request, context: Context) async throws -> Response {
            // A handler that needs the lock of the request must not outlast the request.
            let background = Lease.ofRequest == nil ? self.next : nil
            return try await self.cache.respond(to: request, context: context, background: background) {
                try await self.next.respond(to: $0, context: $1)
            }
        }
    }

    let parent: any RouterMethods<Context>
    let cache: ResponseCache<Context>

    func on<Responder: HTTPResponder>(_ path: RouterPath, method: HTTPRequest.Method, responder: Responder) -> Self
    where Responder.Context == Context {
        self.parent.on(path, method: method, responder: CachedResponder(cache: self.cache, next: responder))
        return self
    }

    func add(middleware: any MiddlewareProtocol<Request, Response, Context>) -> Self {
        CachedRoutes(parent: self.parent.add(middleware: middleware), cache: self.cache)
    }
}
#endif
