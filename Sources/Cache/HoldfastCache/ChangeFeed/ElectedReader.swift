// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Invalidates a shared cache for all its processes, unless another one is seen to do that.
///
/// The lease and the position are one record in the tier. So exactly the processes that share the entries elect a reader,
/// and a tier that loses its data loses the position too. Two rules keep the cache correct:
///
/// - A position is stored only after the tier has all invalidations before it, and the bus has sent them.
/// - A process that sees no renewal for the time of the lease reads from the last stored position, even if it cannot
///   write the record. Two readers only cost a second invalidation.
struct ElectedReader {
    private struct Record: Codable {
        /// The reader; `nil` after it has resigned.
        var reader: String?
        var position: FeedPosition?
    }

    /// What the task of the election and the task that reads tell each other.
    private final class Exchange: Sendable {
        struct Election {
            var isWon = false
            var storedPosition: FeedPosition?
        }

        struct Progress {
            /// The position up to which this process has invalidated; `nil` while it does not read.
            var position: FeedPosition?
            /// Whether some of those invalidations were left to the recovery of the cache.
            var awaitsRecovery = false
            /// Since when invalidations are in flight; a tier without a timeout may never answer them.
            var sentAt: ContinuousClock.Instant?
        }

        let election = Mutex(Election())
        let progress = Mutex(Progress())
    }

    private static let lease: Duration = .seconds(3)
    /// How often the reader renews the record, and the others read it.
    private static let interval: Duration = .seconds(1)
    /// How long a record outlasts its last reader.
    private static let recordLife: Duration = .seconds(7 * 24 * 60 * 60)
    /// The number of tags from which whole tables are invalidated.
    private static let maximumTags = CacheLimits.maximumPendingScopes
    /// How long a renewal waits for the bus.
    private static let busTimeout: Duration = .milliseconds(500)

    private let inbox: FeedInbox
    private let follower: ChangeLogFollower
    /// The record as it was last read or written.
    private var stored: (record: Record, version: UInt64)?
    /// Until when another process is relied on.
    private var leaseEnd: ContinuousClock.Instant
    private let exchange = Exchange()

    init(of inbox: FeedInbox, in follower: ChangeLogFollower) {
        (self.inbox, self.follower, self.leaseEnd) = (inbox, follower, follower.clock.now + Self.lease)
    }

    private var id: String { self.follower.id }
    private var now: ContinuousClock.Instant { self.follower.clock.now }
    private var position: FeedPosition? { self.exchange.progress.withLock { $0.position } }

