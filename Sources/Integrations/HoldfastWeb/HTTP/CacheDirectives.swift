// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HTTPTypes

/// The directives of `Cache-Control` headers (RFC 9111, section 5.2; RFC 5861; RFC 8246).
///
/// Many servers send values that the grammar does not allow. They are read so that the cache asks the origin too often
/// rather than too rarely: an invalid number of seconds counts as 0, and a directive that is limited to certain headers
/// applies to the whole message.
package struct CacheDirectives: Sendable, Hashable {
    // MARK: - Requests and responses

    /// `max-age`: the number of seconds for which a response is fresh.
    package var maxAge: Int?
    /// `no-store`: no cache may store the message.
    package var noStore = false
    /// `no-cache`: a stored response must be validated before each use.
    package var noCache = false
    /// `stale-if-error`: the number of seconds for which a stale response can replace an error.
    package var staleIfError: Int?

    // MARK: - Responses

    /// `s-maxage`: the number of seconds for which a response is fresh in a shared cache.
    package var sharedMaxAge: Int?
    /// `private`: no shared cache may store the response.
    package var isPrivate = false
    /// `public`: any cache may store the response.
    package var isPublic = false
    /// `must-revalidate`: a stale response must not be used.
    package var mustRevalidate = false
    /// `proxy-revalidate`: a shared cache must not use a stale response.
    package var proxyRevalidate = false
    /// `must-understand`: only caches that know the rules of the status code may store the response.
    package var mustUnderstand = false
    /// `stale-while-revalidate`: the number of seconds for which a stale response can be used during a refresh.
    package var staleWhileRevalidate: Int?

    // MARK: - Requests

    /// `max-stale`: the number of seconds for which a response may be stale, or `Int.max` for no limit.
    package var maxStale: Int?
    /// `min-fresh`: the number of seconds for which a response must remain fresh.
    package var minFresh: Int?
    /// `only-if-cached`: the request must not be sent to the origin.
    package var onlyIfCached = false

    /// The maximum number of seconds, which replaces all greater ones (RFC 9111, section 1.2.2).
    private static var longestTime: Int { 1 << 31 }

    /// Creates an empty set of directives.
    package init() {}

    /// Parses the directives of a message.
    ///
    /// If a directive occurs several times, the first one applies.
    ///
    /// - Parameter fields: The headers of a request or a response.
    package init(in fields: HTTPFields) {
        let lines = fields[values: .cacheControl]
        var seen: Set<String> = []
        for part in lines.flatMap({ HTTPList.split($0) }) {
            let pair = part.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = HTTPList.trim(pair[0]).lowercased()
            guard seen.insert(name).inserted else { continue }
            self.set(name, to: pair.count > 1 ? HTTPList.unquote(HTTPList.trim(pair[1])) : nil)
        }
        // HTTP/1.0 clients use `Pragma` to ask for a new response.
        if lines.isEmpty, fields[.pragma]?.lowercased().contains("no-cache") == true { self.noCache = true }
    }

    private mutating func set(_ name: String, to value: String?) {
        switch name {
        case "max-age": self.maxAge = Self.seconds(value)
        case "s-maxage": self.sharedMaxAge = Self.seconds(value)
        case "no-store": self.noStore = true
        case "no-cache": self.noCache = true
        case "private": self.isPrivate = true
        case "public": self.isPublic = true
        case "must-revalidate": self.mustRevalidate = true
        case "proxy-revalidate": self.proxyRevalidate = true
        case "must-understand": self.mustUnderstand = true
        case "stale-while-revalidate": self.staleWhileRevalidate = Self.seconds(value)
        case "stale-if-error": self.staleIfError = Self.seconds(value)
        case "max-stale": self.maxStale = value == nil ? .max : Self.seconds(value)
        case "min-fresh": self.minFresh = Self.seconds(value)
        case "only-if-cached": self.onlyIfCached = true
        default: break
        }
    }

    /// Parses a number of seconds, and returns 0 if it is invalid.
    static func seconds(_ text: String?) -> Int {
        guard let text, !text.isEmpty, text.utf8.allSatisfy({ (0x30...0x39).contains($0) }) else { return 0 }
        return min(Int(text) ?? Self.longestTime, Self.longestTime)
    }

    /// The directives as the value of a `Cache-Control` header, which is empty if there are none.
    package var headerValue: String {
        let flags = [
            ("no-store", self.noStore), ("no-cache", self.noCache), ("private", self.isPrivate),
            ("public", self.isPublic), ("must-revalidate", self.mustRevalidate),
            ("proxy-revalidate", self.proxyRevalidate), ("must-understand", self.mustUnderstand),
            ("only-if-cached", self.onlyIfCached), ("max-stale", self.maxStale == .max),
        ]
        let times = [
            ("max-age", self.maxAge), ("s-maxage", self.sharedMaxAge),
            ("stale-while-revalidate", self.staleWhileRevalidate), ("stale-if-error", self.staleIfError),
            ("max-stale", self.maxStale == .max ? nil : self.maxStale), ("min-fresh", self.minFresh),
        ]
        let words = flags.filter(\.1).map(\.0) + times.compactMap { name, time in time.map { "\(name)=\($0)" } }
        return words.joined(separator: ", ")
    }
}
#endif
