// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// The calls of one kind: which are open, and how the others have ended.
///
/// This is the one rule for calls that hang. A call counts as failed if it stays open, or its caller leaves it, after
/// longer than its kind may take. An open call may also take the wait that its caller has asked for, and the time in
/// which its queue moves. A queue that takes longer than the limit for a step, and grows meanwhile, does not move.
///
/// A pure value. Times are nanoseconds.
struct CallTable: Sendable {
    /// A call that has not ended.
    struct Call: Sendable {
        let start: Int64
        /// The wait that the caller has asked for.
        var wait: Int64 = 0
        var lock: Resource?
    }

    /// The last call for a lock that has succeeded after a wait.
    private struct Progress: Sendable {
        let start: Int64
        /// The time from the success before it, or from its start, to its own success.
        let step: ClosedRange<Int64>
        /// Until when the queue counts as moving.
        let nextDue: Int64
    }

    private static let maximumLocks = 24
    /// The wait after which a success shows that a queue moves, and within which calls can overtake each other.
    private static let shortestWait: Int64 = 1_000_000_000
    /// The sum of short waits without a success from which callers that leave count as failures.
    private static let longestWaitInVain: Int64 = 10_000_000_000
    /// The number of calls that arrive during one slow step of a queue that grows.
    private static let leastGrowth = 3
    /// The longest pause of a queue that its earlier pace can excuse.
    private static let slowestPace: Int64 = 60_000_000_000

    private let limit: Int64
    private var all: OutcomeCounter
    /// The locks for which calls have failed or were left lately.
    private var locks: [Resource: OutcomeCounter] = [:]
    private var open: [UInt64: Call] = [:]
    /// The queues that move, and when those that have stopped are forgotten next.
    private var progress: [Resource?: Progress] = [:]
    private var nextCleanUp: Int64 = 0

    /// The number of all failures.
    var failed: Int64 { self.all.failed }

    init(of kind: CallKind) {
        self.limit = kind.limit.nanoseconds
        self.all = kind == .load ? .ofLoads : OutcomeCounter()
    }

    mutating func begin(_ call: Call, as id: UInt64) { self.open[id] = call }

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
            self.all.succeeded += 1
            if !self.locks.isEmpty, let lock = call.lock { self.locks[lock]?.succeeded += 1 }
            if now - call.start >= Self.shortestWait { self.noteProgress(of: call, at: now) }
            return false
        case .left:
            var waited = self.all.leave(callBegunAt: call.start, at: now)
            self.changeCounter(of: call.lock, at: now) {
                waited = max(waited, $0.leave(callBegunAt: call.start, at: now))
            }
            let isLate = now - call.start >= self.limit || waited >= Self.longestWaitInVain
            return isLate && self.count(call, as: .failed(CallOutcome.errorOfDeparture), at: now)
        case .failed(let error, let isOutage):
            self.all.fail(with: error, isOutage: isOutage, at: now)
            self.changeCounter(of: call.lock, at: now) { $0.fail(with: error, isOutage: isOutage, at: now) }
            return true
        }
    }

    /// Returns the open calls and the recent failures.
    mutating func report(at now: Int64) -> RecentCalls {
        self.locks = self.locks.filter { !$0.value.isCalm(at: now) }
        var calls = self.all.recent(at: now)
        var locks = self.locks.mapValues { $0.recent(at: now) }
        let growing = self.growingQueues
        for call in self.open.values {
            let age = UInt32(clamping: (now - call.start) / 1_000_000_000)
            let isOverdue = self.isLate(call, at: now) && (growing.contains(call.lock) || !self.movesUp(call, at: now))
            calls.addOpenCall(age: age, isOverdue: isOverdue)
            guard isOverdue, let lock = call.lock else { continue }
            locks[lock, default: RecentCalls()].addOpenCall(age: age, isOverdue: true)
            if growing.contains(lock) { locks[lock]?.growing = true }
        }
        let worst = locks.filter { $0.value.troubled > 0 }
            .sorted { ($1.value.troubled, $0.key) < ($0.value.troubled, $1.key) }
            .prefix(Self.maximumLocks)
        if !worst.isEmpty { calls.locks = Dictionary(worst.map { ($0.key.name, $0.value) }) { first, _ in first } }
        return calls
    }

    private func isLate(_ call: Call, at now: Int64) -> Bool { now - call.start - self.limit >= call.wait }

    /// Returns whether a call before this one has succeeded lately.
    private func movesUp(_ call: Call, at now: Int64) -> Bool {
        guard let last = self.progress[call.lock] else { return false }
        return last.start <= call.start + Self.shortestWait && now < last.nextDue
    }

    /// The queues whose last step was slow, and brought more calls than it served.
    private var growingQueues: Set<Resource?> {
        var arrivals: [Resource?: Int] = [:]
        for call in self.open.values {
            guard let step = self.progress[call.lock]?.step, step.upperBound - step.lowerBound > self.limit,
                step.contains(call.start - Self.shortestWait)
            else { continue }
            arrivals[call.lock, default: 0] += 1
        }
        return Set(arrivals.filter { $0.value >= Self.leastGrowth }.keys)
    }

    private mutating func noteProgress(of call: Call, at now: Int64) {
        if now >= self.nextCleanUp {
            self.progress = self.progress.filter { now < $0.value.nextDue }
            self.nextCleanUp = now + self.limit
        }
        // A queue may take twice as long for its next step as for this one.
        let begin = min(now, max(call.start, self.progress[call.lock]?.step.upperBound ?? call.start))
        let pause = max(self.limit, min(2 * (now - begin), Self.slowestPace))
        self.progress[call.lock] = Progress(start: call.start, step: begin...now, nextDue: now + pause)
    }

    /// Changes the counter of a lock, which takes the place of another one if there are too many.
    private mutating func changeCounter(of lock: Resource?, at now: Int64, by change: (inout OutcomeCounter) -> Void) {
        guard let lock else { return }
        if self.locks[lock] == nil, self.locks.count >= Self.maximumLocks {
            let rare = self.locks.filter { $0.value.recent(at: now).failed < 3 }
            if let replaced = rare.randomElement() ?? self.locks.randomElement() { self.locks[replaced.key] = nil }
        }
        change(&self.locks[lock, default: OutcomeCounter()])
    }
}

extension RecentCalls {
    fileprivate mutating func addOpenCall(age: UInt32, isOverdue: Bool) {
        self.open = (self.open ?? 0) + 1
        self.oldest = max(self.oldest ?? 0, age)
        if isOverdue { self.overdue = (self.overdue ?? 0) + 1 }
    }
}
