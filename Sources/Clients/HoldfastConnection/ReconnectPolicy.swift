// SPDX-License-Identifier: Apache-2.0

package import HoldfastCore

/// Which server a connection tries next, how long its login may take, and how long to back off after a failure.
///
/// The servers are tried in turn, in a random order. In the first round they share the timeout, so that a silent one
/// leaves time for the others. After all have failed, each gets the whole timeout, because the network may just be slow.
///
/// Servers that a cluster has announced may be out of reach, so a round has only two of them, after the listed ones.
package struct ReconnectPolicy: Sendable {
    private let order: [Int]
    private let timeout: Duration
    private var pauses: RetrySchedule
    private var attemptsSinceLogin = 0
    /// The position of the next attempt in its round.
    private var position = 0
    private var announcedAttempts = 0
    /// The number of announced servers, whose indexes follow those of the listed ones.
    package var announced = 0 { didSet { self.announcedAttempts = 0 } }
    /// The number of attempts so far.
    package private(set) var attempts = 0

    package init(servers: Int, timeout: Duration, pauses: RetrySchedule) {
        self.order = (0..<servers).shuffled()
        self.timeout = timeout
        self.pauses = pauses
    }

    /// The number of attempts in a round.
    package var roundLength: Int { self.order.count + min(self.announced, 2) }

    /// Returns the index of the next server, and the time for connecting and logging in.
    package mutating func nextAttempt() -> (server: Int, limit: Duration) {
        if self.position >= self.roundLength { self.position = 0 }
        let isListed = self.position < self.order.count
        let server = isListed ? self.order[self.position] : self.order.count + self.announcedAttempts % self.announced
        if !isListed { self.announcedAttempts += 1 }
        self.position += 1
        self.attempts += 1
        self.attemptsSinceLogin += 1
        return (server, self.attemptsSinceLogin <= self.roundLength ? self.timeout / self.roundLength : self.timeout)
    }

    /// Returns the next pause, which grows until a login succeeds.
    package mutating func nextPause() -> Duration {
        var generator = SystemRandomNumberGenerator()
        return self.pauses.next(using: &generator)
    }

    /// Records a login.
    package mutating func reset() {
        self.attemptsSinceLogin = 0
        self.pauses.reset()
    }
}
