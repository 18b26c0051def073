// SPDX-License-Identifier: Apache-2.0

#if HTTPClient
import AsyncHTTPClient
import HTTPTypes
import HoldfastCache
import HoldfastHTTP
import NIOHTTP1

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// A request whose response can come from the cache, and the rules for which stored responses it may get.
struct CacheableClientRequest: Sendable {
    /// The request headers that only the server can answer.
    private static let serverHeaders = ["If-Match", "If-Unmodified-Since", "If-Range", "Upgrade"]

    /// The request of the caller.
    let original: HTTPClientRequest
    /// The method and the headers.
    let head: HTTPRequest
    /// The `Cache-Control` header.
    let directives: CacheDirectives
    /// The users of the cache.
    let audience: CacheAudience
    /// The key of the response: the URL up to its query, `#`, and a hash of everything that selects the response.
    ///
    /// Versions that stored responses by other rules have no `#` in their keys, so their entries are never read.
    let key: String
    /// The tags of all responses for the same URL.
    let tags: Set<String>

    /// Determines the key of a request, or returns `nil` if the response must not come from the cache.
    ///
    /// - Parameters:
    ///   - request: The request.
    ///   - audience: The users of the cache.
    ///   - credentials: The headers that contain credentials.
    init?(_ request: HTTPClientRequest, audience: CacheAudience, credentials: [HTTPField.Name]) {
        let head = request.head
        let directives = CacheDirectives(in: head.headerFields)
        let present = (credentials.filter { $0 != .authorization } + [.authorization]).filter {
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
        let values = Site.parts(of: head.headerFields, and: audience == .one ? present : [], includingHost: true)
        let digest = Credentials.digest(of: [address, request.localAddress ?? ""] + values)
        let path = address.utf8.prefix { $0 != UInt8(ascii: "?") }.prefix(CacheLimits.maximumKey / 2)
        self.key = "\(String(decoding: path, as: UTF8.self))#\(digest)"
        let isPlain = audience == .many && !address.utf8.contains(UInt8(ascii: "?"))
        self.tags = Set([Site.tag(of: [address])] + (isPlain ? [Self.formerTag(of: address)] : []))
        (self.original, self.head, self.directives, self.audience) = (request, head, directives, audience)
    }

    /// Returns the tag by which earlier versions invalidate a URL, which is the URL itself unless that is too long.
    static func formerTag(of address: String) -> String {
        address.utf8.count > CacheLimits.maximumTag ? "url \(Validators.entityTag(of: address.utf8))" : address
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
