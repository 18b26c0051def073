// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Invalidates a shared cache for all its processes, unless another one has the ``ReaderLease``.
///
/// - A position is stored only after the tier has all invalidations before it, and the bus has sent them.
/// - A new reader goes on from the stored position. A process that was cut off therefore drops what it could not
///   deliver when it finds another reader.
/// - A reader that finds another position than it has stored begins anew too, because a restore undoes invalidations.
/// - What the tier may lack meanwhile, or after a start, is this process's ``FeedBacklog``.
final class ElectedReader: Sendable {
    /// What the election tells the task that reads.
    private struct Election {
        var lease: ReaderLease
        var isWon: Bool
        var hasReachedTier: Bool
    }

    private struct State {
        var election: Election?
        var isReading = false
        /// The changes that wait, so that a slow tier delays no other cache.
        var inbox: FeedBatch
        /// The changes that have met an outage.
        var undelivered = TableChanges()
        /// The position up to which this process has invalidated; `nil` while it does not read.
        var position: FeedPosition?
        /// The lease's count of foreign positions when this process took its role.
        var foreignPositions = 0
        /// Whether the tier has refused invalidations, which the recovery of the cache repeats.
        var awaitsRecovery = false
        /// Since when a call is in flight; a server without a timeout may never answer it.
        var sentAt: ContinuousClock.Instant?
    }

    /// How often the lease is renewed or read, and how often while changes are undelivered.
    private static let interval: Duration = .seconds(1)
    private static let retryInterval: Duration = .milliseconds(200)
    /// How many new positions another reader stores until one is from after the first look at its record.
    private static let advancesToCatchUp = 3
    /// How long a renewal waits for the bus.
    private static let busTimeout: Duration = .milliseconds(500)

    let cache: CacheCore
    private let tierClient: TierClient
    private let bus: BusPort
    private let follower: ChangeLogFollower
    private let state: Mutex<State>
    private let news = Wakeup()
    private let earlyElection = Wakeup()

    /// Returns `nil` if the processes of a cache cannot rely on one of them.
    ///
    /// That takes a bus, and one tier for all in which Holdfast may keep a record.
    init?(of cache: CacheCore, at position: FeedPosition, in follower: ChangeLogFollower) {
        guard let tierClient = cache.tierClient, let bus = tierClient.bus,
            !tierClient.hasForeignKeys
        else { return nil }
        self.cache = cache
        self.tierClient = tierClient
        self.bus = bus
        self.follower = follower
        self.state = Mutex(State(inbox: FeedBatch(upTo: position)))
    }

    /// Whether this process reads for the cache.
    var isReading: Bool { self.state.withLock { $0.isReading } }

    private var id: String { self.follower.invalidator.id }
    private var tags: TableTags { self.follower.invalidator.tags }
    private var clock: any LeaseClock { self.follower.clock }
    private var step: FeedHealth.Step { .tier(of: ObjectIdentifier(self)) }

