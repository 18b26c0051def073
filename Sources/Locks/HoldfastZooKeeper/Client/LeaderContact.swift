// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// A lower bound for the time at which the ensemble's leader last restarted the timeout of a session.
///
/// The type is a pure value without side effects. Only the leader ends sessions. If a client is connected to another
/// server, the leader hears of it when that server answers a ping, twice per tick, and not when it forwards requests.
/// The reply to a request therefore proves that the session is alive, but not that its timeout has restarted. The reply
/// to a later request proves it, if that was sent after the next ping must have been answered, because the server
/// forwards both in order. The start of a session and its move to another connection involve the leader directly.
///
/// A leader that is cut off goes on answering for `syncLimit` ticks, while the others may have elected a new one, which
/// starts all timeouts anew. Only a write needs a majority, so the bound is never later than the last committed write.
struct LeaderContact: Sendable {
    typealias Instant = ContinuousClock.Instant

    /// The parts of the session timeout that are reserved: for late pings, for pauses between requests, and in total.
    private static let (slack, pause, reserve) = (0.05, 0.04, 0.15)

    /// The time after a reply within which the server has answered a ping of the leader.
    private let pinged: Duration
    /// The maximum time between requests to the leader.
    let pause: Duration
    /// The minimum time between two entries of ``samples``.
    private let spacing: Duration
    /// When the last request that got a reply was sent.
    private(set) var latest: Instant?
    /// The server that answers as the leader restarted the timeout at this time or later.
    private(set) var since: Instant?
    /// When the last write was sent that a majority has committed.
    private(set) var lastWrite: Instant?
    /// Requests with a reply that are not yet known to have restarted the timeout.
    private var samples: [(sent: Instant, answered: Instant)] = []

    /// Creates the value for a new session.
    ///
    /// - Parameters:
    ///   - session: The session timeout.
    ///   - tick: An upper bound for the tick of the servers.
    init(session: Duration, tick: Duration) {
        self.pinged = tick / 2 + session * Self.slack
        self.pause = session * Self.pause
        self.spacing = self.pause / 4
    }

    /// The lower bound: no leader ends the session earlier than its timeout after this time.
    var bound: Instant? { self.since.flatMap { since in self.lastWrite.map { min(since, $0) } } }

    /// Returns how long a holder can rely on a session after a request that the leader has answered.
    static func sessionLease(session: Duration, tick: Duration) -> Duration {
        session - tick / 2 - session * Self.reserve
    }

    /// The minimum session timeout in ticks; with fewer, the leader hears of a session too seldom.
    static let fewestTicks = 3

    /// Records the first connection of a session, which was requested at this time or later.
    mutating func began(at start: Instant) { self.since = max(self.since ?? start, start) }

    /// Records a new connection of the session.
    ///
    /// All requests that got a reply were sent before, so the time of the last one is a lower bound.
    mutating func moved() {
        if let latest { self.began(at: latest) }
        self.samples = []
    }

    /// Records that a majority has committed a write.
    mutating func committed(sentAt sent: Instant) { self.lastWrite = max(self.lastWrite ?? sent, sent) }

    /// Records the reply to a request that went to the leader.
    mutating func answered(sentAt sent: Instant, at now: Instant) {
        self.latest = max(self.latest ?? sent, sent)
        let known = self.samples.prefix { $0.answered.advanced(by: self.pinged) <= sent }
        if let last = known.last {
            self.began(at: last.sent)
            self.samples.removeFirst(known.count)
        }
        // Samples that are close together would add no information.
        if let last = self.samples.last, last.sent.advanced(by: self.spacing) > sent { return }
        self.samples.append((sent, now))
    }
}
