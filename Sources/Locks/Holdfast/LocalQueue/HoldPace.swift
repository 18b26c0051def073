// SPDX-License-Identifier: Apache-2.0

/// Whether the recent holds of a lock were so brief that a wait in the store before each would cost more than they do.
///
/// The type is a pure value without side effects. Without it, a backlog would halve the rate at which it is worked off.
struct HoldPace: Sendable {
    private static let briefHold: Duration = .milliseconds(10)

    /// By how much the recent holds together have stayed below ``briefHold``.
    private var lead = Duration.zero

    /// Whether there were at least ``WaitLane/window`` holds, which were brief on average.
    var isBrisk: Bool { self.lead > Self.briefHold * WaitLane.window }

    mutating func record(hold: Duration) {
        let longestLead = Self.briefHold * WaitLane.window + WaitLane.quietTime
        self.lead = min(max(.zero, self.lead + Self.briefHold - hold), longestLead)
    }
}
