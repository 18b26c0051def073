// SPDX-License-Identifier: Apache-2.0

/// Counts how the calls of one kind, or for one lock, have ended.
///
/// A pure value. Times are nanoseconds.
struct OutcomeCounter: Sendable {
    private struct Mark: Sendable {
        var time: Int64 = 0
        var succeeded: Int64 = 0
        var failed: Int64 = 0
    }

    /// Failures count for one to two windows.
    private static let window: Int64 = 10_000_000_000
    /// The pause that ends a series of failures or of waits in vain; longer than the default timeout of a load.
    private static let longestPause: Int64 = 35_000_000_000
    /// A counter of loads, which can be minutes apart.
    static let ofLoads = OutcomeCounter(longestMemory: 30 * Self.window)

    /// The number of all successes.
    var succeeded: Int64 = 0
    /// How long failures count if no call has succeeded since.
    private let longestMemory: Int64
    private var error: String?
    private var isOutage = false
    /// The counts before the older window, before the newer one, and after the last failure.
    private var base = Mark()
    private var windowStart: Mark?
    private var last = Mark()
    /// The successes of an average window before the first failure, which count once calls succeed again.
    private var earlier: Int64 = 0
    /// The counts before the present series of failures.
    private var seriesStart = Mark()
    /// For how long callers have waited in vain, and the counts when the last one left.
    private var waitedInVain: Int64 = 0
    private var lastDeparture: Mark?

    /// The number of all failures.
    var failed: Int64 { self.last.failed }

    /// Creates a counter without calls.
    init() { self.init(longestMemory: 6 * Self.window) }

    private init(longestMemory: Int64) { self.longestMemory = longestMemory }

    /// Counts a failure; that of an outage counts only briefly, because the store is checked by itself.
    mutating func fail(with error: String?, isOutage: Bool = false, at now: Int64) {
        let before = Mark(time: now, succeeded: self.succeeded, failed: self.failed)
        let pause = self.hasRecovered ? Self.longestPause : self.longestMemory
        if self.failed == 0 || now >= self.last.time + pause { self.seriesStart = before }
        if let start = self.windowStart, now < start.time + 2 * Self.window {
            if now >= start.time + Self.window {
                self.base = start
                self.earlier = 0
                self.windowStart = before
            }
        } else {
            self.base = before
            let share = min(1, Double(Self.window) / Double(max(1, now - self.last.time)))
            self.earlier = Int64(Double(self.succeeded - self.last.succeeded) * share)
            self.windowStart = before
        }
        self.last = Mark(time: now, succeeded: self.succeeded, failed: self.failed + 1)
        self.error = error
        self.isOutage = isOutage
    }

    /// Notes that a caller has left a call.
    ///
    /// Waits add up until a call succeeds, so that a hang shows however early each caller gives up. Waits at the same
    /// time count once.
    ///
    /// - Returns: For how long callers have waited in vain.
    mutating func leave(callBegunAt start: Int64, at now: Int64) -> Int64 {
        if let last = self.lastDeparture, last.succeeded == self.succeeded, start < last.time + Self.longestPause {
            self.waitedInVain += max(0, now - max(start, last.time))
        } else {
            self.waitedInVain = now - start
        }
        self.lastDeparture = Mark(time: now, succeeded: self.succeeded)
        return self.waitedInVain
    }

    /// Returns whether no call has failed or was left lately.
    func isCalm(at now: Int64) -> Bool {
        self.recent(at: now).failed == 0 && (self.lastDeparture.map { now >= $0.time + Self.longestPause } ?? true)
    }

    /// Returns the recent calls; none if no call has failed lately.
    func recent(at now: Int64) -> RecentCalls {
        let memory = !self.hasRecovered && !self.isOutage ? self.longestMemory : Self.window
        guard self.failed > 0, now < self.last.time + memory else { return RecentCalls() }
        // A burst of failures is over after a pause. Failures that were spread over a longer time may just be rare.
        let goesOn =
            now < self.last.time + Self.longestPause || self.last.time > self.seriesStart.time + Self.longestPause
        let successes = self.succeeded - self.base.succeeded + (self.hasRecovered ? self.earlier : 0)
        var calls = RecentCalls()
        calls.succeeded = UInt32(clamping: successes)
        calls.failed = UInt32(clamping: self.failed - self.base.failed)
        calls.repeated = goesOn ? UInt32(clamping: self.failed - self.seriesStart.failed) : 0
        calls.error = self.error
        return calls
    }

    private var hasRecovered: Bool { self.succeeded != self.last.succeeded }
}
