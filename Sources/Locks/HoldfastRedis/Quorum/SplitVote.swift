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
        /// Give up, because another request holds the lock, or will try again and find it free.
        case held
        /// Give up with an error, because the votes stay split.
        case undecided
    }

    /// The number of attempts after which the request gives up undecided.
    private static let attemptLimit = 10
    /// The longest unit of the pauses.
    private static let longestUnit: Duration = .milliseconds(250)

    private let reference: String
    private let timeout: Duration
    private var attempts = 0
    /// The longest time that a vote took.
    ///
    /// A rival needs about as long to undo its attempt. The last vote alone can be much shorter, because it leaves out
    /// the servers that are still undoing the previous one.
    private var longestVote: Duration = .zero
    /// The tokens of the grants that blocked earlier attempts; each attempt of a rival has a new one.
    private var seen: Set<FencingToken?> = []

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
    /// - Returns: The next step.
    package mutating func next(against blockers: [Holder], roundTrip: Duration) -> Step {
        self.attempts += 1
        self.longestVote = max(self.longestVote, roundTrip)
        let rivals = blockers.filter { $0.heldFor ?? .zero < self.timeout && !self.seen.contains($0.fencingToken) }
        self.seen.formUnion(blockers.map(\.fencingToken))
        guard blockers.isEmpty || !rivals.isEmpty else { return .held }
        guard self.attempts < Self.attemptLimit else { return .undecided }
        let unit = min(max(self.longestVote, .milliseconds(1 << self.attempts)), Self.longestUnit)
        let isFirst = rivals.allSatisfy { self.reference < $0.reference ?? "" }
        return .retry(after: isFirst ? unit...(unit * 1.5) : (unit * 3)...(unit * 5))
    }
}
