// SPDX-License-Identifier: Apache-2.0

/// The loads of a cache that have failed lately, from its counters.
///
/// A pure value. Times are nanoseconds.
struct LoadFailures: Sendable {
    /// The counters of loads.
    struct Counters: Sendable {
        var succeeded: Int64
        var failed: Int64
    }

    /// Failures count for one to two windows.
    private static let window: Duration = .seconds(10)
    /// How long they count if no load has succeeded since.
    private static let longestMemory: Duration = .seconds(300)

    /// The counters before the older window.
    private var base = Counters(succeeded: 0, failed: 0)
    private var windowStart: (time: Int64, counters: Counters)?
    private var last: (time: Int64, succeeded: Int64)?

    /// Notes that loads have failed between two readings of the counters.
    mutating func note(from before: Counters, to after: Counters, at now: Int64) {
        if let start = self.windowStart, now < start.time.after(Self.window * 2) {
            if now >= start.time.after(Self.window) { (self.base, self.windowStart) = (start.counters, (now, before)) }
        } else {
            (self.base, self.windowStart) = (before, (now, before))
        }
        self.last = (now, after.succeeded)
    }

    /// Returns the numbers of recent loads; zero if none of them has failed.
    func recent(_ counters: Counters, at now: Int64) -> Counters {
        guard let last, now < last.time.after(counters.succeeded == last.succeeded ? Self.longestMemory : Self.window)
        else { return Counters(succeeded: 0, failed: 0) }
        return Counters(succeeded: counters.succeeded - self.base.succeeded, failed: counters.failed - self.base.failed)
    }
}
