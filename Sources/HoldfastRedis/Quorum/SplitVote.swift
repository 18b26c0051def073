// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Decides how a request that does not wait goes on after a vote that nobody is known to have won.
///
/// The type is a pure value without side effects. If all requests of a split vote gave up, a free lock would go to
/// nobody. So each one undoes its attempt and tries again: the request with the lowest reference first, and the others
/// late enough to find it holding the lock.
package struct SplitVote: Sendable {
    /// What the request does next.
    package enum Step: Sendable, Hashable {
        /// Try again after a random pause in this range.
        case retry(after: ClosedRange<Duration>)
        /// Give up, because the lock is held, partly on servers that do not answer.
        case held
        /// Give up with an error, because the votes stay split.
        case undecided
    }

    /// The number of attempts after which the request can give up undecided.
    private static let attemptLimit = 10
    /// The longest unit of the pauses.
    private static let longestUnit: Duration = .milliseconds(250)

    private let reference: String
    private let timeout: Duration
    private var attempts = 0

    /// Creates the state of a request.
    ///
    /// - Parameters:
    ///   - reference: The reference of the request.
    ///   - timeout: The timeout of a call to a server. An attempt that fails is undone within this time.
    package init(reference: String, timeout: Duration) {
        self.reference = reference
        self.timeout = timeout
    }

    /// Counts a split vote.
    ///
    /// - Parameters:
    ///   - blockers: The holders on single servers.
    ///   - roundTrip: How long the vote took.
    ///   - elapsed: The time since the end of the first vote.
    /// - Returns: The next step.
    package mutating func next(against blockers: [Holder], roundTrip: Duration, elapsed: Duration) -> Step {
        self.attempts += 1
        // The age of a lock of another library is unknown.
        let rivals = blockers.filter { $0.heldFor ?? elapsed < self.timeout }
        guard blockers.isEmpty || !rivals.isEmpty else { return .held }
        guard self.attempts < Self.attemptLimit || elapsed < self.timeout else { return .undecided }
        let unit = min(max(roundTrip, .milliseconds(1 << min(self.attempts, Self.attemptLimit))), Self.longestUnit)
        let isFirst = rivals.allSatisfy { self.reference < $0.reference ?? "" }
        return .retry(after: isFirst ? unit...(unit * 1.5) : (unit * 3)...(unit * 5))
    }
}