    /// Takes part until the task is cancelled or the feed fails, and then hands over.
    func run() async throws {
        // The service runs the tier.
        while !self.inbox.cache.cacheService.isRunning, self.now < self.leaseEnd {
            try await self.follower.clock.sleep(for: self.follower.log.pollInterval)
        }
        // Side by side, so that with a slow tier no change waits for a renewal, and no renewal for changes.
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                var candidate = self
                await candidate.holdElections()
                await candidate.handOver()
            }
            try await self.readWhileElected()
        }
    }

    // MARK: - The election

    private mutating func holdElections() async {
        while !Task.isCancelled {
            // The tier reports its own failure, and without it the lease decides.
            try? await self.campaign()
            let election = Exchange.Election(
                isWon: self.now >= self.leaseEnd,
                storedPosition: self.stored?.record.position
            )
            self.exchange.election.withLock { $0 = election }
            self.inbox.wakeup.wake(.signal)
            let next = self.now + Self.interval
            try? await self.follower.clock.sleep(until: election.isWon ? next : min(next, self.leaseEnd))
        }
    }

    /// Resigns in a task of the cache service, because this one is cancelled.
    private func handOver() async {
        let (service, ended) = (self.inbox.cache.cacheService, Wakeup())
        let job: CacheService.Job = {
            var reader = self
            await reader.resign()
            ended.wake(.finished)
        }
        guard service.isRunning, service.tasks.add(job) else { return }
        _ = await ended.waitUncancelled()
    }

    /// Follows the lease of another process, or else takes or renews it.
    private mutating func campaign() async throws {
        // After a refused write, the second read shows who has won.
        for _ in 0..<2 {
            let record = try await self.readRecord()
            if let reader = record.reader, reader != self.id, self.now < self.leaseEnd { return }
            self.leaseEnd = self.now
            let position = self.position ?? record.position
            guard try await self.hasDelivered() else { return }
            if try await self.write(Record(reader: self.id, position: position)) { return }
        }
    }

    /// If this fails, the lease ends by itself.
    private mutating func resign() async {
        guard let record = self.stored?.record, record.reader == self.id, !self.inbox.tier.isDown else { return }
        var position = self.position
        if (try? await self.hasDelivered()) != true { position = nil }
        _ = try? await self.write(Record(reader: nil, position: position ?? record.position))
    }

    private var key: String {
        let feed = FNV1a.hash("\(self.inbox.source)\n\(self.follower.invalidator.tags.anyChange)".utf8)
        return "feed/\(self.inbox.cache.name)/\(String(feed, radix: 16))"
    }

    private mutating func readRecord() async throws -> Record {
        let key = self.key
        let reading = try await self.inbox.tier.probe {
            try await $0.read([key], in: ClaimRecords.namespace, for: .lookup)
        }
        let entry = reading.entries.first ?? .absent
        let record = entry.payload.flatMap { try? JSONCacheCodec<Record>().decode($0[...]) } ?? Record()
        if entry.version != self.stored?.version {
            // Some tiers know the age only to a second or two, so it counts only without an earlier read.
            self.leaseEnd = self.now + Self.lease - (self.stored == nil ? entry.age : .zero)
        }
        self.stored = (record, entry.version)
        return record
    }

    /// Replaces the record, and returns `false` if another process has changed it.
    private mutating func write(_ record: Record) async throws -> Bool {
        let write = TierWrite(
            key: self.key,
            payload: try JSONCacheCodec<Record>().encode(record),
            timeToLive: Self.recordLife,
            condition: .version(self.stored?.version ?? 0)
        )
        let replies = try await self.inbox.tier.probe {
            try await $0.write([write.expendable], in: ClaimRecords.namespace)
        }
        guard case .written(let version)? = replies.first else { return false }
        self.stored = (record, version)
        return true
    }

    // MARK: - Reading

    private func readWhileElected() async throws {
        while true {
            _ = await self.inbox.wakeup.wait()
            try Task.checkCancellation()
            // A process that has lost the election still sends what it has read, which its successor would do later.
            if self.inbox.isOpen { await self.invalidate(self.inbox.take()) }
            let election = self.exchange.election.withLock { $0 }
            guard election.isWon != self.inbox.isOpen else { continue }
            // The inbox is opened first, so that it has all that the read below does not.
            self.inbox.isOpen = election.isWon
            self.exchange.progress.withLock { $0.position = nil }
            if election.isWon { await self.invalidate(try await self.follower.read(after: election.storedPosition)) }
        }
    }

    /// Sends changes to the tier, and leaves to the recovery what fails.
    private func invalidate(_ batch: FeedBatch) async {
        let (cache, names) = (self.inbox.cache, self.follower.invalidator.tags)
        let tags = [batch.changes, batch.changes.ofWholeTables].lazy.map(names.invalidated)
            .first { $0.count <= Self.maximumTags }
        await self.inbox.tier.tier.forEachBatch(of: (tags ?? [names.anyChange]).map { .tag($0) }) { scopes in
            self.exchange.progress.withLock { $0.sentAt = self.now }
            do {
                try await cache.invalidate(batch: scopes)
            } catch {
                for scope in scopes { cache.invalidationRecovery.begin(scope) }
                self.exchange.progress.withLock { $0.awaitsRecovery = true }
            }
            return true
        }
        self.exchange.progress.withLock { progress in
            progress.position = batch.position
            progress.sentAt = nil
        }
    }

    /// Returns whether the tier has all invalidations of this reader, and the bus has sent them.
    private func hasDelivered() async throws -> Bool {
        let progress = self.exchange.progress.withLock { progress in
            progress.awaitsRecovery = progress.awaitsRecovery && self.inbox.cache.invalidationRecovery.pending.count > 0
            return progress
        }
        guard !progress.awaitsRecovery else { return false }
        if let sentAt = progress.sentAt, self.now >= sentAt + Self.lease { return false }
        let queued = self.inbox.bus.removalCounts(of: self.inbox.cache.name).queued
        let deadline = self.now + Self.busTimeout
        while self.inbox.bus.removalCounts(of: self.inbox.cache.name).sent < queued {
            guard self.now < deadline else { return false }
            try await self.follower.clock.sleep(for: .milliseconds(5))
        }
        return true
    }
}
