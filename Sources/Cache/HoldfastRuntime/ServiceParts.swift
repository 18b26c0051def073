// SPDX-License-Identifier: Apache-2.0

import Holdfast
package import HoldfastCore
package import Logging
package import Metrics

/// The store, the tier and the bus that a URL stands for.
package struct ServiceParts {
    /// The store of the user's locks.
    let store: any LockStore
    /// The store of the locks that caches take, if it is another one.
    ///
    /// A Redis that evicts keys is refused for the user's locks. It is good enough for those of caches, because
    /// versions refuse the writes of a holder that has lost its lock.
    let cacheLockStore: (any LockStore)?
    private(set) var tier: (any CacheTier)?
    private(set) var bus: (any CacheBus)?
    /// The store of a second URL, as a store of locks.
    private(set) var secondStore: (any LockStore)?
    var clock: any LeaseClock = ContinuousClock()

    package init(
        store: any LockStore,
        cacheLockStore: (any LockStore)? = nil,
        tier: (any CacheTier)?,
        bus: (any CacheBus)?
    ) {
        self.store = store
        self.cacheLockStore = cacheLockStore
        self.tier = tier
        self.bus = bus
    }

    /// Creates the parts of `memory:`.
    package init(inMemoryOn clock: any LeaseClock) {
        self.init(store: MemoryStore(clock: clock), tier: MemoryTier(clock: clock), bus: nil)
        self.clock = clock
    }

    /// Takes the tier and the bus of another store.
    package mutating func keepCaches(in other: ServiceParts) {
        self.tier = other.tier
        self.bus = other.bus
        self.secondStore = other.store
    }
}

extension HoldfastService {
    package convenience init(
        _ parts: ServiceParts,
        logger: Logger?,
        metrics: (any MetricsFactory)?,
        configuration: HoldfastConfiguration
    ) throws {
        var configuration = configuration
        configuration.observe(logger: logger, metrics: metrics, store: parts.store.capabilities.name)
        let locks = try LockService(
            store: parts.store,
            configuration: configuration.locks,
            observer: configuration.lockObserver,
            clock: parts.clock
        )
        let cacheLocks =
            try parts.cacheLockStore.map { try LockService(store: $0, configuration: configuration.locks) } ?? locks
        let caches = try CacheService(
            configuration: configuration.caches,
            tier: parts.tier,
            bus: parts.bus,
            locks: cacheLocks,
            observer: configuration.cacheObserver,
            clock: parts.clock
        )
        self.init(
            locks: locks,
            caches: caches,
            cacheLocks: cacheLocks,
            secondLocks: try parts.secondStore.map { try LockService(store: $0, configuration: configuration.locks) },
            logsFailures: configuration.logsFailures
        )
    }
}
