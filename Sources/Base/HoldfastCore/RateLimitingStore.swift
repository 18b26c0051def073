// SPDX-License-Identifier: Apache-2.0

/// A store that keeps rate limits besides locks.
///
/// A limit and a lock with the same name are independent of each other.
public protocol RateLimitingStore: LockStore {
    /// Whether the store can keep rate limits; `true` by default.
    ///
    /// A store that forwards its calls to another one returns whether that one can.
    var limitsRates: Bool { get }

    /// Takes permits of a name, if enough are free.
    ///
    /// Follows the rule of ``RateLimit/take(_:at:arrival:)`` by the clock of the store. Takes one round trip. If a reply
    /// is lost and the store sends the request again, its permits can count twice.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to ``RateLimit/capacity``. With 0, the call only reads.
    ///   - resource: The name. All clients that use it share its permits.
    ///   - limit: The limit, which the store does not keep. A `RateLimiter` uses a name for one limit only.
    /// - Returns: The decision.
    /// - Throws: ``LockError``. It is then unknown whether the permits were taken, unless the code of the error states
    ///   that nothing was sent.
    func takePermits(
        _ permits: Int,
        of resource: Resource,
        within limit: RateLimit
    ) async throws -> RateLimitDecision
}

extension RateLimitingStore {
    /// Returns `true`.
    public var limitsRates: Bool { true }
}

extension LockStore {
    /// Returns the store with its functions for rate limits.
    ///
    /// - Throws: ``LockError`` with code ``LockError/Code/unsupported`` if it has none.
    package func limitingRates() throws(LockError) -> any RateLimitingStore {
        if let store = self as? any RateLimitingStore, store.limitsRates { return store }
        throw LockError(.unsupported, "the \(self.capabilities.name) store cannot limit rates")
    }
}
