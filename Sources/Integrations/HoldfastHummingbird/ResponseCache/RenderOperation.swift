// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HoldfastSystem
import HTTPTypes
import HoldfastCache
import HoldfastCore
import HoldfastWeb
import Hummingbird
import NIOCore

/// One call of the handler for a request whose response may be stored.
///
/// A response is stored only as the result of a load that began before the handler was called, so that the cache can
/// reject it if it was invalidated meanwhile.
struct RenderOperation<Context: RequestContext>: Sendable {
    typealias Next = @concurrent (Request, Context) async throws -> Response

    let request: CacheableRequest
    let context: Context
    let configuration: ResponseCacheConfiguration

    /// Calls the handler for a load, and sets the options of the load's entry.
    func render(for load: RenderExchange.Load, by next: Next) async -> Rendering {
        let stale = load.stale?.value.response
        let canReplaceFailure = stale?.isUsable(at: self.configuration.now()) ?? false
        let known = stale.flatMap { $0.fits(self.request.head.headerFields) ? $0 : nil }
        let conditions = known?.conditions ?? [:]
        // The handler usually runs in the task of the request, not in that of the load.
        let rendering = await load.run {
            await self.call(next, if: conditions) { response in
                var response = response
                // A renewal gives the load the times of the entry, which include the time for validation.
                var defaults = load.options
                if response.status == .notModified, !conditions.isEmpty, let known {
                    if Validators.isAnswer(response.headers, to: conditions) {
                        // Keeps the tags of the entry.
                        _ = try load.notModified()
                        response = known.renewed(by: response.headers)
                    } else {
                        response = try await next(self.request.request(if: [:]), self.context)
                    }
                    defaults.tags = load.tags
                }
                return try await self.judge(response, defaults: defaults, storesFailure: !canReplaceFailure)
            }
        }
        // A handler whose request was cancelled may have read only a part of its rows.
        guard !Task.isCancelled else { return .error(CancellationError(), isShared: false) }
        switch rendering {
        case .storable(_, let options): load.options = options
        case .personal, .refusal: load.markUncacheable(for: self.configuration.uncacheableTime)
        // A response without a lifetime must not be used for later requests.
        case .failure where !canReplaceFailure: load.options.errorBackoff = .zero
        case .failure, .error: break
        }
        return rendering
    }

    /// Calls the handler for this request only.
    ///
    /// - Parameters:
    ///   - input: The headers of the original request, whose conditions the handler gets.
    ///   - defaults: The options of the cache.
    ///   - next: The handler.
    /// - Returns: The result of the handler, which is not stored.
    func render(alone input: HTTPFields, defaults: CacheOptions, by next: Next) async -> Rendering {
        await self.call(next, if: HTTPFields(input.filter { Validators.conditions.contains($0.name) })) {
            try await self.judge($0, defaults: defaults, storesFailure: true)
        }
    }

    private func call(_ next: Next, if conditions: HTTPFields, judge: (Response) async throws -> Rendering) async
        -> Rendering
    {
        let request = self.request.request(if: conditions)
        do {
            return try await judge(try await next(request, self.context))
        } catch let error where error is LockError || error is CacheError {
            // Their status can be 409, which says nothing about the page.
            return .error(error, isShared: true)
        } catch {
            let response = try? (error as? any HTTPResponseError)?.response(from: request, context: self.context)
            return Rendering(error, as: response?.head)
        }
    }

