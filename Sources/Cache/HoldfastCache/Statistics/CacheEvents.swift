// SPDX-License-Identifier: Apache-2.0

/// An event of a cache.
///
/// Hits are not reported as events.
public enum CacheEvent: Sendable {
    /// Why a stale value was served.
    public enum StaleReason: String, Sendable {
        /// It has expired, and is being loaded in the background.
        case revalidating
        /// The load failed.
        case error
        /// The load took longer than the soft timeout.
        case late
        /// The key is backing off, because its last load failed a moment ago.
        case resting
        /// Too many loads were in progress.
        case bulkhead
        /// The lock service was down.
        case lockOutage
        /// Messages may have been lost, and the shared tier was down.
        case tierOutage
    }

    /// A loader returned a value, or reported that there is none.
    case loaded(cache: String, duration: Duration, isBackground: Bool)
    /// A loader threw an error.
    case loadFailed(cache: String, duration: Duration, error: any Error)
    /// A load was abandoned.
    ///
    /// Its loader may still run.
    case loadAbandoned(cache: String)
    /// A loaded value was not stored, because it was invalidated during the load.
    case loadSuperseded(cache: String)
    /// A stale value was served.
    case staleServed(cache: String, reason: StaleReason)
    /// A load or a write ran without the lock that one process should have.
    case unlockedFill(cache: String, error: any Error)
    /// A call of the shared tier failed.
    case tierFailed(cache: String, error: any Error)
    /// The circuit breaker of the shared tier opened, after several failures.
    case tierOutage(tier: String, error: any Error)
    /// The entry in the shared tier cannot be read by this program.
    ///
    /// It counts as a miss.
    case unreadable(cache: String)
    /// A value was not written to the shared tier, because it is too large or cannot be encoded.
    case unshared(cache: String)
    /// An invalidation did not reach the shared tier.
    ///
    /// This process has applied it.
    case invalidationFailed(cache: String, error: any Error)
    /// A step of a load or a change has ended, with or without an error.
    case timed(cache: String, step: CacheStep, duration: Duration)
    /// A load was rejected, because too many are in progress.
    case bulkheadFull(cache: String)
    /// A writer wrote changes to the source.
    case written(cache: String, count: Int, duration: Duration)
    /// A writer failed.
    ///
    /// The changes are retried, or become dead letters.
    case writeFailed(cache: String, count: Int, error: any Error)
    /// A change became a dead letter.
    case writeParked(cache: String, attempts: Int, error: any Error)
    /// A change is retried instead of becoming a dead letter, because there are too many.
    case deadLettersFull(cache: String)
    /// The service stopped with changes in the journal, which its next run writes.
    case writesLeft(cache: String, count: Int)
    /// An incomplete record at the end of a journal was cut off.
    case journalTorn(cache: String, bytes: Int)
    /// A journal has changes that this program cannot read.
    ///
    /// They stay there.
    case journalUnreadable(cache: String, count: Int)
    /// The journal cannot be written.
    ///
    /// It is tried again.
    case journalFailed(cache: String, error: any Error)
    /// The compaction of a journal failed.
    ///
    /// The journal works, and grows until a compaction succeeds.
    case journalNotShortened(cache: String, error: any Error)
}

/// Receives events and reports of caches.
public protocol CacheObserver: Sendable {
    /// Handles an event.
    ///
    /// Called on the thread of the event, outside of all locks; must return soon.
    func observe(_ event: CacheEvent)

    /// Handles a report.
    ///
    /// Called every ``CacheServiceConfiguration/reportInterval`` while the service runs, and once when it ends; must
    /// return soon.
    func report(_ report: CacheReport)

    /// Handles a stored value that is not used.
    ///
    /// Called on the thread of the read, outside of all locks; must return soon.
    func observe(_ rejected: RejectedValue)

    /// Handles a part of the service that has stopped working, or works again.
    ///
    /// Called within ``CacheServiceConfiguration/sweepInterval`` of the change; must return soon.
    func observe(_ change: CacheHealthChange)
}

/// An entry that this process does not use: one of a shared tier, or the result of another function with `@Cached`.
public struct RejectedValue: Sendable, Hashable {
    /// The name of the cache.
    public let cache: String
    /// The group of the key, if the cache has groups (``CacheConfiguration/group``).
    public let group: String?
    /// The reason.
    public let reason: ValueRejection
    /// The cause in words, such as `it was made by another codec (id 3)`.
    ///
    /// It never contains the key or the value.
    public let detail: String
}

extension CacheObserver {
    /// Ignores the value.
    public func observe(_ rejected: RejectedValue) {}

    /// Ignores the change.
    public func observe(_ change: CacheHealthChange) {}

    /// Ignores the report.
    public func report(_ report: CacheReport) {}
}
