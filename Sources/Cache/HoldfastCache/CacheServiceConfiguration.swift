// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Limits and intervals of a cache service.
public struct CacheServiceConfiguration: Sendable {
    /// The maximum number of loaders that run at a time, over all caches.
    ///
    /// 4096 by default.
    ///
    /// Further loads return a stale value, or fail with ``CacheError/Code/bulkheadFull``. A loader of several keys
    /// counts once, and a cancelled one only if it still runs a second later. Reads of the tier and waits for other
    /// processes do not count.
    public var maximumLoads = 4096
    /// The maximum number of abandoned loaders that still run, for each cache.
    ///
    /// 64 by default.
    ///
    /// A loader that ignores cancellation cannot be stopped. It counts after its hard timeout, or one second after its
    /// last caller has left. A loader of several keys counts once.
    public var maximumAbandoned = 64
    /// The maximum number of abandoned loaders that still run, for each key; they count as for ``maximumAbandoned``.
    ///
    /// 2 by default.
    public var maximumAbandonedPerKey = 2
    /// How long a caller waits for ``CacheService/run()`` to start.
    ///
    /// 10 s by default.
    ///
    /// After this time the caller gets ``CacheError/Code/notRunning``. A bus also has this time for its first
    /// connection, before the observer is told that it does not work.
    public var startupTimeout: Duration = .seconds(10)
    /// How long a graceful shutdown waits for loads, writes, removals and messages in progress.
    ///
    /// 10 s by default.
    public var drainTimeout: Duration = .seconds(10)
    /// Whether the lock service guards the loads of shared caches, instead of the tier; each cache can overrule that.
    ///
    /// `false` by default: a load is claimed beside its entry, and costs the lock store nothing.
    ///
    /// With `true`, a load takes the lock `cache/NAME/KEY`, and its loader gets the fencing token of the lock store. A
    /// miss then takes about five round trips instead of two. Processes with different settings each load a key once.
    public var guardsLoadsWithLocks = false
    /// How calls of the shared tier are retried.
    public var tierRetries = RetryPolicy()
    /// How often expired entries are removed.
    ///
    /// 1 s by default.
    public var sweepInterval: Duration = .seconds(1)

    /// How long shared caches with a bus serve an entry from memory before they check it against the tier; `nil` for no
    /// limit.
    ///
    /// 60 s by default, rounded up to ``sweepInterval``.
    ///
    /// It limits the effect of a lost message that nobody can notice, such as that of a process that was killed. On Redis
    /// and PostgreSQL, the versions of up to 100,000 entries of each cache are compared in the background. For any other
    /// entry, the next use costs one read of the tier, or a load if the tier does not have it.
    ///
    /// Without a bus, and while it is down, the first use of an entry after each ``sweepInterval`` reads the tier. Without
    /// a bus, `nil` turns that off too.
    public var revalidationInterval: Duration? = .seconds(60)
    /// How often an observer gets a report, rounded up to ``sweepInterval``.
    ///
    /// 10 s by default.
    public var reportInterval: Duration = .seconds(10)
    /// Whether the service tells operators its statistics, hot keys, dead letters and profiles through the tier.
    ///
    /// `true` by default.
    ///
    /// The service stores a report in the tier every 10 s, so that operators notice a crash, and every 2 s while
    /// `holdfast top`, `holdfast profile` or a ``CacheOperator`` asks. A tier of your own type gets calls only then, if a
    /// bus announces the request. Errors are reported as ``CachePart/reports``.
    public var answersOperators = true

    /// Creates a configuration with default values.
    public init() {}

    /// Validates the settings.
    ///
    /// - Throws: ``CacheError`` with code ``CacheError/Code/invalidArgument``.
    func validate() throws(CacheError) {
        guard self.maximumLoads > 0, self.maximumAbandoned > 0, self.maximumAbandonedPerKey > 0 else {
            throw CacheError(
                .invalidArgument,
                "maximumLoads, maximumAbandoned and maximumAbandonedPerKey must be above zero"
            )
        }
        let limits = Duration.zero...Duration.seconds(24 * 60 * 60)
        guard limits.contains(self.startupTimeout), limits.contains(self.drainTimeout) else {
            throw CacheError(.invalidArgument, "startupTimeout and drainTimeout must be from zero to a day")
        }
        guard self.sweepInterval >= .milliseconds(10), self.sweepInterval <= .seconds(60 * 60) else {
            throw CacheError(.invalidArgument, "sweepInterval must be from 10 ms to an hour")
        }
        try self.tierRetries.validate()
        guard self.revalidationInterval.map({ $0 > .zero }) ?? true else {
            throw CacheError(.invalidArgument, "revalidationInterval must be above zero, or nil")
        }
        guard self.reportInterval > .zero, self.reportInterval <= .seconds(24 * 60 * 60) else {
            throw CacheError(.invalidArgument, "reportInterval must be above zero and at most a day")
        }
    }
}
