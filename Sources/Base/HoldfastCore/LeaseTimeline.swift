// SPDX-License-Identifier: Apache-2.0

/// The timeline of one lease as its holder sees it.
///
/// The type is a pure value; the time is a parameter. The deadline is counted from the time at which the successful
/// request was *sent*, minus a drift allowance, so it is never later than the store's own deadline. A renewal with an
/// unknown outcome changes nothing. Only a reply or the deadline ends the lease.
public struct LeaseTimeline: Sendable, Hashable {
    /// A point in time.
    @_documentation(visibility: internal)
    package typealias Instant = ContinuousClock.Instant

    /// The parts of a lease at which renewals are sent and work is stopped.
    public struct Policy: Sendable, Hashable {
        /// How long before the deadline the holder must stop its work, as a fraction of the lease.
        public var marginFraction: Double
        /// When a renewal is sent after the previous one, as a fraction of the lease.
        public var renewalFraction: Double

        /// Creates a policy.
        ///
        /// - Parameters:
        ///   - marginFraction: How long before the deadline the holder must stop its work; above 0, at most 0.5.
        ///   - renewalFraction: When a renewal is sent after the previous one; above 0, below 1 minus the margin.
        public init(marginFraction: Double = 0.1, renewalFraction: Double = 1.0 / 3) {
            self.marginFraction = marginFraction
            self.renewalFraction = renewalFraction
        }
    }

    /// A lease and the durations that are derived from it.
    ///
    /// Computed once for all leases of the same length.
    package struct Spans: Sendable, Hashable {
        /// The lease.
        package let lease: Duration
        /// The safety margin as a negative duration.
        let stopOffset: Duration
        let cadence: Duration
        let validity: Duration
        /// `LeaseTimeline.renewalWindow` in nanoseconds, at least 1.
        let window: Int64

        /// Derives the durations.
        ///
        /// - Parameters:
        ///   - lease: The requested lease.
        ///   - policy: The fractions for renewals and the safety margin.
        package init(lease: Duration, policy: Policy) {
            self.lease = lease
            self.stopOffset = .zero - lease * policy.marginFraction
            self.cadence = lease * policy.renewalFraction
            self.validity = LeaseTimeline.validity(of: lease)
            self.window = max(1, (self.cadence / 8).nanoseconds)
        }
    }

    /// What the holder has to do now.
    @_documentation(visibility: internal)
    package enum Action: Sendable, Hashable {
        /// Nothing until the given instant.
        case wait(until: Instant)
        /// Send a renewal.
        case renew
        /// Stop the work, because the safety margin is reached.
        ///
        /// Returned only once.
        case stop
    }

    /// The lease, which each renewal restarts.
    @_documentation(visibility: internal)
    package var lease: Duration { self.spans.lease }
    /// The deadline until which the holder can rely on the lock.
    @_documentation(visibility: internal)
    package var validUntil: Instant { self.end.clockInstant }
    /// The time at which the holder must stop its work unless a renewal is confirmed before.
    @_documentation(visibility: internal)
    package var stopAt: Instant { self.stop.clockInstant }
    /// The time of the next renewal.
    @_documentation(visibility: internal)
    package var renewAt: Instant { self.renewal.clockInstant }
    /// Why the lease ended, or `nil` while it is valid.
    @_documentation(visibility: internal)
    package private(set) var loss: LossReason?
    /// The number of renewals with an unknown outcome since the last confirmed one.
    @_documentation(visibility: internal)
    package private(set) var doubts = 0

    /// How much earlier than ``renewAt`` a renewal can be sent, an eighth of the time between renewals.
    ///
    /// This allows many leases to be renewed together.
    @_documentation(visibility: internal)
    package var renewalWindow: Duration { self.cadence / 8 }

    /// ``validUntil`` in the engine's form.
    package private(set) var end: LeaseInstant
    /// ``stopAt`` in the engine's form.
    package var stop: LeaseInstant { self.end.advanced(by: self.spans.stopOffset) }
    private var renewal: LeaseInstant
    private let spans: Spans
    private var cadence: Duration { self.spans.cadence }
    private var isRenewing = false

