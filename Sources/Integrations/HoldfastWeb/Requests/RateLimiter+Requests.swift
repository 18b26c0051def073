// SPDX-License-Identifier: Apache-2.0

#if Hummingbird || Vapor
package import HTTPTypes
package import Holdfast
import HoldfastCore

extension RateLimiter {
    /// Counts a request, and returns the headers for its response.
    ///
    /// - Parameters:
    ///   - key: The key of the request, of which the store gets a hash.
    ///   - number: The number of this limit among those of the request, from 1.
    /// - Returns: The headers `RateLimit` and `RateLimit-Policy`.
    /// - Throws: ``Rejection`` with status 429, or `LockError` if the store fails.
    package func admitRequest(of key: String, asLimit number: Int) async throws -> HTTPFields {
        let decision = try await self.tryAcquire(for: Credentials.digest(of: [key]))
        let fields = decision.headers(policy: number == 1 ? "key" : "key-\(number)", of: self.limit)
        guard decision.isAllowed else {
            let message = "too many requests; try again in \(decision.pauseSeconds) s"
            throw Rejection(.tooManyRequests, fields: fields, message: message)
        }
        return fields
    }
}
#endif
