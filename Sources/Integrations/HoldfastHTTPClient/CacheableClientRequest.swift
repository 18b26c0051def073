// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HTTPTypes
import HoldfastWeb
import HoldfastSystem
import NIOHTTP1

/// A request whose response can come from the cache, and the rules for which stored responses it may get.
struct CacheableClientRequest: Sendable {
    /// The request headers that only the server can answer.
    private static let serverHeaders = ["If-Match", "If-Unmodified-Since", "If-Range", "Upgrade"]

    /// The headers that are harmless from a browser, but that a program sends only to select a response.
    private static let negotiation: [HTTPField.Name] = [
        .accept, .init(valid: "Accept-Charset"), .acceptEncoding, .acceptLanguage,
    ]

    /// The request of the caller.
    let original: HTTPClientRequest
    /// The method and the headers.
    let head: HTTPRequest
    /// The `Cache-Control` header.
    let directives: CacheDirectives
    /// The users of the cache.
    let audience: CacheAudience
    /// The key of the response: a hash of the path, and a hash of all that selects the response.
    let key: String

    /// The headers in the key.
    let variant: RequestVariant

    /// The tags of all responses for the same URL.
    let tags: Set<String>

    /// Determines the key of a request, or returns `nil` if the response must not come from the cache.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - audience: The users of the cache.
    ///   - configuration: The headers that contain credentials, and those that are harmless.
    ///   - client: What distinguishes the client that sends it from others.
    init?(
        _ request: HTTPClientRequest,
        audience: CacheAudience,
        configuration: CachedHTTPClientConfiguration,
        client: ClientBehavior
    ) {
        let head = request.head
        let directives = CacheDirectives(in: head.headerFields)
        let present = (configuration.credentials.filter { $0 != .authorization } + [.authorization]).filter {
            head.headerFields.contains($0)
        }
        // A TLS configuration can hold an identity, and has no form that could be part of a key.
        guard request.method == .GET, request.body == nil, request.tlsConfiguration == nil, !directives.noStore,
            !Self.serverHeaders.contains(where: { request.headers.contains(name: $0) }),
            audience == .one || present.allSatisfy({ $0 == .authorization }),
            let address = CacheURL.address(request.url)
        else {
            return nil
        }
        // In a shared cache, `mayShare` decides what a request with `Authorization` gets.
        let harmless = configuration.harmlessHeaders.filter { !present.contains($0) }
        self.variant = RequestVariant(
            of: head.headerFields,
            including: Self.negotiation + present,
            ignoring: harmless + (audience == .many ? [.authorization] : [])
        )
        let parts = [address, request.localAddress ?? "", self.variant.digest, client.digest]
        self.key = PageKey.prefix(of: address) + Credentials.digest(of: parts)
        self.tags = [Site.tag(of: [address])]
        (self.original, self.head, self.directives, self.audience) = (request, head, directives, audience)
    }

    /// Whether the request has a condition or a range of its own, so that its response is of no use to others.
    var isConditional: Bool { Validators.conditions.contains { self.head.headerFields.contains($0) } }

    /// Whether the request limits the age of its response, and therefore accepts no stale one.
    var limitsAge: Bool { self.directives.noCache || self.directives.maxAge != nil || self.directives.minFresh != nil }

    /// Returns whether a stored response is an answer to this request, whatever its age is.
    func mayShare(_ response: StoredResponse) -> Bool {
        guard response.fits(self.head.headerFields) else { return false }
        guard self.audience == .many, self.head.headerFields.contains(.authorization) else { return true }
        let heads = response.history.dropLast().map { HTTPFields(HTTPResponseHead($0).headers) } + [response.fields]
        return heads.allSatisfy { CacheDirectives(in: $0).isPublic }
    }

    /// Returns whether the request may get a stored response without asking the server.
    ///
    /// - Parameters:
    ///   - response: The response.
    ///   - now: The current time.
    ///   - grace: The number of seconds for which the server allows the response to be stale.
    /// - Returns: Whether the response is shared with this request and young enough.
    func accepts(_ response: StoredResponse, at now: Date, grace: Double = 0) -> Bool {
        guard self.mayShare(response), !self.directives.noCache, self.directives.maxAge != 0 else { return false }
        let (age, lifetime) = (response.age(at: now), response.lifetime ?? 0)
        guard self.limitsAge else { return age < lifetime + grace }
        return age < lifetime && age <= Double(self.directives.maxAge ?? .max)
            && lifetime - age >= Double(self.directives.minFresh ?? 0)
    }
}
#endif
