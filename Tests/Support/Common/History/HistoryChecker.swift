// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Finds violations of the lock guarantees in a history.
///
/// The checker reads only the events. Since tokens are unique, no search is needed: the time is linear or n log n in
/// the number of events, times the number of simultaneous holders.
///
/// - EXCL: The periods in which clients regard themselves as holders never conflict. A period lasts from the return
///   of the grant to the release, the notification of a loss or the deadline, whichever comes first.
/// - FENCE: The tokens of a resource are unique. The token of a grant is higher than all tokens that were returned
///   before its request was sent. A fenced resource never accepts a lower token than before, and rejects only lower
///   tokens.
/// - HONEST: A holder whose lock ended without a release is notified no later than its deadline. A release with the
///   reply `released` comes before the next conflicting grant.
/// - LIVE: Every request is completed, and after the last fault within a time limit.
/// - CLEAN: At the end, the store has no holders and waiters left.
package struct HistoryChecker: Sendable {
    /// A guarantee.
    package enum Rule: String, Sendable, Hashable, CaseIterable {
        /// Conflicting locks are not held at the same time.
        case exclusion = "EXCL"
        /// Fencing tokens increase.
        case fence = "FENCE"
        /// Losses are reported in time, and replies are correct.
        case honest = "HONEST"
        /// No request waits forever.
        case live = "LIVE"
        /// No holders or waiters are left at the end.
        case clean = "CLEAN"
    }

    /// A violation of a guarantee, with the two events that show it.
    package struct Violation: Sendable, Hashable, CustomStringConvertible {
        /// The guarantee.
        package let rule: Rule
        /// A description of the violation.
        package let message: String
        /// The earlier event.
        package let first: HistoryEvent?
        /// The event that contradicts the earlier one, or that happened too late.
        package let second: HistoryEvent?
        /// How long there were two holders, if that is the violation.
        var overlap: Duration?

        /// The guarantee, the description and both events, on separate lines.
        package var description: String {
            [
                "\(self.rule.rawValue): \(self.message)",
                self.first?.description,
                self.second?.description,
            ].compactMap { $0 }.joined(separator: "\n    ")
        }
    }

    /// How much later than its deadline a loss can be reported, to allow for task switches of the test.
    package var announcementSlack: Duration
    /// The time limit for requests after the last fault; `nil` to check only that they are completed.
    package var liveBound: Duration?
    /// Whether a lock can have two holders because the test makes the store lose its data.
    package var losesData: Bool
    /// Whether a reader can get the same token as a reader or an updater that asks at the same time.
    ///
    /// On a majority, each grant takes the highest token of the servers that answer it, and these can be equal.
    package var readersShareTokens = false

    /// Creates a checker.
    ///
    /// - Parameters:
    ///   - announcementSlack: How much later than its deadline a loss can be reported.
    ///   - liveBound: The time limit for requests after the last fault.
    ///   - losesData: Whether the store can lose its data, which ends exclusion. Tokens still have to increase.
    package init(announcementSlack: Duration = .zero, liveBound: Duration? = nil, losesData: Bool = false) {
        self.announcementSlack = announcementSlack
        self.liveBound = liveBound
        self.losesData = losesData
    }

    /// Checks all guarantees.
    ///
    /// - Parameters:
    ///   - events: The history, the oldest event first.
    ///   - leftovers: The resources that are not free in the store at the end.
    /// - Returns: The violations; empty when there are none.
    package func check(_ events: [HistoryEvent], leftovers: [ResourceStatus] = []) -> [Violation] {
        let attempts = Self.attempts(in: events)
        let granted = attempts.filter { $0.granted != nil }
        let resources = Dictionary(grouping: granted) { $0.resource }
        var violations: [Violation] = []
        for (_, holds) in resources.sorted(by: { $0.key < $1.key }) {
            if !self.losesData { violations += Self.exclusion(holds) + Self.truthOfReleases(holds) }
            violations += self.tokens(holds)
        }
        violations += Self.writes(events)
        violations += self.announcements(of: granted, in: events)
        violations += self.liveness(of: attempts, in: events)
        violations += leftovers.map { status in
            Violation(
                rule: .clean,
                message: "\(status.resource) has \(status.holders.count) holders and \(status.waiters.count) waiters",
                first: nil,
                second: nil
            )
        }
        return violations
    }
}
