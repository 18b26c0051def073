// SPDX-License-Identifier: Apache-2.0

public import HoldfastCore

#if ServiceLifecycle
public import ServiceLifecycle
#endif

/// Follows a ``ChangeFeed`` and invalidates cache entries that are made from changed tables.
///
/// ```swift
/// let invalidator = ChangeFeedInvalidator(ProductFeed(broker: broker), invalidating: [products])
/// group.addTask { await invalidator.run() }
/// ```
///
/// `HoldfastService.follow(_:invalidating:tags:)` runs one as a part of a service. While the feed does not work or is
/// more than 10 s behind, the services of its caches report ``CachePart/feed``.
///
/// An entry follows the tables or rows whose ``TableTags`` it has; without a tag of a followed table, it follows them all.
/// When the feed begins, and after each interruption, all entries are invalidated, because changes may have been missed.
///
/// A `PostgresChangeFeed` goes on from its position instead, so caches keep their entries unless changes were lost. The
/// processes of a shared cache elect one that invalidates for all, and store that position.
///
/// Otherwise, while 128 invalidations of a shared cache wait for a tier that works, a change of a row invalidates all rows of its table.
public struct ChangeFeedInvalidator<Feed: ChangeFeed>: Sendable {
    private let feed: Feed
    private let invalidator: TableInvalidator
    private let clock: any LeaseClock
    private let onInterruption: @Sendable ((any Error)?) -> Void

    /// The pauses between attempts to subscribe; short where an attempt invalidates no shared entries.
    private var pauses: RetrySchedule {
        RetrySchedule(
            base: .milliseconds(100),
            cap: self.feed is any ResumableChangeFeed ? .milliseconds(500) : .seconds(10)
        )
    }

    /// Creates an invalidator.
    ///
    /// Nothing runs before ``run()``. Until that has caught up, shared caches use no older entries with tags of tables.
    ///
    /// - Parameters:
    ///   - feed: The changes.
    ///   - caches: The caches, each a `Cache` or a `SharedCache`.
    ///   - tags: The tags of their entries.
    ///   - clock: The clock of all pauses; replace it in tests.
    ///   - onInterruption: Called when the feed fails, has lost changes, or ends without an error. Until it works again,
    ///     changes are not noticed.
    public init(
        _ feed: Feed,
        invalidating caches: [any TaggedCache],
        tags: TableTags = TableTags(),
        clock: any LeaseClock = ContinuousClock(),
        onInterruption: @escaping @Sendable ((any Error)?) -> Void = { _ in }
    ) {
        self.init(
            feed,
            invalidator: TableInvalidator(
                caches,
                following: (feed as? any ResumableChangeFeed)?.tables ?? [],
                tags: tags
            ),
            clock: clock,
            onInterruption: onInterruption
        )
        self.invalidator.distrustOlderEntries(until: feed as? any ResumableChangeFeed)
    }

    /// Creates an invalidator that shares its waiting invalidations with other sources of changes.
    package init(
        _ feed: Feed,
        invalidator: TableInvalidator,
        clock: any LeaseClock,
        onInterruption: @escaping @Sendable ((any Error)?) -> Void
    ) {
        self.feed = feed
        self.invalidator = invalidator
        self.clock = clock
        self.onInterruption = onInterruption
    }

    /// Follows the feed until the task is cancelled.
    ///
    /// Subscribes again after an interruption, with pauses of 100 ms to 10 s, and of at most 500 ms with PostgreSQL.
    public func run() async {
        #if ServiceLifecycle
        await cancelWhenGracefulShutdown { await self.follow() }
        #else
        await self.follow()
        #endif
    }

    package func follow() async {
        let health = FeedHealth(clock: self.clock)
        self.invalidator.report(health)
        defer { self.invalidator.report(nil) }
        let progress = ChangeLogFollower.Progress()
        repeat {
            try? await self.pauses.retrying(
                sleep: { try await self.clock.sleep(for: $0) },
                { try await self.followOnce(after: progress, reportingTo: health) }
            )
        } while (try? await self.clock.sleep(for: self.pauses.base)) != nil
    }

    /// Follows one subscription, and throws if the feed has not worked.
    private func followOnce(after progress: ChangeLogFollower.Progress, reportingTo health: FeedHealth) async throws {
        health.begin(.source)
        var (hasWorked, failure): (Bool, (any Error)?) = (false, nil)
        do {
            // A feed of tables that seldom change has worked too.
            var start: ContinuousClock.Instant?
            defer { if let start, start.duration(to: self.clock.now) >= .seconds(1) { hasWorked = true } }
            if let log = try await (self.feed as? any ResumableChangeFeed)?.openLog() {
                let position = try await log.poll(after: nil).position
                start = self.clock.now
                health.report(nil)
                try await ChangeLogFollower(
                    log: log,
                    invalidator: self.invalidator,
                    onInterruption: self.onInterruption,
                    health: health,
                    progress: progress,
                    clock: self.clock
                ).run(from: position)
            } else {
                let changes = try await self.feed.changes()
                start = self.clock.now
                health.report(nil)
                self.invalidator.catchUp()
                health.finish(.source)
                for try await change in changes {
                    hasWorked = true
                    self.invalidator.invalidate(change)
                }
            }
        } catch {
            failure = error
        }
        try Task.checkCancellation()
        let reason = failure ?? CacheError(.tierUnavailable, "the change feed has ended")
        health.begin(.source)
        health.report(reason)
        for cache in self.invalidator.ownCaches { cache.feeds.stopWaiting(for: self.invalidator.id) }
        self.onInterruption(failure)
        if !hasWorked { throw reason }
    }
}

#if ServiceLifecycle
extension ChangeFeedInvalidator: Service {}
#endif
