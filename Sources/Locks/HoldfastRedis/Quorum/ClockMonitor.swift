// SPDX-License-Identifier: Apache-2.0

import HoldfastCore

/// Compares the clocks of several servers with the monotonic clock of this machine, and so with each other.
///
/// The type is a pure value without side effects. Leases expire by the clock of each server. A clock that jumps ahead
/// ends them early on its server, but the majority still holds the lock if this happens to one server at a time.
package struct ClockMonitor: Sendable {
    package typealias Instant = ContinuousClock.Instant

    /// The limit for differences between clocks and for jumps: a hundredth of a usual lease.
    package static let tolerance: Duration = .milliseconds(300)

    private struct Reading: Sendable {
        let offset: Duration
        let roundTrip: Duration
    }

    /// An event to report.
    package struct Alarm: Sendable, Hashable {
        /// The number of the server.
        package let node: Int
        /// How far the clock jumped since the last reading, or how far it is from the others.
        package let by: Duration
        /// Whether the clock jumped.
        package let isJump: Bool
    }

    private let origin: Instant
    private var readings: [Reading?]
    private var isApart: [Bool]
    /// The recent duration of requests, dominated by slow ones.
    private var latency: Duration = .zero

    /// Creates a monitor without readings.
    package init(nodes: Int, origin: Instant = .now) {
        self.origin = origin
        self.readings = Array(repeating: nil, count: nodes)
        self.isApart = Array(repeating: false, count: nodes)
    }

    /// Records a reading of a server's clock.
    ///
    /// - Parameters:
    ///   - server: The time of the server, since 1970.
    ///   - node: The number of the server.
    ///   - sent: When the command was sent.
    ///   - received: When the reply arrived.
    /// - Returns: An event to report, if there is a new one.
    package mutating func read(_ server: Duration, of node: Int, sent: Instant, received: Instant) -> Alarm? {
        let roundTrip = sent.duration(to: received)
        let offset = server - self.origin.duration(to: sent) - roundTrip / 2
        let before = self.readings[node]
        self.readings[node] = Reading(offset: offset, roundTrip: roundTrip)
        if let before {
            let jump = offset - before.offset
            if Self.magnitude(jump) > Self.tolerance + roundTrip + before.roundTrip {
                self.isApart[node] = true
                return Alarm(node: node, by: jump, isJump: true)
            }
        }
        guard let distance = self.lead(of: node) else { return nil }
        let wasApart = self.isApart[node]
        self.isApart[node] = Self.magnitude(distance) > Self.tolerance + roundTrip
        return self.isApart[node] && !wasApart ? Alarm(node: node, by: distance, isJump: false) : nil
    }

    /// Returns how far a server's clock is ahead of the others as of the last readings; `nil` if unknown.
    package func lead(of node: Int) -> Duration? { Self.lead(of: node, among: self.readings.map { $0?.offset }) }

    /// Returns how far one of several offsets is above the median of the others; `nil` if unknown.
    static func lead(of node: Int, among offsets: [Duration?]) -> Duration? {
        let others = offsets.enumerated().compactMap { $0.offset == node ? nil : $0.element }.sorted()
        guard let own = offsets[node], !others.isEmpty else { return nil }
        return own - others[others.count / 2]
    }

    /// The largest known difference between two servers' clocks.
    package var skew: Duration {
        let offsets = self.readings.compactMap { $0?.offset }
        return (offsets.max() ?? .zero) - (offsets.min() ?? .zero)
    }

    /// Records how long a request took.
    package mutating func took(_ time: Duration) { self.latency = max(time, self.latency - self.latency / 64) }

    /// Returns an estimate of the lowest token that all servers can issue now.
    ///
    /// If all servers use it, they give the same token and need no second round to agree on one, unless the last token
    /// of the lock was higher. The estimate is the time of the latest clock in µs since 1970, or 0 while no clock is
    /// known. A wrong estimate costs a round trip, but never breaks a guarantee.
    ///
    /// - Parameters:
    ///   - now: The current time.
    ///   - limit: How far a clock may be ahead of the others to be considered; `nil` for no limit.
    /// - Returns: The token.
    package func minimumToken(at now: Instant, within limit: Duration? = nil) -> Int64 {
        var latest: Duration?
        for (node, reading) in self.readings.enumerated() {
            guard let reading else { continue }
            if let limit, let lead = self.lead(of: node), lead > limit { continue }
            latest = max(latest ?? reading.offset, reading.offset)
        }
        guard let latest else { return 0 }
        // The clocks advance while the request is on its way.
        let guess = latest + self.origin.duration(to: now) + min(self.latency * 2, Self.tolerance) + .milliseconds(1)
        return max(0, guess.nanoseconds / 1000)
    }

    private static func magnitude(_ duration: Duration) -> Duration { duration < .zero ? .zero - duration : duration }
}
