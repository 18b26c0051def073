// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastWeb
import HoldfastSystem
import Hummingbird
import NIOCore

/// A request whose response can come from the cache.
struct CacheableRequest: Sendable {
    /// The headers that only the handler can answer.
    private static let bypassing: [HTTPField.Name] = [.authorization, .range, .ifMatch, .ifUnmodifiedSince, .upgrade]
    /// The key of the response: a hash of the path, and a hash of all that the response depends on.
    let key: String

    /// The headers in the key.
    let variant: RequestVariant

    /// The request for the handler, without cookies, conditions and query items that the key does not contain.
    let head: HTTPRequest

    /// Determines the key of a request.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - configuration: The parts of a request that responses depend on.
    /// - Throws: ``NotCacheable`` if the response must not come from the cache.
    init(_ request: Request, configuration: ResponseCacheConfiguration) throws(NotCacheable) {
        guard request.method == .get || request.method == .head else { throw NotCacheable(reason: .method) }
        var head = request.head
        let fields = head.headerFields
        let hasBody = fields.contains(.transferEncoding) || (fields[.contentLength] ?? "0") != "0"
        let wholeQuery = request.uri.query ?? ""
        // RFC 6750 lets a client send its bearer token in the query.
        let hasToken = !QueryItems.select(from: wholeQuery, named: ["access_token"]).isEmpty
        guard !hasBody, !hasToken, !Self.bypassing.contains(where: { fields.contains($0) }),
            !configuration.credentials.contains(where: { $0 != .cookie && fields.contains($0) }),
            !Self.hasSession(fields, cookies: configuration.sessionCookies)
        else {
            throw NotCacheable(reason: .bypass)
        }
        let query = configuration.listedQueryItems.map { QueryItems.select(from: wholeQuery, named: $0) } ?? wholeQuery
        // The path is not normalized, because the router passes its parameters to handlers without decoding them.
        let path = request.uri.path
        head.path = query.isEmpty ? path : "\(path)?\(query)"
        head.method = .get
        head.headerFields[.cookie] = nil
        // Clients can ask for a new response, as browsers do on reload. They must not be able to bypass the cache.
        head.headerFields[.cacheControl] = nil
        for name in Validators.conditions { head.headerFields[name] = nil }
        var selecting = head.headerFields
        var harmless = configuration.harmlessHeaders
        if !configuration.separatesHosts {
            harmless += RequestVariant.hostNames
            selecting[values: .forwarded] = selecting[values: .forwarded].map(Self.withoutHost)
        }
        self.variant = RequestVariant(of: selecting, including: configuration.headers, ignoring: harmless)
        let host = configuration.separatesHosts ? (head.authority ?? "").lowercased() : ""
        self.key = PageKey.prefix(of: path) + Credentials.digest(of: [host, path, query, self.variant.digest])
        self.head = head
    }

    /// Returns the request for the handler.
    ///
    /// - Parameter conditions: The headers that let the handler respond with `304 Not Modified`.
    /// - Returns: The request.
    func request(if conditions: HTTPFields) -> Request {
        var head = self.head
        head.headerFields.append(contentsOf: conditions)
        return Request(head: head, body: RequestBody(buffer: ByteBuffer()))
    }

    /// Removes the host from a header `Forwarded`.
    private static func withoutHost(_ forwarded: String) -> String {
        forwarded.lowercased().split { ",; ".contains($0) }.filter { !$0.hasPrefix("host=") }.joined(separator: ";")
    }

    /// Returns whether a request has cookies that identify a user.
    private static func hasSession(_ fields: HTTPFields, cookies names: Set<String>?) -> Bool {
        let lines = fields[values: .cookie]
        guard let names else { return !lines.isEmpty }
        let cookies = lines.flatMap { $0.split(separator: ";") }
        return cookies.contains { cookie in names.contains(cookie.prefix { $0 != "=" }.filter { !$0.isWhitespace }) }
    }
}

/// The error for a request whose response must not come from the cache.
struct NotCacheable: Error {
    /// The reason for the `Cache-Status` header.
    let reason: CacheStatus.Forward
}
#endif
