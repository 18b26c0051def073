// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The calls of one kind: which are open, and how the others have ended.
///
/// It collects the facts of ``RecentCalls``. A pure value. Times are nanoseconds.
struct CallTable: Sendable {
    /// A call that has not ended.
    struct Call: Sendable {
        let start: Int64
        /// The wait that the caller has asked for.
        var wait: Int64 = 0
        var lock: Resource?
        /// Whether its queue has become longer than ever with it.
        var hasLengthenedQueue = false
    }

    /// The past of the open calls for one lock, or of those without a lock.
    private struct QueueHistory: Sendable {
        /// From the start to the success of the last call that had to wait.
        var lastTurn: ClosedRange<Int64>?
        /// The most calls that a report has found.
        var greatestLength = 0
    }

    /// The most locks with counters of their own, and the most queues in a report.
    private static let maximumLocks = 24
    /// The unit of reports: a shorter call has not waited, and calls that begin within it can overtake each other.
    private static let second: Int64 = 1_000_000_000

    private let limit: Int64
    private var all = OutcomeCounter()
    /// The locks for which calls have failed or were left lately.
    private var locks: [Resource: OutcomeCounter] = [:]
    private var open: [UInt64: Call] = [:]
    private var queues: [Resource?: QueueHistory] = [:]
    private var countsDepartures = true
    /// The number of all failures.
    private(set) var failed: Int64 = 0

    init(of kind: CallKind) { self.limit = kind.limit.nanoseconds }

    mutating func begin(_ call: Call, as id: UInt64) { self.open[id] = call }

    /// Replaces the open calls by those of a list, the oldest first; a call is recognised by its start.
    mutating func replaceOpenCalls(with calls: [Call]) {
        let former = exchange(&self.open, with: [:])
        var id: UInt64 = 0
        for call in calls {
            id = max(id + 1, UInt64(clamping: call.start))
            self.open[id] = former[id] ?? call
        }
    }

    /// Ends an open call.
    ///
    /// - Returns: Whether it counts as failed; `nil` if it has ended before.
    mutating func end(_ id: UInt64, as outcome: CallOutcome, at now: Int64) -> Bool? {
        self.open.removeValue(forKey: id).map { self.count($0, as: outcome, at: now) }
    }

    /// Counts the end of a call, and returns whether it counts as failed.
    mutating func count(_ call: Call, as outcome: CallOutcome, at now: Int64) -> Bool {
        switch outcome {
        case .neutral: return false
        case .succeeded:
            self.all.succeed(at: now)
            if !self.locks.isEmpty, let lock = call.lock { self.locks[lock]?.succeed(at: now) }
            if now - call.start >= Self.second { self.noteTurn(of: call, at: now) }
            return false
        case .left:
            guard self.countsDepartures else { return false }
            let isLate = now - call.start >= self.limit
            var hasFailed = false
            self.changeCounters(of: call, at: now) {
                if $0.leave(callBegunAt: call.start, isLate: isLate, at: now) { hasFailed = true }
            }
            guard hasFailed else { return false }
        case .failed(let error, let isOutage):
            self.changeCounters(of: call, at: now) { $0.fail(with: error, isTransient: isOutage, at: now) }
        }
        self.failed += 1
        return true
    }

    /// Stops counting callers who leave as failures, and takes back the last ones, who may have left for the same reason.
    mutating func forgetDepartures() {
        self.countsDepartures = false
        self.all.forgetLastDepartures()
        for lock in self.locks.keys { self.locks[lock]?.forgetLastDepartures() }
    }

    /// Returns the open calls and the recent failures.
    mutating func report(at now: Int64) -> RecentCalls {
        self.locks = self.locks.filter { $0.value.recent(at: now).isNotable }
        self.forgetEmptyQueues()
        var calls = self.all.recent(at: now)
        var locks = self.locks.mapValues { $0.recent(at: now) }
        // Standbys, barriers and latches may wait for ever.
        let endless = Limits.maximumWait.nanoseconds
        var queues: [Resource: RecentCalls.Queue] = [:]
        for (lock, open) in Dictionary(grouping: self.open.filter { $0.value.wait < endless }, by: \.value.lock) {
            let queue = self.measureQueue(of: lock, ids: open.map(\.key).sorted(), at: now)
            if let lock { queues[lock] = queue } else { calls.queue = queue }
        }
        let longest = queues.sorted { ($1.value.longestDelay, $0.key) < ($0.value.longestDelay, $1.key) }
        for (lock, queue) in longest.prefix(Self.maximumLocks) { locks[lock, default: RecentCalls()].queue = queue }
        if !locks.isEmpty { calls.locks = Dictionary(locks.map { ($0.key.name, $0.value) }) { first, _ in first } }
        return calls
    }

    /// Returns the facts of some open calls, of which the oldest comes first.
    private mutating func measureQueue(of lock: Resource?, ids: [UInt64], at now: Int64) -> RecentCalls.Queue? {
        guard let start = ids.first.flatMap({ self.open[$0]?.start }), now - start >= Self.second else {
            self.queues[lock] = nil
            return nil
        }
        let history = self.queues[lock] ?? QueueHistory()
        for id in ids.dropFirst(history.greatestLength) { self.open[id]?.hasLengthenedQueue = true }
        self.queues[lock, default: history].greatestLength = max(history.greatestLength, ids.count)

        let calls = ids.compactMap { self.open[$0] }
        let delays = calls.map { now - $0.start - $0.wait }
        var queue = RecentCalls.Queue()
        queue.open = UInt32(clamping: calls.count)
        queue.oldest = UInt32(secondsIn: now - start)
        queue.late = UInt32(clamping: delays.count { $0 >= Self.second })
        queue.longestDelay = UInt32(secondsIn: delays.max() ?? 0)
        queue.growth = UInt32(clamping: calls.count { $0.hasLengthenedQueue && $0.start - start > now - $0.start })
        if let turn = history.lastTurn, turn.lowerBound <= start + Self.second {
            queue.sinceTurn = UInt32(secondsIn: now - turn.upperBound)
        }
        return queue
    }

    private mutating func noteTurn(of call: Call, at now: Int64) {
        // A process without a shared tier makes no reports.
        if self.queues.count > 2 * self.open.count + Self.maximumLocks { self.forgetEmptyQueues() }
        self.queues[call.lock, default: QueueHistory()].lastTurn = call.start...now
    }

    private mutating func forgetEmptyQueues() {
        let awaited = Set(self.open.values.map(\.lock))
        self.queues = self.queues.filter { awaited.contains($0.key) }
    }

    /// Changes the counter of all calls, and that of a lock, which can replace the one with the fewest recent failures.
    private mutating func changeCounters(of call: Call, at now: Int64, by change: (inout OutcomeCounter) -> Void) {
        change(&self.all)
        guard let lock = call.lock else { return }
        if self.locks[lock] == nil, self.locks.count >= Self.maximumLocks {
            let ranks = self.locks.mapValues { [Int64($0.recent(at: now).failed), $0.lastFailure] }
            if let lowest = ranks.min(by: { $0.value.lexicographicallyPrecedes($1.value) }) {
                self.locks[lowest.key] = nil
            }
        }
        change(&self.locks[lock, default: OutcomeCounter()])
    }
}
