// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
package import HTTPTypes
package import HoldfastCore

extension RateLimitDecision {
    /// The whole seconds after which a refused request can succeed, or after which all permits are free.
    package var pauseSeconds: Int64 { Self.seconds(self.retryAfter ?? self.resetAfter) }

    /// Returns the headers `RateLimit` and `RateLimit-Policy`, and `Retry-After` if the request is refused.
    ///
    /// - Parameters:
    ///   - policy: What is limited, in ASCII without quotes, such as `client` or `key`.
    ///   - limit: The limit that led to the decision.
    /// - Returns: The headers.
    package func headers(policy: String, of limit: RateLimit) -> HTTPFields {
        var headers: HTTPFields = [
            .rateLimitPolicy: "\"\(policy)\";q=\(self.limit);w=\(Self.seconds(limit.interval * limit.capacity))",
            .rateLimit: "\"\(policy)\";r=\(self.remaining);t=\(self.pauseSeconds)",
        ]
        if !self.isAllowed { headers[.retryAfter] = "\(self.pauseSeconds)" }
        return headers
    }

    /// A duration in whole seconds, rounded up.
    private static func seconds(_ duration: Duration) -> Int64 { (duration.nanoseconds + 999_999_999) / 1_000_000_000 }
}

extension HTTPField.Name {
    fileprivate static let rateLimitPolicy = Self(valid: "RateLimit-Policy")
    fileprivate static let rateLimit = Self(valid: "RateLimit")
}
#endif