    /// Starts a lease.
    ///
    /// - Parameters:
    ///   - lease: The requested lease.
    ///   - requestedAt: The time at which the successful request was sent.
    ///   - policy: The fractions for renewals and the safety margin.
    @_documentation(visibility: internal)
    package init(lease: Duration, requestedAt: Instant, policy: Policy = Policy()) {
        self.init(Spans(lease: lease, policy: policy), requestedAt: LeaseInstant(requestedAt))
    }

    /// Starts a lease with durations that were computed before.
    ///
    /// - Parameters:
    ///   - spans: The lease and the durations derived from it.
    ///   - requestedAt: The time at which the successful request was sent.
    package init(_ spans: Spans, requestedAt: LeaseInstant) {
        self.spans = spans
        self.end = requestedAt.advanced(by: spans.validity)
        self.renewal = requestedAt.advanced(by: spans.cadence)
    }

    /// Returns how long a holder can rely on a lease: the lease minus 1 % and 2 ms.
    ///
    /// The allowance covers clocks that run at different speeds and the resolution of timers. It is the one in the
    /// description of Redlock (redis.io, "Distributed Locks with Redis").
    @_documentation(visibility: internal)
    package static func validity(of lease: Duration) -> Duration {
        lease - lease / 100 - .milliseconds(2)
    }

    /// Returns whether the holder can rely on the lock at an instant.
    @_documentation(visibility: internal)
    package func isValid(at now: Instant) -> Bool { self.isValid(at: LeaseInstant(now)) }

    /// Returns whether the holder can rely on the lock at an instant.
    package func isValid(at now: LeaseInstant) -> Bool { self.loss == nil && now < self.end }

    /// Returns when the lease needs attention next.
    ///
    /// Renewals are moved forward to a time grid. Its width is the time by which a renewal can be early. Leases of the
    /// same length are therefore renewed in a few batches, however many there are.
    ///
    /// - Parameter origin: The start of the grid, which is the same for all leases of a service.
    /// - Returns: The time of the next renewal or of the safety margin.
    package func nextCheck(gridFrom origin: LeaseInstant) -> LeaseInstant {
        let offset = origin.duration(to: self.renewal).nanoseconds
        return min(origin.advanced(by: .nanoseconds(offset - offset % self.spans.window)), self.stop)
    }

    /// Returns what to do now, and records that a renewal is being sent or that the lease is lost.
    ///
    /// - Parameter now: The current time.
    /// - Returns: What to do.
    @_documentation(visibility: internal)
    package mutating func action(at now: Instant) -> Action {
        guard self.loss == nil else { return .wait(until: now.advanced(by: self.lease)) }
        if now >= self.stopAt {
            self.loss = .deadline
            return .stop
        }
        if !self.isRenewing, now >= self.renewAt.advanced(by: .zero - self.renewalWindow) {
            self.isRenewing = true
            return .renew
        }
        return .wait(until: self.isRenewing ? self.stopAt : min(self.renewAt, self.stopAt))
    }

    /// Handles the reply to a renewal.
    ///
    /// A reply that arrives after the lease was lost changes nothing.
    ///
    /// - Parameters:
    ///   - reply: The reply.
    ///   - sentAt: The time at which the renewal was sent.
    ///   - now: The current time.
    @_documentation(visibility: internal)
    package mutating func renewalEnded(_ reply: RenewReply, sentAt: Instant, at now: Instant) {
        guard self.loss == nil else { return }
        self.isRenewing = false
        if now >= self.validUntil {
            // The reply is too late, even if the renewal succeeded: the holder may already have been told that the lock
            // is lost.
            self.loss = .deadline
            return
        }
        switch reply {
        case .renewed:
            self.doubts = 0
            let renewed = LeaseTimeline(self.spans, requestedAt: LeaseInstant(sentAt))
            self.end = max(self.end, renewed.end)
            self.renewal = max(self.renewal, renewed.renewal)
        case .unknown:
            // Shorter and shorter pauses would overload the store, and longer and longer ones would miss the deadline.
            // A quarter of the normal interval allows several attempts before the margin.
            self.doubts += 1
            self.renewal = LeaseInstant(now).advanced(by: self.cadence / 4)
        case .lost(let reason):
            self.loss = reason
        }
    }

    /// Ends the lease after a notification from the store.
    ///
    /// - Parameter reason: The reason.
    @_documentation(visibility: internal)
    package mutating func end(_ reason: LossReason) {
        if self.loss == nil { self.loss = reason }
    }
}
