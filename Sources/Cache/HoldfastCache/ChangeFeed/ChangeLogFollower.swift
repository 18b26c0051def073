// SPDX-License-Identifier: Apache-2.0

import HoldfastCore
import Synchronization

/// One subscription to a ``ResumableChangeFeed``: polls once for all its caches.
///
/// A shared cache gets the changes through its ``ElectedReader``, and any other one directly.
struct ChangeLogFollower: Sendable {
    /// The position up to which this process has invalidated the caches without an elected reader; it outlasts a subscription.
    final class Progress: Sendable {
        fileprivate let position = Mutex<FeedPosition?>(nil)
    }

    /// The pause between two reads while other processes read for all caches.
    private static let standbyInterval: Duration = .seconds(1)
    /// The pause between two steps that keep the tables watched.
    private static let watchInterval: Duration = .milliseconds(200)

    let log: any ChangeLog
    let invalidator: TableInvalidator
    let onInterruption: @Sendable ((any Error)?) -> Void
    let health: FeedHealth
    let progress: Progress
    let clock: any LeaseClock

    /// Follows the log from a position, until it fails or the task is cancelled.
    func run(from start: FeedPosition) async throws {
        let readers = self.invalidator.ownCaches.compactMap { ElectedReader(of: $0, at: start, in: self) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            for reader in readers {
                group.addTask { try await reader.run() }
            }
            group.addTask { try await self.poll(from: start, for: readers) }
            group.addTask { try await self.keepWatching() }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// Reads the log, and reports a loss.
    func read(after position: FeedPosition?) async throws -> FeedBatch {
        self.reportingLoss(of: try await self.log.read(after: position))
    }

    private func reportingLoss(of batch: FeedBatch) -> FeedBatch {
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
            self.health.report(failure)
            if let failure { self.onInterruption(failure) }
        }
    }

    private func poll(from start: FeedPosition, for readers: [ElectedReader]) async throws {
        let elected = readers.map(\.cache)
        let readsForItself = elected.isEmpty || elected.count < self.invalidator.cacheCount
        var missed = TableChanges.unknown
        if readsForItself, let last = self.progress.position.withLock({ $0 }), last.source == start.source {
            missed = try await self.read(after: last).changes
        }
        self.invalidator.catchUp(with: missed, except: elected)
        var position = start
        var nextRead = self.clock.now + Self.standbyInterval
        while true {
            self.progress.position.withLock { [position] in $0 = position }
            self.health.finish(.source)
            while !readsForItself, !readers.contains(where: \.isReading), self.clock.now < nextRead {
                try await self.clock.sleep(for: self.log.pollInterval)
            }
            self.health.begin(.source, after: self.log.pollInterval)
            let batch = self.reportingLoss(of: try await self.log.poll(after: position))
            position = batch.position
            nextRead = self.clock.now + Self.standbyInterval
            for reader in readers { reader.add(batch) }
            self.invalidator.invalidate(batch.changes, except: elected)
        }
    }
}
