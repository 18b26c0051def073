// SPDX-License-Identifier: Apache-2.0

/// A kind of call whose outcomes a process reports.
package enum CallKind: Int, Sendable, CaseIterable {
    case acquisition, background, leader, rateLimit, storage, read, load, write, writeBehind, change

    /// The name in reports.
    package var name: String { "\(self)" }

    /// Finds the kind with a name; `nil` for one of a later version.
    package init?(name: String) {
        guard let kind = Self.allCases.first(where: { $0.name == name }) else { return nil }
        self = kind
    }

    /// How long a call may take, beyond a wait that its caller has asked for.
    package var limit: Duration {
        switch self {
        case .read, .load: .seconds(1)
        case .acquisition: .seconds(10)
        case .background, .leader, .rateLimit, .storage, .write, .writeBehind, .change: .seconds(5)
        }
    }
}

/// How a call has ended.
package enum CallOutcome: Sendable, Equatable {
    case succeeded
    /// The call has thrown; the text is the type and code of the error, whose message may contain a value.
    case failed(String, isOutage: Bool = false)
    /// The caller was cancelled, which is a failure after ``CallKind/limit``.
    case left
    /// The end says nothing about health, such as a busy lock for a try, or a service that has stopped.
    case neutral

    /// What reports give as the error of a call that has failed because it was left.
    package static let errorOfDeparture = "callers that give up"
}

/// The calls of one kind that are open or have failed lately, as a process reports them.
package struct RecentCalls: Codable, Sendable {
    /// The number of successes around the latest failures.
    package var succeeded: UInt32 = 0
    /// The number of recent failures.
    package var failed: UInt32 = 0
    /// The length of the series of failures that still goes on; `nil` from earlier versions.
    package var repeated: UInt32?
    /// The type and code of the last error.
    package var error: String?
    /// The number of calls that have not ended.
    package var open: UInt32?
    /// The age of the oldest open call in seconds.
    package var oldest: UInt32?
    /// The number of open calls that have taken longer than they may.
    package var overdue: UInt32?
    /// Whether the queue of a lock grows although the lock passes on, because each holder takes too long.
    package var growing: Bool?
    /// The same figures for some of the locks whose calls fail or are overdue.
    package var locks: [String: RecentCalls]?

    /// Creates the figures of no calls.
    package init() {}

    /// The number of calls that have failed or are overdue.
    package var troubled: Int { Int(self.failed) + Int(self.overdue ?? 0) }

    /// Whether a call is overdue, or most calls fail and at least three.
    package var failsRepeatedly: Bool { (self.overdue ?? 0) > 0 || (self.failed >= 3 && self.failed > self.succeeded) }

    /// Whether more than one call in twenty fails, or all calls or those for one lock fail repeatedly.
    package var isFailing: Bool {
        Int(self.failed) * 19 > Int(self.succeeded) || self.failsRepeatedly
            || (self.locks ?? [:]).values.contains(where: \.failsRepeatedly)
    }
}
