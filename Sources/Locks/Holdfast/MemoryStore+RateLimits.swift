// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore
import Synchronization

extension MemoryStore: RateLimitingStore {
    /// Takes permits of a rate limit; see ``RateLimitingStore/takePermits(_:of:within:)``.
    ///
    /// Makes no round trip.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to ``RateLimit/capacity``.
    ///   - resource: The name.
    ///   - limit: The limit.
    /// - Returns: The decision.
    /// - Throws: ``LockError`` when the number of permits is out of range.
    public func takePermits(
        _ permits: Int,
        of resource: Resource,
        within limit: RateLimit
    ) async throws -> RateLimitDecision {
        try limit.check(permits)
        return self.rateLimits.withLock { $0.take(permits, of: resource, within: limit, at: self.now()) }
    }
}
