// SPDX-License-Identifier: Apache-2.0

/// The arrival times of all names that have a ``RateLimit``, for one process.
///
/// Names whose permits are all free again are removed from time to time, so the table grows with the number of names in
/// use and not with that of all names.
package struct RateLimitTable: Sendable {
    /// The number of names below which nothing is removed.
    private static let smallestSweep = 1024

    private var arrivals: [Resource: Timestamp] = [:]
    /// The number of names at which the next removal runs.
    ///
    /// It is twice the number that the last one left, so that removals cost little for each new name.
    private var nextSweep = Self.smallestSweep

    /// Creates an empty table.
    package init() {}

    /// The number of names in the table.
    package var count: Int { self.arrivals.count }

    /// Takes permits, if enough are free.
    ///
    /// - Parameters:
    ///   - permits: The number of permits.
    ///   - resource: The name.
    ///   - limit: The limit.
    ///   - now: The current time.
    /// - Returns: The decision.
    package mutating func take(
        _ permits: Int,
        of resource: Resource,
        within limit: RateLimit,
        at now: Timestamp
    ) -> RateLimitDecision {
        let (arrival, decision) = limit.take(permits, at: now, arrival: self.arrivals[resource])
        self.arrivals[resource] = arrival
        if self.arrivals.count >= self.nextSweep {
            self.arrivals = self.arrivals.filter { $0.value > now }
            self.nextSweep = max(Self.smallestSweep, 2 * self.arrivals.count)
        }
        return decision
    }
}