    /// Takes part until the task is cancelled or the feed fails, and then hands over.
    func run() async throws {
        let lease = ReaderLease(for: self.id, in: self.tierClient.tier, clock: self.clock)
        defer { self.follower.health.finish(self.step) }
        // The service runs the tier.
        while !self.cache.service.isRunning, !lease.isWon {
            try await self.clock.sleep(for: self.follower.log.pollInterval)
        }
        // Side by side, so that with a slow tier no change waits for a renewal, and no renewal for changes.
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask { await self.resign(from: self.holdElections(for: lease)) }
            try await self.followElections()
        }
    }

    // MARK: - Reading

    /// Takes the next changes, which memory follows at once if this process reads.
    func add(_ batch: FeedBatch) {
        var batch = batch
        batch.changes = self.cache.followed.narrowing(batch.changes, tags: self.tags)
        let isReading = self.state.withLock { state in
            state.inbox.position = batch.position
            if state.isReading { state.inbox.changes.formUnion(batch.changes) }
            return state.isReading
        }
        guard isReading, !batch.changes.isEmpty else { return }
        self.invalidateInMemory(self.tags.invalidated(by: batch.changes))
        self.news.wake(.signal)
    }

    private func invalidateInMemory(_ tags: Set<String>) {
        for tag in tags {
            self.cache.invalidate(.tag(tag), generation: .max, from: .suspicion)
        }
    }

    private func followElections() async throws {
        // The advances of other readers when this process took its role, and at its last look.
        var advances: ClosedRange<Int>?
        while await !self.news.wait().contains(.cancelled) {
            let election = self.state.withLock { $0.election.take() }
            let mayRetry = election?.isWon == true && election?.hasReachedTier == true
            // The stored position tells what a restored tier lacks, or what a process that has started during an outage
            // could not know.
            let beginsAnew =
                mayRetry
                && self.state.withLock { state in
                    state.undelivered.mayBeIncomplete || state.foreignPositions != election?.lease.foreignPositions
                }
            // A process that has lost the election still sends what it has read, which its successor would do later.
            if self.isReading, !beginsAnew { await self.deliverInbox(retrying: mayRetry) }
            guard let election else { continue }
            let latest = election.lease.foreignPositions
            guard let known = advances, election.isWon == self.isReading, !beginsAnew else {
                advances = latest...latest
                try await self.takeRole(by: election)
                continue
            }
            guard !election.isWon, latest > known.upperBound else { continue }
            advances = known.lowerBound...latest
            if latest - known.lowerBound >= Self.advancesToCatchUp { self.tierClient.feeds[self.id] = nil }
            try await self.narrowBacklog(toChangesAfter: election.lease.record.position)
        }
        throw CancellationError()
    }

    /// Reads what was committed since the stored position; the reader delivers it, and any other process hides it.
    private func takeRole(by election: Election) async throws {
        // The inbox is opened first, so that it has all that the read below does not.
        self.state.withLock { state in
            state.isReading = election.isWon
            state.inbox.changes = TableChanges()
            state.undelivered = TableChanges()
            state.position = nil
            state.foreignPositions = election.lease.foreignPositions
            state.sentAt = election.isWon ? self.clock.now : nil
        }
        let position = election.lease.record.position
        self.follower.health.begin(self.step)
        guard election.isWon else { return try await self.narrowBacklog(toChangesAfter: position) }
        let batch = try await self.follower.read(after: position)
        guard election.hasReachedTier else { return self.keep(batch) }
        // A process that starts now needs a position.
        if await self.deliver(batch) { self.earlyElection.wake(.signal) }
    }

    private func narrowBacklog(toChangesAfter position: FeedPosition?) async throws {
        if var backlog = self.tierClient.feeds[self.id] {
            backlog.tags = self.tags.invalidated(by: try await self.follower.log.read(after: position).changes)
            self.tierClient.feeds[self.id] = backlog.tags.isEmpty ? nil : backlog
        }
        self.follower.health.finish(self.step)
    }

    private func deliverInbox(retrying: Bool) async {
        var batch = self.state.withLock { exchange(&$0.inbox, with: FeedBatch(upTo: $0.inbox.position)) }
        let new = batch.changes
        if retrying {
            batch.changes.formUnion(self.state.withLock { $0.undelivered }, limit: CacheLimits.maximumPendingScopes)
        }
        guard await !self.deliver(batch, includesUndelivered: retrying) else { return }
        // The bus can be on another server.
        for tag in self.tags.invalidated(by: new) {
            self.tierClient.publish(.invalidated(.tag(tag), generation: .max))
        }
    }

    /// Sends changes to the tier, and returns `false` after an outage.
    private func deliver(_ batch: FeedBatch, includesUndelivered: Bool = false) async -> Bool {
        let scopes = self.tags.invalidated(by: batch.changes).map(InvalidationScope.tag)
        self.follower.health.begin(self.step)
        guard await self.tierClient.tier.tier.forEachBatch(of: scopes, send: self.send) else {
            self.keep(batch)
            return false
        }
        let hasCaughtUp = self.state.withLock { state in
            if includesUndelivered { state.undelivered = TableChanges() }
            if state.undelivered.isEmpty { state.position = batch.position }
            state.sentAt = nil
            return state.undelivered.isEmpty
        }
        if hasCaughtUp {
            self.tierClient.feeds[self.id] = nil
            self.follower.health.finish(self.step)
        }
        return true
    }

    /// Keeps changes until the tier is back, and hides their entries meanwhile.
    private func keep(_ batch: FeedBatch) {
        let undelivered = self.state.withLock { state in
            state.undelivered.formUnion(batch.changes, limit: CacheLimits.maximumPendingScopes)
            state.sentAt = nil
            return state.undelivered
        }
        self.tierClient.feeds[self.id] = FeedBacklog(tags: self.tags.invalidated(by: undelivered), time: .max)
        self.invalidateInMemory(self.tags.invalidated(by: batch.changes))
    }

    @Sendable private func send(_ scopes: [InvalidationScope]) async -> Bool {
        self.state.withLock { $0.sentAt = self.clock.now }
        var change = TierChange(self.cache, tierClient: self.tierClient)
        change.onFailure = .ignore
        do {
            _ = try await self.cache.calls.counting(.change) { try await change.invalidate(scopes) }
        } catch {
            if (error as? CacheError)?.isTierOutage == true || Task.isCancelled { return false }
            change.onFailure = .remove
            for scope in scopes {
                change.commit(.invalidated(scope, generation: .max), of: nil, failure: error)
            }
            self.state.withLock { $0.awaitsRecovery = true }
        }
        return true
    }

    // MARK: - The election

    private var key: String {
        let feed = FNV1a.hash("\(self.state.withLock { $0.inbox.position.source })\n\(self.tags.anyChange)".utf8)
        return "feed/\(self.cache.name)/\(String(feed, radix: 16))"
    }

    private func holdElections(for lease: ReaderLease) async -> ReaderLease {
        var lease = lease
        while !Task.isCancelled {
            let start = self.cache.now
            var hasReachedTier = true
            do {
                try await self.campaign(for: &lease)
            } catch {
                // The tier reports its own failure, and without it the time decides.
                hasReachedTier = (error as? CacheError)?.isTierOutage != true
            }
            let election = Election(lease: lease, isWon: lease.isWon, hasReachedTier: hasReachedTier)
            let pause = self.state.withLock { state in
                state.election = election
                return state.undelivered.isEmpty ? Self.interval : Self.retryInterval
            }
            self.news.wake(.signal)
            // The pause counts from the start, or the round trips to a slow tier would add up to more than the lease.
            // It ends at a multiple of itself, so that a tier can send the calls of all caches together.
            let now = self.cache.now
            let end = hasReachedTier ? (start / pause.nanoseconds + 1) * pause.nanoseconds : now.after(pause)
            let next = self.clock.now + .nanoseconds(end - now)
            _ = await self.earlyElection.wait(until: election.isWon ? next : min(next, lease.end), on: self.clock)
        }
        return lease
    }

    /// Follows the lease of another process, or else takes or renews it.
    private func campaign(for lease: inout ReaderLease) async throws {
        // After a refused write, the second read shows who has won.
        for _ in 0..<2 {
            try await lease.read(at: self.key)
            let position = self.position(for: lease) ?? lease.record.position
            guard lease.isWon, try await self.hasDelivered() else { return }
            if try await lease.write(.init(reader: self.id, position: position), at: self.key) { return }
        }
    }

    /// The position that this process may store; `nil` until it has begun anew from the last foreign position.
    private func position(for lease: ReaderLease) -> FeedPosition? {
        self.state.withLock { $0.foreignPositions == lease.foreignPositions ? $0.position : nil }
    }

    /// Resigns in a task of the cache service, because this one is cancelled; if that fails, the lease ends by itself.
    private func resign(from lease: ReaderLease) async {
        guard lease.record.reader == self.id, !self.tierClient.tier.isDown, self.cache.service.isRunning else { return }
        let ended = Wakeup()
        let isAdded = self.cache.service.tasks.add {
            var lease = lease
            var position = self.position(for: lease)
            if (try? await self.hasDelivered()) != true { position = nil }
            _ = try? await lease.write(.init(reader: nil, position: position ?? lease.record.position), at: self.key)
            ended.wake(.finished)
        }
        if isAdded { _ = await ended.waitUncancelled() }
    }

    /// Returns whether the tier has all invalidations of this reader, the bus has sent them, and no call hangs.
    private func hasDelivered() async throws -> Bool {
        let readAt = self.follower.health.start(of: .source)
        let isBehind = self.state.withLock { state in
            state.awaitsRecovery = state.awaitsRecovery && self.tierClient.recovery.pending.count > 0
            let hangs = [state.sentAt, readAt].compactMap(\.self).contains {
                self.clock.now >= $0 + ReaderLease.duration
            }
            return state.awaitsRecovery || hangs || !state.undelivered.isEmpty
        }
        guard !isBehind else { return false }
        let queued = self.bus.removalCounts(of: self.cache.name).queued
        let deadline = self.clock.now + Self.busTimeout
        while self.bus.removalCounts(of: self.cache.name).sent < queued {
            guard self.clock.now < deadline else { return false }
            try await self.clock.sleep(for: .milliseconds(5))
        }
        return true
    }
}
