// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import HTTPTypes
import HoldfastHTTP
import Hummingbird
import NIOCore

/// A request whose response can come from the cache.
struct CacheableRequest: Sendable {
    /// The headers that only the handler can answer.
    private static let bypassing: [HTTPField.Name] = [.authorization, .range, .ifMatch, .ifUnmodifiedSince, .upgrade]
    /// The headers that identify a connection, a browser or a trace, and never a tenant.
    private static let incidental: Set<String> = [
        "b3", "cf-connecting-ip", "cf-ray", "connection", "forwarded", "referer", "traceparent", "tracestate",
        "user-agent", "via", "x-amzn-trace-id", "x-correlation-id", "x-forwarded-for", "x-real-ip", "x-request-id",
    ]

    /// The key of the response: the host, the path, and a hash of the query items and headers that it depends on.
    let key: String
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
        let variant = Site.parts(
            of: head.headerFields,
            and: configuration.headers,
            includingHost: configuration.separatesHosts
        )
        let host = configuration.separatesHosts ? CacheURL.escape((head.authority ?? "").lowercased()) : ""
        let hash = query.isEmpty && variant.isEmpty ? "" : "?\(Credentials.digest(of: [query] + variant))"
        self.key = "\(host)\(path)\(hash)"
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

    /// The headers in which two requests must agree to share an error, because errors rarely have a `Vary`.
    var errorVariant: [String] {
        self.head.headerFields.filter { !Self.incidental.contains($0.name.canonicalName) }
            .map { "\($0.name.canonicalName):\($0.value)" }.sorted()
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
