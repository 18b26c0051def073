// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastCache
import HoldfastWeb
import Hummingbird
import NIOCore

/// The search for the response to one request: in the cache, from another request or from the handler.
struct ResponseLookup: Sendable {
    /// The result of reading the cache for a request.
    private enum Finding {
        /// A stored response.
        case stored(StoredResponse, CacheStatus)
        /// The response that the handler returned for this request.
        case own(Rendering)
        /// A marker that the last response could not be stored.
        case uncacheable
        /// No response that this request can use. `detail` is the error code if the cache failed.
        case nothing(detail: String? = nil)
    }

    /// The maximum number of loads for a request.
    ///
    /// A request loads again if the load was cancelled together with the request that called the handler.
    private static let attempts = 3
    /// The maximum number of keys that a request reads, which is more than two if variants differ in their `Vary`.
    private static let maximumKeys = 3

    /// The original request.
    private let input: Request
    private let store: ResponseStore
    private let configuration: ResponseCacheConfiguration
    /// The request for the handler, or `nil` to pass on the original request without storing the response.
    let cacheable: CacheableRequest?
    /// The stored response to a `GET` request, if this is a `HEAD` request.
    private let known: StoredResponse?
    /// The cache status of a request that is passed on to the handler.
    private let status: CacheStatus

    /// Prepares the lookup for a request.
    init(_ input: Request, store: ResponseStore, configuration: ResponseCacheConfiguration) {
        self.input = input
        self.store = store
        self.configuration = configuration
        do {
            let cacheable = try CacheableRequest(input, configuration: configuration)
            let isHead = input.method == .head
            let known = isHead ? store.cached(cacheable.key)?.response : nil
            self.known = known.flatMap { $0.fits(cacheable.head.headerFields) ? $0 : nil }
            self.cacheable = isHead ? nil : cacheable
            self.status = .forwarded(.miss)
        } catch {
            (self.known, self.cacheable) = (nil, nil)
            self.status = .forwarded(error.reason)
        }
    }

    /// The response to a `HEAD` request, if the response to the `GET` request is stored.
    ///
    /// The handler's response to a `HEAD` request is never stored, because it has no body.
    var head: Response? {
        self.known.map { self.respond(with: $0, status: .hit(lifetime: $0.remaining(at: self.configuration.now()))) }
    }

    /// The options of a load.
    var options: CacheOptions {
        self.store.options.with { options in
            options.tags.formUnion(self.configuration.tags(self.input))
            options.tags.insert(PageTag(for: self.input, configuration: self.configuration).name)
            // Other requests may wait for the response, even if the request that calls the handler is cancelled.
            options.abandonment = .finish
        }
    }

    /// Returns the response to a request that takes part in caching.
    ///
    /// - Parameters:
    ///   - request: The value of ``cacheable``.
    ///   - variants: Decides whether responses for the headers of the request are stored.
    ///   - load: Reads a key from the cache, and calls the handler if the cache needs its response.
    ///   - render: Calls the handler for this request only. Its response is not stored.
    /// - Returns: The response.
    /// - Throws: The error of the handler.
    func respond(
        to request: CacheableRequest,
        ifAdmittedBy variants: VariantFilter,
        load: (String) async -> LoadedResponse,
        render: () async -> Rendering
    ) async throws -> Response {
        guard variants.admits(request.variant) else {
            return try self.respond(with: await render(), reason: .bypass, detail: "new-variant")
        }
        var key = request.key
        for _ in 0..<Self.maximumKeys {
            switch try await self.find(key, load: load) {
            case .stored(let response, let status) where response.fits(request.head.headerFields):
                return self.respond(with: response, status: status)
            // Each combination of the headers in `Vary` has its own key.
            case .stored(let response, _): key = response.key(of: request.head.headerFields, at: request.key)
            case .own(let rendering): return try self.respond(with: rendering, reason: .miss)
            case .nothing(let detail): return try self.respond(with: await render(), reason: .bypass, detail: detail)
            case .uncacheable:
                let rendering = await render()
                if case .storable = rendering, let entry = self.store.cached(key), entry.response == nil {
                    // Removes the marker, so that the next request loads the response. The cache repeats a failed call.
                    try? await self.store.remove(key)
                }
                return try self.respond(with: rendering, reason: .bypass)
            }
        }
        return try self.respond(with: await render(), reason: .bypass)
    }

