// SPDX-License-Identifier: Apache-2.0

/// How long a server of a list may take to accept a connection and a login.
///
/// In the first round, the servers share the timeout, so that a silent one leaves time for the others. After all have
/// failed, each gets the whole timeout, because the network may just be slow.
package struct LoginLimit: Sendable {
    private let timeout: Duration
    private let servers: Int
    /// The number of attempts since the last login.
    private var attempts = 0

    package init(timeout: Duration, servers: Int) {
        self.timeout = timeout
        self.servers = servers
    }

    /// Returns the limit of the next attempt.
    package mutating func next() -> Duration {
        self.attempts += 1
        return self.attempts <= self.servers ? self.timeout / self.servers : self.timeout
    }

    /// Records a login.
    package mutating func reset() { self.attempts = 0 }
}
