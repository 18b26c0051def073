// SPDX-License-Identifier: Apache-2.0

#if Hummingbird
import Holdfast
import HoldfastCore
import HoldfastSupport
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

        /// The time since ``readAt``.
        var age: Duration { .nanoseconds(BootTime.now - self.readAt) }
        /// Whether the totals, blockers and deadlocks are those of all locks.
        var coverage: Coverage {
            Coverage(self.isComplete && self.omitted.waiters == 0 ? .complete : .partial, age: self.age)
        }
    }

    private struct State {
        var snapshot: Snapshot?
        var nextRead: Int64 = 0
        /// How long the last read took, in nanoseconds; 0 unless it was complete.
        var duration: Int64 = 0
        var isReading = false
    }

    private enum Step {
        case answer(Snapshot)
        case read
        case wait
    }

    let locks: LockService
    /// The schedules of the same store.
    let jobs: ObservationFeed<[JobStatus]>
    /// The number of locks that are kept, each of which takes about 2 kB.
    private let limit: Int
    private let reader: SurveyReader
    private let empty = Snapshot()
    private let searches = ConcurrencyLimiter(capacity: 4)
    /// The time between two reads.
    let interval: Duration
    /// What the reads and the checks of the store have shown in the last hour.
    let trends = Mutex(StoreTrends())
    private let state = Mutex(State())

    init(locks: LockService, interval: Duration, limit: Int = 100_000) {
        (self.locks, self.limit) = (locks, limit)
        self.jobs = ObservationFeed(every: interval) { try await locks.jobs() }
        self.reader = SurveyReader(locks.survey(), limit: limit)
        self.interval = interval
    }

    /// The last read, however old it is.
    var last: Snapshot { self.state.withLock { $0.snapshot } ?? self.empty }

    /// The locks, at most one interval old unless the store is slow.
    ///
    /// - Parameter acceptsPart: Whether to return a part of the locks while the first read goes on.
    /// - Returns: The last read, or a new one.
    /// - Throws: `CancellationError` if the viewer left.
    func latest(acceptingPart acceptsPart: Bool = false) async throws -> Snapshot {
        while true {
            let step = self.state.withLock { state -> Step in
                if let snapshot = state.snapshot, state.isReading || BootTime.now < state.nextRead,
                    snapshot.isComplete || snapshot.problem != nil || acceptsPart
                {
                    return .answer(snapshot)
                }
                guard !state.isReading else { return .wait }
                state.isReading = true
                return .read
            }
            switch step {
            case .answer(let snapshot): return snapshot
            case .wait: try await Task.sleep(for: .milliseconds(10), clock: .continuous)
            case .read:
                let snapshot = try await self.read()
                if snapshot.isComplete || snapshot.problem != nil || acceptsPart { return snapshot }
            }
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

    /// The same; above the limit, a new read of one lock if that was left out.
    func latest(including lock: Resource) async throws -> Snapshot {
        var snapshot = try await self.latest()
        guard snapshot.omitted.locks > 0, snapshot.overview.statuses[lock] == nil else { return snapshot }
        snapshot.overview = LockOverview([try await self.locks.status(of: lock)])
        (snapshot.omitted, snapshot.readAt) = (SurveyReader.Omitted(), BootTime.now)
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
        } catch let error as LockError {
            snapshot.problem = error.message
        } catch {
            // The viewer has left, which says nothing about the store.
            self.state.withLock { $0.isReading = false }
            throw CancellationError()
        }
        let isPart = !snapshot.isComplete && snapshot.problem == nil
        // A store that is slow is read for a fifth of the time at most. One slow read may have waited for an outage.
        let usual = snapshot.omitted.locks > 0 ? duration : min(duration, self.state.withLock { $0.duration })
        let pause = isPart ? 0 : max(self.interval.nanoseconds, 4 * usual)
        snapshot.period = .nanoseconds(max(self.interval.nanoseconds, pause) + 2 * total)
        let next = State(snapshot: snapshot, nextRead: BootTime.now + pause, duration: isPart ? 0 : duration)
        self.state.withLock { $0 = next }
        self.trends.withLock { $0.add(snapshot, at: BootTime.now) }
        return snapshot
    }
}
#endif