    /// Returns the response for a key from the cache, and loads it if it is missing.
    private func find(_ key: String, load: (String) async -> LoadedResponse) async throws -> Finding {
        let start = self.configuration.now()
        // If the cache does not refresh entries before they expire, a fresh response needs no load.
        if self.store.options.refreshAhead == .never, let entry = self.store.cached(key) {
            guard let response = entry.response else { return .uncacheable }
            return .stored(response, .hit(lifetime: response.remaining(at: start)))
        }
        for _ in 0..<Self.attempts {
            let loaded = await load(key)
            if let own = loaded.own, !own.isFailure { return .own(own) }
            switch loaded.entry {
            case .success(let entry):
                guard let response = entry.response else { return loaded.own.map { .own($0) } ?? .uncacheable }
                guard response.received < start else { return .stored(response, .forwarded(.miss, isCollapsed: true)) }
                // After an error, the cache also returns a response that it keeps only for validation.
                guard response.isUsable(at: start) else { return loaded.own.map { .own($0) } ?? .nothing() }
                return .stored(response, .hit(lifetime: response.remaining(at: start)))
            case .failure(let error):
                if let own = loaded.own { return .own(own) }
                try Task.checkCancellation()
                if let failure = error as? HandlerFailure {
                    guard failure.isShared else { return .nothing() }
                    if let error = failure.error { throw error }
                    return failure.response.map { .stored($0, .forwarded(.miss, isCollapsed: true)) } ?? .nothing()
                }
                // If the cache fails, the request still gets a response from the handler.
                if let error = error as? CacheError { return .nothing(detail: error.code.description) }
                guard error is CancellationError else { throw error }
            }
        }
        return .nothing()
    }

    // MARK: - Responding

    private func respond(with rendering: Rendering, reason: CacheStatus.Forward, detail: String? = nil) throws
        -> Response
    {
        switch rendering {
        case .storable(let response, _):
            return self.respond(
                with: response,
                status: .forwarded(reason, isStored: reason == .miss, detail: detail)
            )
        case .personal(let response, let refusal):
            return self.note(response, status: .forwarded(reason, detail: detail ?? refusal))
        case .failure(let response, _): return self.note(response, status: .forwarded(reason, detail: detail))
        case .refusal(let error), .error(let error, _): throw error
        }
    }

    /// Returns a stored response, or `304 Not Modified` if the client already has it.
    private func respond(with stored: StoredResponse, status: CacheStatus) -> Response {
        var fields = stored.fields
        if case .hit = status { fields[.age] = String(Int(stored.age(at: self.configuration.now()))) }
        if stored.status == 200, Validators.isNotModified(fields, for: self.input.headers) {
            for name in [HTTPField.Name.contentType, .contentEncoding, .contentLanguage] { fields[name] = nil }
            var response = Response(status: .notModified, headers: fields)
            response.headers[.contentLength] = nil
            return self.note(response, status: status)
        }
        let response = Response(
            status: HTTPResponse.Status(code: stored.status),
            headers: fields,
            body: ResponseBody(byteBuffer: stored.body)
        )
        return self.note(self.input.method == .head ? response.createHeadResponse() : response, status: status)
    }

    /// Adds a `Cache-Status` header to a response.
    func note(_ response: Response, status: CacheStatus? = nil) -> Response {
        guard let name = self.configuration.statusName else { return response }
        var response = response
        (status ?? self.status).add(to: &response.headers, as: name, for: self.cacheable?.variant)
        return response
    }
}

/// The result of a load.
struct LoadedResponse: Sendable {
    /// The result of the handler for this request, or `nil` if the cache or another request had the response.
    var own: Rendering?
    /// The entry that the cache returned, or its error.
    var entry: Result<CachedResponse, any Error>
}
#endif
