// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || HTTPClient
package import HoldfastSystem
package import HTTPTypes

/// The users of a cache (RFC 9111, section 1).
package enum CacheAudience: Sendable, Hashable {
    /// One user, who can see all responses.
    case one
    /// Several users, who must not see responses that are meant for one of them.
    case many
}

/// The time for which a response can be used after it was received (RFC 9111, section 4.2).
package struct Freshness: Sendable, Hashable {
    /// The age of the response when it was received, in seconds.
    package var age: Double
    /// The age in seconds up to which the response is fresh, or `nil` if the response does not define it.
    package var lifetime: Double?
    /// The number of seconds after the lifetime for which the response can be used while a new one is requested.
    ///
    /// It is `nil` if the response does not define it.
    package var staleWhileRevalidate: Double?
    /// The number of seconds after the lifetime for which the response can replace an error.
    ///
    /// It is `nil` if the response does not define it.
    package var staleIfError: Double?
    /// Whether a stale response must never be used.
    package var mustRevalidate: Bool

    /// The remaining seconds for which the response is fresh, or `nil` if the response does not define a lifetime.
    package var remaining: Double? { self.lifetime.map { max(0, $0 - self.age) } }

    /// Determines the freshness of a response from its headers.
    ///
    /// If the headers define no lifetime, it is not estimated from `Last-Modified`.
    ///
    /// - Parameters:
    ///   - fields: The headers of the response.
    ///   - audience: The users of the cache.
    ///   - requested: The time at which the request was sent.
    ///   - received: The time at which the response was received.
    package init(of fields: HTTPFields, for audience: CacheAudience, requested: Date, received: Date) {
        let directives = CacheDirectives(in: fields)
        let date = fields[.date].flatMap { HTTPDate.parse($0) }
        let delay = max(0, received.timeIntervalSince(requested))
        let apparentAge = max(0, date.map { received.timeIntervalSince($0) } ?? 0)
        // The first of several values applies. A value that is not a whole number is ignored.
        let said = fields[values: .age].first.flatMap { HTTPList.split($0).first }.map { String($0) }
        self.age = max(apparentAge, Double(CacheDirectives.seconds(said)) + delay)
        self.mustRevalidate =
            directives.mustRevalidate || directives.noCache
            || audience == .many && (directives.proxyRevalidate || directives.sharedMaxAge != nil)
        self.staleWhileRevalidate = self.mustRevalidate ? 0 : directives.staleWhileRevalidate.map { Double($0) }
        self.staleIfError = self.mustRevalidate ? 0 : directives.staleIfError.map { Double($0) }
        if directives.noCache {
            self.lifetime = 0
        } else if audience == .many, let seconds = directives.sharedMaxAge {
            self.lifetime = Double(seconds)
        } else if let seconds = directives.maxAge {
            self.lifetime = Double(seconds)
        } else if let text = fields[.expires] {
            // An `Expires` value that is not exactly one date means that the response has expired.
            self.lifetime = HTTPDate.parse(text).map { max(0, $0.timeIntervalSince(date ?? received)) } ?? 0
        } else {
            self.lifetime = nil
        }
    }
}
#endif