    /// Determines whether a response can be stored, and collects its body if so.
    ///
    /// - Parameters:
    ///   - response: The response of the handler.
    ///   - defaults: The options for responses that do not define their lifetime.
    ///   - storesFailure: Whether a response with status 500 or higher is stored if it has a lifetime.
    /// - Returns: The response and its use.
    /// - Throws: The error of the body.
    private func judge(_ response: Response, defaults: CacheOptions, storesFailure: Bool) async throws -> Rendering {
        let now = self.configuration.now()
        let freshness = Freshness(of: response.headers, for: .many, requested: now, received: now)
        var options = freshness.options(from: defaults)
        var refusal = StorageRefusal.check(response.head, to: self.request.head, for: .many)?.rawValue
        let bodyRefusal = self.refusal(ofBodyOf: response)
        refusal = refusal ?? bodyRefusal
        // The default time to live of the cache applies to successful responses only.
        if response.status != .ok, freshness.lifetime == nil { refusal = refusal ?? "status" }
        if options.timeToLive == .zero { refusal = refusal ?? "stale" }
        let isFailure = response.status.code >= 500 && (refusal != nil || !storesFailure)
        if let refusal, !isFailure { return .personal(response, detail: refusal) }
        if isFailure, bodyRefusal != nil || !response.headers.areForAll { return .failure(response, shared: nil) }

        let collector = BodyCollector()
        try await response.body.write(collector)
        var whole = response
        whole.body = ResponseBody(kept: collector.body, trailers: collector.trailers)
        guard collector.trailers == nil, collector.body.readableBytes == response.body.contentLength else {
            let detail = collector.trailers == nil ? "length" : "trailers"
            return isFailure ? .failure(whole, shared: nil) : .personal(whole, detail: detail)
        }
        var stored = self.copy(of: response.head, body: collector.body, at: now)
        guard !isFailure else { return .failure(whole, shared: stored) }
        stored.live(by: freshness, options: options)
        if options.timeToLive != nil, !stored.conditions.isEmpty {
            // The cache keeps the entry for this time. `isUsable(at:)` tells whether it can replace an error.
            options.staleIfError = max(options.staleIfError, self.configuration.validationTime)
        }
        options.tags.formUnion(response.headers[values: .cacheTag].flatMap { HTTPList.split($0) }.map { String($0) })
        if !stored.fields.contains(.eTag), stored.body.readableBytes > 0 { stored.fields[.eTag] = stored.ownTag }
        return .storable(stored, options)
    }

    /// Returns the reason why a body must be passed on as it is written, or `nil` if it can be collected.
    private func refusal(ofBodyOf response: Response) -> String? {
        let type = response.headers[.contentType]?.lowercased() ?? ""
        guard let length = response.body.contentLength, !type.hasPrefix("text/event-stream") else { return "stream" }
        return length > self.configuration.maximumBody ? "too-large" : nil
    }

    private func copy(of head: HTTPResponse, body: ByteBuffer, at now: Date) -> StoredResponse {
        var head = head
        head.headerFields[.contentLength] = nil
        // Not every handler that negotiates an encoding or a language says which header it has read.
        let varying = VaryRule(in: head.headerFields).names
        for (chosen, asked) in [
            (HTTPField.Name.contentEncoding, HTTPField.Name.acceptEncoding), (.contentLanguage, .acceptLanguage),
        ]
        where head.headerFields.contains(chosen) && !varying.contains(asked.canonicalName) {
            head.headerFields[values: .vary].append(asked.rawName)
        }
        return StoredResponse(head, body: body, to: self.request.head.headerFields, received: now)
    }
}

extension StoredResponse {
    /// The entity tag that the cache gives to a response without one.
    fileprivate var ownTag: String { Validators.entityTag(of: self.body.readableBytesView) }

    /// The request headers that ask the handler whether the response is still valid; empty if it cannot tell.
    fileprivate var conditions: HTTPFields {
        guard self.status == 200 else { return [:] }
        var fields = self.fields
        if let tag = fields[.eTag], tag == self.ownTag { fields[.eTag] = nil }
        return Validators.request(for: fields)
    }

    /// Returns the response with the headers of a `304 Not Modified`.
    fileprivate func renewed(by headers: HTTPFields) -> Response {
        Response(status: .ok, headers: Validators.update(self.fields, by: headers), body: ResponseBody(kept: self.body))
    }

    /// Returns whether the response is fresh, or stale for a time in which it may still be sent.
    func isUsable(at now: Date) -> Bool {
        self.lifetime.map { self.age(at: now) < $0 + max(self.staleIfError, self.staleWhileRevalidate) } ?? true
    }
}
#endif
