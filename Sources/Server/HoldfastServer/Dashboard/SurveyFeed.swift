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
    let jobs: JobFeed
    private let reader: SurveyReader
    private let empty = Snapshot()
    /// The time between two reads.
    let interval: Duration
    /// What the reads and the checks of the store have shown in the last hour.
    let trends = Mutex(StoreTrends())
    private let state = Mutex(State())

    init(locks: LockService, interval: Duration) {
        self.locks = locks
        self.jobs = JobFeed(locks: locks, interval: interval)
        self.reader = SurveyReader(locks)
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
            snapshot.overview = LockOverview(reading.found)
            (snapshot.clock, snapshot.isComplete, snapshot.problem) = (WallClock.timeOfDay, reading.isComplete, nil)
            if reading.isComplete {
                snapshot.readAt = BootTime.now
                snapshot.history.add(snapshot.overview, at: snapshot.readAt, clock: snapshot.clock)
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
        let usual = min(duration, self.state.withLock { $0.duration })
        let pause = isPart ? 0 : max(self.interval.nanoseconds, 4 * usual)
        snapshot.period = .nanoseconds(max(self.interval.nanoseconds, pause) + 2 * total)
        let next = State(snapshot: snapshot, nextRead: BootTime.now + pause, duration: isPart ? 0 : duration)
        self.state.withLock { $0 = next }
        self.trends.withLock { $0.add(snapshot, at: BootTime.now) }
        return snapshot
    }
}

/// Reads all locks of a store, on request in several parts.
private actor SurveyReader {
    /// What was found so far.
    struct Reading: Sendable {
        var found: [ResourceStatus] = []
        var isComplete = false
        /// The time since the beginning in nanoseconds.
        var duration: Int64 = 0
    }

    /// How long the first part takes.
    ///
    /// The parts grow, because all locks found so far are sorted for each.
    private static let firstPart: Int64 = 50_000_000

    private let locks: LockService
    /// The rest of a read that is not complete, and when it began.
    private var rest: (locks: Survey.Iterator, start: Int64)?
    private var reading = Reading()

    init(_ locks: LockService) { self.locks = locks }

    /// Reads the locks, or the next part of them.
    ///
    /// - Throws: `LockError` if the store does not answer, and `CancellationError`; the next call begins anew.
    func read(inParts isPart: Bool) async throws -> Reading {
        var (rest, reading) = (
            self.rest ?? (locks: self.locks.survey().makeAsyncIterator(), start: BootTime.now), self.reading
        )
        (self.rest, self.reading) = (nil, Reading())
        let end = isPart ? BootTime.now + max(Self.firstPart, BootTime.now - rest.start) : .max
        while !reading.isComplete, BootTime.now < end {
            if let status = try await rest.locks.next() {
                // The checks of the store would show as events and as holders.
                if status.resource != LockService.probeResource { reading.found.append(status) }
            } else {
                reading.isComplete = true
            }
        }
        reading.duration = BootTime.now - rest.start
        if !reading.isComplete { (self.rest, self.reading) = (rest, reading) }
        return reading
    }
}
#endif
