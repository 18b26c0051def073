// SPDX-License-Identifier: Apache-2.0

public import Holdfast

/// The settings and observers of a service that is created from a URL.
public struct HoldfastConfiguration: Sendable {
    /// Leases, safety margins and timeouts of locks.
    public var locks: LockServiceConfiguration
    /// Limits and intervals of caches.
    public var caches: CacheServiceConfiguration
    /// Receives the events of locks and scheduled jobs.
    public var lockObserver: (any LockObserver)?
    /// Receives the events and reports of caches.
    public var cacheObserver: (any CacheObserver)?
    /// Whether a service without a logger writes failures to standard error, at a bounded rate; on by default.
    public var logsFailures = true

    /// Creates a configuration.
    ///
    /// - Parameters:
    ///   - locks: Leases, safety margins and timeouts of locks.
    ///   - caches: Limits and intervals of caches.
    ///   - lockObserver: Receives the events of locks and scheduled jobs.
    ///   - cacheObserver: Receives the events and reports of caches.
    public init(
        locks: LockServiceConfiguration = LockServiceConfiguration(),
        caches: CacheServiceConfiguration = CacheServiceConfiguration(),
        lockObserver: (any LockObserver)? = nil,
        cacheObserver: (any CacheObserver)? = nil
    ) {
        self.locks = locks
        self.caches = caches
        self.lockObserver = lockObserver
        self.cacheObserver = cacheObserver
    }
}
