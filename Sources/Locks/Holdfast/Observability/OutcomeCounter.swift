// SPDX-License-Identifier: Apache-2.0

/// A kind of call whose outcomes a process reports.
package enum CallKind: String, Sendable, CaseIterable {
    case acquisition, background, leader, rateLimit, storage, read, load, write, change
}

/// The calls of one kind around their latest failures, as a process reports them.
package struct RecentCalls: Codable, Sendable {
    /// Those that have succeeded.
    package var succeeded: UInt32 = 0
    /// Those that have failed.
    package var failed: UInt32 = 0
    /// The type and code of the last error; its message may contain a value.
    package var error: String?
    /// The same for some of the locks whose calls have failed.
    package var locks: [String: RecentCalls]?

    /// Whether more than one call in twenty fails, or most calls for one lock do so repeatedly.
    package var isFailing: Bool {
        Int(self.failed) * 19 > Int(self.succeeded)
            || (self.locks ?? [:]).values.contains { $0.failed >= 3 && $0.failed > $0.succeeded }
    }
}

/// Counts how calls end; a success reads no clock.
///
/// A pure value. Times are nanoseconds.
package struct OutcomeCounter: Sendable {
    private struct Mark: Sendable {
        var time: Int64 = 0
        var succeeded: Int64 = 0
        var failed: Int64 = 0
    }

    /// Failures count for one to two windows.
    private static let window: Int64 = 10_000_000_000
    /// A counter of loads, which can be minutes apart.
    package static let ofLoads = OutcomeCounter(longestMemory: 30 * Self.window)

    /// The number of all successes.
    package var succeeded: Int64 = 0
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

    /// The number of all failures.
    package var failed: Int64 { self.last.failed }

    /// Creates a counter without calls.
    package init() { self.init(longestMemory: 6 * Self.window) }

    private init(longestMemory: Int64) { self.longestMemory = longestMemory }

    /// Counts failures; those of an outage count only briefly, because the store is checked by itself.
    package mutating func fail(_ count: Int64 = 1, with error: String?, isOutage: Bool = false, at now: Int64) {
        let before = Mark(time: now, succeeded: self.succeeded, failed: self.failed)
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
        self.last = Mark(time: now, succeeded: self.succeeded, failed: self.failed + count)
        self.error = error
        self.isOutage = isOutage
    }

    /// Returns the recent calls; none if no call has failed lately.
    package func recent(at now: Int64) -> RecentCalls {
        let hasRecovered = self.succeeded != self.last.succeeded
        let memory = !hasRecovered && !self.isOutage ? self.longestMemory : Self.window
        guard self.failed > 0, now < self.last.time + memory else { return RecentCalls() }
        return RecentCalls(
            succeeded: UInt32(clamping: self.succeeded - self.base.succeeded + (hasRecovered ? self.earlier : 0)),
            failed: UInt32(clamping: self.failed - self.base.failed),
            error: self.error
        )
    }
}
