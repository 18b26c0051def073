// SPDX-License-Identifier: Apache-2.0

/// How long callers have waited in vain since a loader of the cache last returned.
///
/// Tells a source that hangs from a few impatient clients, however short the callers' own timeouts are.
struct SourceSilence: Sendable {
    /// The wait from which callers that leave count as failures.
    static let limit = Duration.seconds(1)

    private var total = Duration.zero
    private var countedUntil = Int64.min

    var hasReachedLimit: Bool { self.total >= Self.limit }

    /// Adds the part of a wait that lies after all earlier ones.
    mutating func addWait(from start: Int64, to end: Int64) {
        guard end > self.countedUntil else { return }
        self.total += .nanoseconds(end - max(start, self.countedUntil))
        self.countedUntil = end
    }

    /// Starts again, because a loader has returned.
    mutating func end(at now: Int64) {
        self.total = .zero
        self.countedUntil = now
    }
}
