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
    /// The headers that are part of every key, because responses often depend on them without naming them in `Vary`.
    ///
    /// A CORS middleware, for example, adds no `Vary` to its response to a request without `Origin`.
    private static let addressing =
        [.origin] + ["X-Forwarded-Proto", "X-Forwarded-Prefix"].map { HTTPField.Name(valid: $0) }
    /// The headers that name the host.
    private static let hosts = [.forwardedHost] + ["X-Forwarded-Port", "Host"].map { HTTPField.Name(valid: $0) }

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
        guard !hasBody, !Self.bypassing.contains(where: { fields.contains($0) }),
            !configuration.credentials.contains(where: { $0 != .cookie && fields.contains($0) }),
            !Self.hasSession(fields, cookies: configuration.sessionCookies)
        else {
            throw NotCacheable(reason: .bypass)
        }
        let query = QueryItems.select(from: request.uri.query ?? "", named: configuration.queryItems)
        // The path is not normalized, because the router passes its parameters to handlers without decoding them.
        let path = request.uri.path
        head.path = query.isEmpty ? path : "\(path)?\(query)"
        head.method = .get
        head.headerFields[.cookie] = nil
        // Clients can ask for a new response, as browsers do on reload. They must not be able to bypass the cache.
        head.headerFields[.cacheControl] = nil
        for name in Validators.conditions { head.headerFields[name] = nil }
        let variant = Self.variant(of: head.headerFields, configuration: configuration)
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

    /// Returns the headers that belong to the key.
    private static func variant(of fields: HTTPFields, configuration: ResponseCacheConfiguration) -> [String] {
        let names = configuration.headers + Self.addressing + (configuration.separatesHosts ? Self.hosts : [])
        let values = names.flatMap { name in fields[values: name].map { "\(name.canonicalName):\($0)" } }
        // The other parameters of `Forwarded` are the addresses of the client and the proxy.
        let parameters = fields[values: .forwarded].flatMap { $0.lowercased().split { ",; ".contains($0) } }
        let kept = parameters.filter { $0.hasPrefix("proto=") || configuration.separatesHosts && $0.hasPrefix("host=") }
        return values + kept.map { String($0) }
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

extension HTTPField.Name {
    /// The header in which a proxy names the host that the client asked for.
    static let forwardedHost = HTTPField.Name(valid: "X-Forwarded-Host")
    /// The `Forwarded` header (RFC 7239).
    fileprivate static let forwarded = HTTPField.Name(valid: "Forwarded")
}
#endif
