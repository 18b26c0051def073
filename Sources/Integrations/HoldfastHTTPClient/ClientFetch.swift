// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import HoldfastSystem
import AsyncHTTPClient
import HTTPTypes
import HoldfastWeb
import NIOCore
import NIOHTTP1

/// A request to the server, and the decision whether its response is stored.
struct ClientFetch: Sendable {
    /// What the cache does after a request.
    enum Decision: Sendable {
        /// Store a response whose body has yet to be read.
        case record(StoredResponse)
        /// Store a response that the server has confirmed.
        case renew(StoredResponse)
        /// Let requests bypass the cache for some time.
        case bypass
        /// Keep the present entry, because the server has responded with an error.
        case keep
        /// Keep the present entry, because no response has arrived.
        case unanswered
        /// Return the present entry for a moment, because the request has failed and the entry may replace errors.
        case serveStale(StoredResponse)
    }

    /// The media types of responses that are meant to be read while they last.
    private static let streamTypes = ["text/event-stream", "multipart/x-mixed-replace"]

    let request: CacheableClientRequest
    let client: HTTPClient
    let configuration: CachedHTTPClientConfiguration
    /// When the head of the response must have arrived.
    var deadline: NIODeadline

    /// Sends the request, and returns as soon as the head of the response has arrived.
    ///
    /// - Parameter present: The stored response, which the server is asked to confirm if the request may get it.
    /// - Returns: The response or the error for the caller, and the decision for the cache.
    func send(validating present: StoredResponse?) async -> (Result<HTTPClientResponse, any Error>, Decision) {
        let present = present.flatMap { self.request.mayShare($0) ? $0 : nil }
        var request = self.request.original
        let conditions = present?.conditions ?? [:]
        request.headers.add(contentsOf: HTTPHeaders(conditions))
        let requested = self.configuration.now()
        let response: HTTPClientResponse
        do {
            guard .now() < self.deadline else { throw HTTPClientError.deadlineExceeded }
            response = try await self.client.execute(request, deadline: self.deadline)
        } catch {
            return self.fallback(to: present) ?? (.failure(error), .unanswered)
        }
        if response.status == .notModified, let present, !conditions.isEmpty {
            // The connection can be reused once the empty body has been read.
            _ = try? await response.body.collect(upTo: 0)
            // After a redirect, the validators were compared with those of another resource.
            guard response.history.count <= 1, Validators.isAnswer(HTTPFields(response.headers), to: conditions) else {
                return await self.send(validating: nil)
            }
            var confirmed = HTTPClientResponse(present, to: self.request.original)
            confirmed.headers = HTTPHeaders(Validators.update(present.fields, by: HTTPFields(response.headers)))
            confirmed.history[0].responseHead.headers = confirmed.headers
            guard var stored = self.storable(confirmed, requested: requested) else {
                return (.success(confirmed), .bypass)
            }
            stored.body = present.body
            return (.success(confirmed), .renew(stored))
        }
        let isError = response.status.code >= 500
        if isError, let stale = self.fallback(to: present) { return stale }
        let decision = self.storable(response, requested: requested).map { Decision.record($0) }
        // After a server error, the next response can be storable.
        return (.success(response), decision ?? (isError ? .keep : .bypass))
    }

    /// Returns the stored response in place of an error, if `stale-if-error` allows it.
    private func fallback(to present: StoredResponse?) -> (Result<HTTPClientResponse, any Error>, Decision)? {
        let now = self.configuration.now()
        guard let present, !Task.isCancelled, self.request.accepts(present, at: now, grace: present.staleIfError) else {
            return nil
        }
        return (.success(HTTPClientResponse(present.aged(at: now), to: self.request.original)), .serveStale(present))
    }

    /// Applies the rules for storing to a response, and to each redirect that led to it.
    ///
    /// Every response passes through this method before another request can get it.
    ///
    /// - Returns: The response with its lifetimes and without its body, or `nil` if it must not be stored.
    private func storable(_ response: HTTPClientResponse, requested: Date) -> StoredResponse? {
        let (audience, now) = (self.request.audience, self.configuration.now())
        let heads = response.history.map { HTTPResponse($0.responseHead) }
        guard let head = heads.last,
            heads.allSatisfy({ StorageRefusal.check($0, to: self.request.head, for: audience) == nil }),
            head.headerFields[.contentLength].flatMap({ Int($0) }) ?? 0 <= self.configuration.maximumBody,
            !head.headerFields.contains(.trailer),
            // The history would show the query in the tier.
            audience == .one || !response.history.dropFirst().contains(where: { $0.request.url.contains("?") }),
            !Self.streamTypes.contains(where: (head.headerFields[.contentType] ?? "").lowercased().hasPrefix)
        else {
            return nil
        }
        var stored = StoredResponse(head, body: ByteBuffer(), to: self.request.head.headerFields, received: now)
        stored.history = StoredResponse.Hop.all(of: response)
        stored.varyNames = Set(heads.flatMap { VaryRule(in: $0.headerFields).names }).sorted()
        stored.variant = VaryRule.variant(of: self.request.head.headerFields, by: stored.varyNames)

        let freshnesses = heads.map {
            Freshness(of: $0.headerFields, for: audience, requested: requested, received: now)
        }
        let (own, redirects) = (freshnesses[freshnesses.count - 1], freshnesses.dropLast())
        let lifetime = own.lifetime ?? own.age + (self.configuration.defaultTimeToLive?.seconds ?? 0)
        stored.initialAge = own.age
        stored.lifetime = redirects.reduce(lifetime) { min($0, own.age + ($1.remaining ?? 0)) }
        stored.staleWhileRevalidate = freshnesses.map { $0.staleWhileRevalidate ?? 0 }.min() ?? 0
        stored.staleIfError = freshnesses.map { $0.staleIfError ?? 0 }.min() ?? 0
        let end = (stored.lifetime ?? 0) + max(stored.staleWhileRevalidate, stored.staleIfError)
        return own.age < end || !stored.conditions.isEmpty ? stored : nil
    }
}

extension StoredResponse {
    /// The request headers that validate the response.
    ///
    /// A redirected response has none, because the redirect can lead to another resource by now.
    var conditions: HTTPFields { self.history.count == 1 ? Validators.request(for: self.fields) : [:] }

    /// Sets the body, and removes the headers of an encoding that `HTTPClient` has already undone.
    mutating func complete(with body: ByteBuffer) {
        self.body = body
        let start = body.getInteger(at: body.readerIndex, as: UInt16.self)
        let isDecompressed =
            switch self.fields[.contentEncoding]?.lowercased() {
            // The first bytes of RFC 1952, and those of RFC 1950.
            case "gzip": start != 0x1F8B
            case "deflate": start.map { $0 & 0x0F00 != 0x0800 || $0 % 31 != 0 } ?? true
            default: false
            }
        // The length of a compressed body shows that it is unchanged.
        guard isDecompressed, self.fields[.contentLength] != String(body.readableBytes) else { return }
        self.fields[.contentEncoding] = nil
        self.fields[.contentLength] = String(body.readableBytes)
    }

    /// Returns the response with its current age in the `Age` header.
    func aged(at now: Date) -> StoredResponse {
        var response = self
        response.fields[.age] = String(Int(min(max(0, self.age(at: now)), 0x1p31)))
        return response
    }
}
#endif
