// SPDX-License-Identifier: Apache-2.0

/// The facts that a process reports on its calls of one kind, or on those for one lock; times are whole seconds.
///
/// Only the verdict on health judges them.
package struct RecentCalls: Codable, Sendable {
    /// The calls that are open; `nil` until one has been open for a second.
    package struct Queue: Codable, Sendable {
        /// The number of open calls, and the age of the oldest.
        package var open: UInt32 = 0
        package var oldest: UInt32 = 0
        /// How many calls have outlasted the wait that their callers have asked for, and by how much at most.
        package var late: UInt32 = 0
        package var longestDelay: UInt32 = 0
        /// The time since a call before the oldest one has succeeded.
        package var sinceTurn: UInt32?
        /// By how many calls the greatest length has risen in the second half of the oldest call's wait.
        package var growth: UInt32 = 0

        /// Creates an empty queue.
        package init() {}
    }

    /// The calls that have failed or were left.
    package struct Failures: Codable, Sendable {
        /// The time since the last of them.
        package var age: UInt32 = 0
        /// The time from the first to the last failure of ``RecentCalls/repeated``.
        package var duration: UInt32 = 0
        /// How many calls have failed since the last success.
        package var sinceSuccess: UInt32 = 0
        /// Whether the last error is of a kind that passes, such as an outage of the store.
        package var isTransient = false

        /// Creates the facts of no failures.
        package init() {}
    }

    /// ``succeeded`` and ``failed`` cover one to two of these periods.
    package static let window: Duration = .seconds(10)

    /// The number of recent successes.
    package var succeeded: UInt32 = 0
    /// The number of recent failures, with the calls that were left after ``CallKind/limit``.
    package var failed: UInt32 = 0
    /// The number of errors since calls last succeeded without any recent failure.
    package var repeated: UInt32?
    /// The type and code of the last error.
    package var error: String?
    package var queue: Queue?
    package var failures: Failures?
    /// The same facts for some of the locks whose calls fail or wait.
    package var locks: [String: RecentCalls]?

    /// Creates the facts of no calls.
    package init() {}

    /// Whether a call has failed, was left or waits.
    package var isNotable: Bool { self.failures != nil || self.queue != nil || self.locks?.isEmpty == false }

    /// Whether the last call of all, or the last one for a lock, has just failed.
    package var endsInFailure: Bool {
        let hasFailed = self.failed > 0 && (self.failures?.sinceSuccess ?? 0) > 0
        return hasFailed || (self.locks ?? [:]).values.contains(where: \.endsInFailure)
    }
}
