// SPDX-License-Identifier: Apache-2.0

/// A limit for how often something may happen.
///
/// ```swift
/// let limit = try RateLimit(30, per: .seconds(60), burst: 15)
/// ```
///
/// One permit becomes free every 2 s here. Up to ``capacity`` permits, 16 here, are kept while nobody uses them and can
/// be taken at once. In any stretch of time `t`, at most `capacity + t / interval` permits are taken.
///
/// The rule is the generic cell rate algorithm (GCRA). Its state is a single time for each name, the *arrival time*: when
/// all permits will be free again.
public struct RateLimit: Sendable, Hashable {
    /// The longest time in which all permits become free again.
    ///
    /// Within it, nanoseconds are exact in all stores.
    public static let maximumRecovery: Duration = .seconds(100 * 24 * 60 * 60)

    /// The number of permits that become free in each period.
    public let count: Int
    /// The period.
    public let period: Duration
    /// The number of permits that can be taken at once in addition to the first one.
    public let burst: Int
    /// The time in which one permit becomes free, in nanoseconds; rounded up, so that the rate is never exceeded.
    package let intervalNanoseconds: Int64

    /// Creates a limit.
    ///
    /// - Parameters:
    ///   - count: The number of permits that become free in each period, at least 1.
    ///   - period: The period, at least 1 ns for each permit, and at most 292 years.
    ///   - burst: The number of permits that can be taken at once in addition to the first one. With 0, permits are
    ///     taken one by one, at least an ``interval`` apart.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` if a number is out of range, or if it takes
    ///   longer than ``maximumRecovery`` until all permits are free again.
    public init(_ count: Int, per period: Duration, burst: Int) throws(LockError) {
        guard count >= 1, burst >= 0, burst < Int.max else {
            throw LockError(.invalidArgument, "a rate limit needs a count of 1 or more and a burst of 0 or more")
        }
        let nanoseconds = period.nanoseconds
        // Longer periods are clamped to the largest number.
        guard nanoseconds >= count, nanoseconds < .max else {
            throw LockError(
                .invalidArgument,
                "the period of a rate limit must be at least 1 ns for each permit, and at most 292 years"
            )
        }
        let interval = (nanoseconds - 1) / Int64(count) + 1
        let (recovery, overflow) = interval.multipliedReportingOverflow(by: Int64(burst) + 1)
        guard !overflow, recovery <= Self.maximumRecovery.nanoseconds else {
            throw LockError(
                .invalidArgument,
                "it would take longer than 100 days until all permits are free again; use a smaller burst or period"
            )
        }
        self.count = count
        self.period = period
        self.burst = burst
        self.intervalNanoseconds = interval
    }

    /// The time in which one permit becomes free.
    public var interval: Duration { .nanoseconds(self.intervalNanoseconds) }

    /// The number of permits that can be taken at once: the burst and one more.
    public var capacity: Int { self.burst + 1 }

    /// The time in which all permits become free, in nanoseconds.
    package var recoveryNanoseconds: Int64 { self.intervalNanoseconds * Int64(self.capacity) }

    // MARK: - The rule

    /// Takes permits, if enough are free.
    ///
    /// A refused request changes nothing, so a client that asks too often is not delayed by it. No argument causes an
    /// overflow.
    ///
    /// - Parameters:
    ///   - permits: The number of permits, 0 to ``capacity``. With 0, the request is allowed and changes nothing. Any
    ///     other number is refused.
    ///   - now: The current time.
    ///   - arrival: The arrival time of the name, or `nil` if all permits are free. If it is later than the limit
    ///     permits, because the clock was set back or another limit was used before, no permit is free.
    /// - Returns: The new arrival time, `nil` if all permits are free, and the decision.
    public func take(
        _ permits: Int,
        at now: Timestamp,
        arrival: Timestamp?
    ) -> (arrival: Timestamp?, decision: RateLimitDecision) {
        let ahead = arrival.map { now.duration(to: $0).nanoseconds } ?? 0
        let used = min(max(0, ahead), self.recoveryNanoseconds)
        // At most twice the recovery time, which is far from an overflow.
        let wanted = self.accepts(permits) ? used + Int64(permits) * self.intervalNanoseconds : .max
        let isAllowed = wanted <= self.recoveryNanoseconds
        let rest = isAllowed ? wanted : used
        return (
            arrival: rest == 0 ? nil : now.advanced(by: .nanoseconds(rest)),
            decision: self.decision(on: permits, isAllowed: isAllowed, used: rest)
        )
    }

    /// Describes the decision on a request.
    ///
    /// - Parameters:
    ///   - permits: The number of permits of the request.
    ///   - isAllowed: Whether they were taken.
    ///   - used: The time until all permits are free, after the request, in nanoseconds.
    /// - Returns: The decision.
    package func decision(on permits: Int, isAllowed: Bool, used: Int64) -> RateLimitDecision {
        let used = min(max(0, used), self.recoveryNanoseconds)
        let free = self.recoveryNanoseconds - used
        var retryAfter: Duration?
        if !isAllowed, self.accepts(permits) {
            retryAfter = .nanoseconds(max(0, Int64(permits) * self.intervalNanoseconds - free))
        }
        return RateLimitDecision(
            isAllowed: isAllowed,
            limit: self.capacity,
            remaining: Int(free / self.intervalNanoseconds),
            retryAfter: retryAfter,
            resetAfter: .nanoseconds(used)
        )
    }

    private func accepts(_ permits: Int) -> Bool { permits >= 0 && permits <= self.capacity }

    /// Checks a number of permits, before anything is sent.
    ///
    /// - Parameter permits: The number of permits.
    /// - Throws: ``LockError`` with code ``LockError/Code/invalidArgument`` unless it is 0 to ``capacity``.
    public func check(_ permits: Int) throws(LockError) {
        guard self.accepts(permits) else {
            throw LockError(
                .invalidArgument,
                "0 to \(self.capacity) permits can be taken at once under this rate limit, not \(permits)"
            )
        }
    }
}

/// The decision on a request for permits of a ``RateLimit``.
///
/// Its values are those of the HTTP headers for rate limits.
public struct RateLimitDecision: Sendable, Hashable {
    /// Whether the permits were taken.
    public let isAllowed: Bool
    /// The number of permits that can be taken at once when all are free.
    public let limit: Int
    /// The number of permits that are free after the request.
    public let remaining: Int
    /// The time after which the refused request can succeed, if nobody else takes permits.
    ///
    /// `nil` if the request was allowed, or if it asked for more permits than there are.
    public let retryAfter: Duration?
    /// The time after which all permits are free, if nobody takes any.
    public let resetAfter: Duration

    /// Creates a decision.
    ///
    /// - Parameters:
    ///   - isAllowed: Whether the permits were taken.
    ///   - limit: The number of permits that can be taken at once when all are free.
    ///   - remaining: The number of permits that are free after the request.
    ///   - retryAfter: The time after which the refused request can succeed.
    ///   - resetAfter: The time after which all permits are free.
    public init(isAllowed: Bool, limit: Int, remaining: Int, retryAfter: Duration?, resetAfter: Duration) {
        self.isAllowed = isAllowed
        self.limit = limit
        self.remaining = remaining
        self.retryAfter = retryAfter
        self.resetAfter = resetAfter
    }
}
