// SPDX-License-Identifier: Apache-2.0

public import Holdfast
public import HoldfastCache
public import HoldfastCore

/// Shows and changes the caches in a tier for operators, without knowing the types of their values.
///
/// ```swift
/// let caches = CacheOperator(tier: try RedisCacheTier(redis), bus: RedisCacheBus(redis))
/// ```
///
/// Give it to the routes of a server. It asks the processes that share the tier for their statistics
/// (``CacheServiceConfiguration/answersOperators``), and tells them of its changes. It has no task of its own: each call
/// does a bounded amount of work, callers share what they ask at the same time, and nothing is sent while nobody calls.
public final class CacheOperator: Sendable {
    package let tier: any CacheTier
    package let bus: (any CacheBus)?
    package let locks: LockService?
    package let encryption: (any CacheEncryption)?
    package let clock: any LeaseClock

    /// Creates an operator, which shows values that are JSON and not compressed.
    ///
    /// Nothing is sent. It runs neither the tier nor the bus; a ``CacheService`` with the same ones does.
    ///
    /// - Parameters:
    ///   - tier: The tier of the services.
    ///   - bus: Their bus. Without it, they notice changes at their next check of the tier, and requests only if they have no bus either.
    ///   - locks: Their lock service, which shows who loads a key.
    ///   - encryption: The keys of their encrypted caches, which it needs to find a key or a tag. It shows no encrypted value.
    ///   - clock: The clock of intervals; replace it in tests.
    public init(
        tier: any CacheTier,
        bus: (any CacheBus)? = nil,
        locks: LockService? = nil,
        encryption: (any CacheEncryption)? = nil,
        clock: any LeaseClock = ContinuousClock()
    ) {
        self.tier = tier
        self.bus = bus
        self.locks = locks
        self.encryption = encryption
        self.clock = clock
    }
}
