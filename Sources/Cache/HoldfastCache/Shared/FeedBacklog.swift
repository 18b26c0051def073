// SPDX-License-Identifier: Apache-2.0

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

/// The feeds that one cache follows: which of them have not begun, and in a shared cache their backlogs.
final class FeedBacklogs: Sendable {
    /// What a read of the tier has to leave out.
    struct Snapshot: Sendable {
        fileprivate var backlogs: [String: FeedBacklog] = [:]
        fileprivate var time: Int64 = 0

        var hasUndelivered: Bool { self.backlogs.values.contains { !$0.tags.isEmpty } }

        func hides(_ envelope: Envelope, age: Duration) -> Bool {
            self.backlogs.values.contains { $0.concerns(envelope, writtenAt: self.time - age.nanoseconds) }
        }
    }

    /// The feeds that have not begun, for which warming waits because each will invalidate the entries from before.
    let starting = AwaitedFeeds()
    /// Those of them that will soon know what was changed before the start, for which reads of the tier wait briefly.
    let expected = AwaitedFeeds()
    private let clock: CacheClock
    private let state = Mutex(Snapshot())

    init(clock: CacheClock) { self.clock = clock }

    var snapshot: Snapshot {
        var snapshot = self.state.withLock { $0 }
        if !snapshot.backlogs.isEmpty { snapshot.time = self.clock.now }
        return snapshot
    }

    /// The backlog of a feed; setting it ends the wait for that feed.
    subscript(feed: String) -> FeedBacklog? {
        get { self.state.withLock { $0.backlogs[feed] } }
        set {
            self.state.withLock { $0.backlogs[feed] = newValue }
            self.stopWaiting(for: feed)
        }
    }

    /// Lets reads and warming go on without a feed.
    func stopWaiting(for feed: String) {
        self.starting.remove(feed)
        self.expected.remove(feed)
    }
}
