// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastSystem
import HoldfastViews
import Synchronization

/// The locks of a store, which are read once for all viewers.
///
/// A viewer that finds the last read too old makes the next one; the others get the last read meanwhile. Without viewers,
/// nothing is read.
final class SurveyFeed: Sendable {
    /// What the last read showed.
    struct Snapshot: Sendable {
        /// The number of the read.
        var number = 0
        /// The locks; those of the last successful read if the store does not answer.
        var overview = LockOverview([])
        /// The locks above the limit; changes are not followed while there are any.
        var omitted = SurveyReader.Omitted()
        var history = LockHistory()
        /// The time of day of the last successful read.
        var clock = ""
        /// Whether all locks were read.
        ///
        /// The first read of a large store is shown while it goes on.
        var isComplete = false
        /// Why the last read failed.
        var problem: String?
        /// The time since boot at the end of the last complete read, or at the creation of the feed.
        var readAt = BootTime.now
        /// How long it can take until the next read has ended, if the store stays as fast as it is.
        var period = Duration.zero
        /// How long the store took, unless the read has failed or is a part; and the time until the next one.
        fileprivate var duration = Duration.zero
        fileprivate var pause = Duration.zero

        fileprivate var isPart: Bool { !self.isComplete && self.problem == nil }
        /// The time since ``readAt``.
        var age: Duration { .nanoseconds(BootTime.now - self.readAt) }
        /// Whether the totals, blockers and deadlocks are those of all locks.
        var coverage: Coverage {
            Coverage(self.isComplete && self.omitted.waiters == 0 ? .complete : .partial, age: self.age)
        }
    }

    let locks: LockService
    /// The schedules of the same store.
    let jobs: WatchedPart<[JobStatus]>
    /// The number of locks that are kept, each of which takes about 2 kB.
    private let limit: Int
    private let reader: SurveyReader
    private let empty = Snapshot()
    private let searches = ConcurrencyLimiter(capacity: 4)
    /// The time between two reads.
    let interval: Duration
    /// What the reads and the checks of the store have shown in the last hour.
    let trends = Mutex(StoreTrends())
    private let shared = SharedRead<Snapshot> { reading, _ in reading.value?.pause ?? .zero }

    init(locks: LockService, interval: Duration, limit: Int = 100_000) {
        (self.locks, self.limit) = (locks, limit)
        self.jobs = WatchedPart(every: { _ in interval }, read: { try await locks.jobs() })
        self.reader = SurveyReader(locks.survey(), limit: limit)
        self.interval = interval
    }

    /// The last read, however old it is.
    var last: Snapshot { self.shared.last?.value ?? self.empty }

    /// The locks, at most one interval old unless the store is slow.
    ///
    /// - Parameter acceptsPart: Whether to return a part of the locks while the first read goes on.
    /// - Returns: The last read, or a new one.
    /// - Throws: `CancellationError` if the viewer left.
    func latest(acceptingPart acceptsPart: Bool = false) async throws -> Snapshot {
        while true {
            let snapshot = try await self.shared.value(
                meanwhile: { acceptsPart || $0.value?.isPart == false },
                read: self.read
            )
            if acceptsPart || !snapshot.isPart { return snapshot }
        }
    }

    /// The locks as ``latest(acceptingPart:)`` returns them; above the limit, a new read of those that match a pattern.
    func latest(matching pattern: ResourcePattern) async throws -> Snapshot {
        var snapshot = try await self.latest()
        guard snapshot.omitted.locks > 0, pattern != .all else { return snapshot }
        let slot = try self.searches.take(for: pattern.description)
        defer { slot.release() }
        let reading = try await SurveyReader(self.locks.survey(pattern), limit: self.limit).read(inParts: false)
        (snapshot.overview, snapshot.omitted, snapshot.readAt) = (
            LockOverview(reading.found), reading.omitted, BootTime.now
        )
        return snapshot
    }

    /// A new read of one lock, with the locks that its holders waited for at the last read.
    func latest(including lock: Resource) async throws -> Snapshot {
        var snapshot = try await self.latest()
        let status = try await self.locks.status(of: lock)
        let others = status.isFree ? [] : snapshot.overview.chain(from: lock).filter { $0.resource != lock }
        snapshot.overview = LockOverview([status] + others)
        snapshot.omitted = SurveyReader.Omitted()
        if others.isEmpty { snapshot.readAt = BootTime.now }
        return snapshot
    }

    /// Reads the store, or goes on with the first read of it.
    ///
    /// Only one viewer does so at a time, so the changes are found without holding up the others.
    private func read() async throws -> Snapshot {
        var snapshot = self.last
        // The time of the store, and that together with the time to sort the locks and to find the changes.
        var (duration, total): (Int64, Int64) = (0, 0)
        snapshot.number += 1
        do {
            let reading = try await self.reader.read(inParts: !snapshot.isComplete)
            let start = BootTime.now - reading.duration
            (snapshot.overview, snapshot.omitted) = (LockOverview(reading.found), reading.omitted)
            (snapshot.clock, snapshot.isComplete, snapshot.problem) = (WallClock.timeOfDay, reading.isComplete, nil)
            if reading.isComplete {
                snapshot.readAt = BootTime.now
                if reading.omitted.locks == 0 {
                    snapshot.history.add(snapshot.overview, at: snapshot.readAt, clock: snapshot.clock)
                } else {
                    snapshot.history = LockHistory()
                }
            }
            (duration, total) = (reading.duration, BootTime.now - start)
        } catch {
            try Task.checkCancellation()
            snapshot.problem = (error as? LockError)?.message ?? "\(error)"
        }
        // A store that is slow is read for a fifth of the time at most. One slow read may have waited for an outage.
        let usual = snapshot.omitted.locks > 0 ? .nanoseconds(duration) : min(.nanoseconds(duration), snapshot.duration)
        snapshot.pause = snapshot.isPart ? .zero : max(self.interval, usual * 4)
        snapshot.duration = snapshot.isPart ? .zero : .nanoseconds(duration)
        snapshot.period = max(self.interval, snapshot.pause) + .nanoseconds(2 * total)
        self.trends.withLock { $0.add(snapshot, at: BootTime.now) }
        return snapshot
    }
}
#endif
