// SPDX-License-Identifier: Apache-2.0

import Holdfast
import HoldfastCore
import Synchronization

/// Invalidations that a change feed may owe to the tier, so that this process does not use the entries that they concern.
struct FeedBacklog: Sendable {
    var tags: Set<String>
    /// Entries whose load began after this time are not concerned.
    var time: Int64

    /// Whether the backlog concerns an entry that was written at a time.
    func concerns(_ envelope: Envelope, writtenAt: Int64) -> Bool {
        !self.tags.isEmpty && writtenAt < self.time.after(nanoseconds: envelope.loadTime)
            && envelope.tags.contains { self.tags.contains($0) || $0 == CacheLimits.anyTag }
    }
}

/// The backlogs of the feeds that one shared cache follows.
final class FeedBacklogs: Sendable {
    /// What a read of the tier has to leave out.
    struct Snapshot: Sendable {
        fileprivate var backlogs: [String: FeedBacklog] = [:]
        /// Tags of programs of 0.4 that no feed invalidates.
        fileprivate var orphans: Set<String> = []
        fileprivate var time: Int64 = 0

        var hasUndelivered: Bool { self.backlogs.values.contains { !$0.tags.isEmpty } }

        func hides(_ envelope: Envelope, age: Duration) -> Bool {
            self.backlogs.values.contains { $0.concerns(envelope, writtenAt: self.time - age.nanoseconds) }
                || envelope.tags.contains(where: self.orphans.contains)
        }
    }

    private struct State {
        var snapshot = Snapshot()
        /// The feeds that will soon know what was changed before the start, and the reads that wait for them.
        var awaited: Set<String> = []
        var waiters: [Wakeup] = []
    }

    private let patience: Duration
    private let clock: CacheClock
    private let state = Mutex(State())

    init(patience: Duration, clock: CacheClock) {
        self.patience = patience
        self.clock = clock
    }

    var snapshot: Snapshot {
        var snapshot = self.state.withLock { $0.snapshot }
        if !snapshot.backlogs.isEmpty { snapshot.time = self.clock.now }
        return snapshot
    }

    /// The backlog of a feed; setting it ends the wait for that feed.
    subscript(feed: String) -> FeedBacklog? {
        get { self.state.withLock { $0.snapshot.backlogs[feed] } }
        set {
            self.state.withLock { $0.snapshot.backlogs[feed] = newValue }
            self.stopWaiting(for: feed)
        }
    }

    /// Lets reads wait for the next backlog of a feed, and hides for good the entries with tags that it never reports.
    func expect(_ feed: String, orphans: Set<String>) {
        self.state.withLock { state in
            state.awaited.insert(feed)
            state.snapshot.orphans.formUnion(orphans)
        }
    }

    /// Lets reads go on without one feed, or without any.
    func stopWaiting(for feed: String?) {
        let waiters = self.state.withLock { state in
            state.awaited = feed.map { state.awaited.subtracting([$0]) } ?? []
            return state.awaited.isEmpty ? exchange(&state.waiters, with: []) : []
        }
        for waiter in waiters {
            waiter.wake(.signal)
        }
    }

    /// Waits briefly for the expected feeds, so that a start does not load all that the tier has.
    func awaitExpected() async {
        let waiter = self.state.withLock { state -> Wakeup? in
            guard !state.awaited.isEmpty else { return nil }
            state.waiters.append(Wakeup())
            return state.waiters.last
        }
        guard let waiter else { return }
        let clock = self.clock.sleeper
        if await waiter.wait(until: clock.now + self.patience, on: clock) == .timer {
            self.stopWaiting(for: nil)
        }
    }
}
