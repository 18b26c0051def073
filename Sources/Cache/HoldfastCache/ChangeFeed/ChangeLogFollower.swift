// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// One subscription to a ``ResumableChangeFeed``: polls once for all caches of this process.
///
/// A shared cache gets the changes through its ``ElectedReader``, and any other one directly.
struct ChangeLogFollower: Sendable {
    /// The pause between two reads while other processes read for all caches.
    private static let standbyInterval: Duration = .seconds(1)
    /// The pause between two steps that keep the tables watched.
    private static let watchInterval: Duration = .milliseconds(200)

    /// Names this process in elections; it outlasts the subscription, so that a reader never waits for its own lease.
    let id: String
    let log: any ChangeLog
    let invalidator: TableInvalidator
    let onInterruption: @Sendable ((any Error)?) -> Void
    let clock = ContinuousClock()

    /// Follows the log from a position, until it fails or the task is cancelled.
    func run(from start: FeedPosition) async throws {
        let inboxes = self.invalidator.caches.compactMap { cache in
            (cache as? any TieredCache).flatMap { FeedInbox(of: $0, at: start) }
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for inbox in inboxes {
                group.addTask { try await ElectedReader(of: inbox, in: self).run() }
            }
            group.addTask { try await self.poll(from: start, for: inboxes) }
            group.addTask { try await self.keepWatching() }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// Reads the log, and reports a loss.
    func read(after position: FeedPosition?) async throws -> FeedBatch {
        let batch = try await self.log.read(after: position)
        if let loss = batch.loss { self.onInterruption(loss) }
        return batch
    }

    /// Runs beside the reads, so that one table does not delay the changes of the others.
    private func keepWatching() async throws {
        var reported: String?
        while true {
            try await self.clock.sleep(for: Self.watchInterval)
            let failure = try await self.log.watchTables()
            guard failure?.message != reported else { continue }
            reported = failure?.message
            self.invalidator.report(failure: failure)
            if let failure { self.onInterruption(failure) }
        }
    }

    private func poll(from start: FeedPosition, for inboxes: [FeedInbox]) async throws {
        let elected: [any TaggedCache] = inboxes.map(\.cache)
        let readsForItself = elected.isEmpty || elected.count < self.invalidator.caches.count
        // What was committed before the subscription.
        self.invalidator.invalidate(.unknown, except: elected)
        var (position, readAt) = (start, self.clock.now)
        while true {
            try await self.clock.sleep(for: self.log.pollInterval)
            guard readsForItself || inboxes.contains(where: \.isOpen) || self.clock.now >= readAt + Self.standbyInterval
            else { continue }
            let batch = try await self.read(after: position)
            (position, readAt) = (batch.position, self.clock.now)
            for inbox in inboxes { inbox.add(batch, tags: self.invalidator.tags) }
            self.invalidator.invalidate(batch.changes, except: elected)
        }
    }
}
