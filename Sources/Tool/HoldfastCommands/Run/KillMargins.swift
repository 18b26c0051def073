// SPDX-License-Identifier: Apache-2.0

import HoldfastConsole
package import HoldfastCore
import HoldfastSystem

/// The times at which a command gets TERM and KILL when its lock is lost.
///
/// The engine gives up a lease a *margin* before its deadline, and the command gets TERM. It gets KILL the *kill
/// margin* before the deadline. In between it can clean up.
package struct KillMargins: Sendable, Hashable {
    /// The kill margin that the user set; `nil` for the default fraction of the lease.
    private let fixed: Duration?
    /// The requested lease.
    private let lease: Duration
    /// The margins of the engine for this lease.
    package let policy: LeaseTimeline.Policy

    /// The default margin of the engine, as a fraction of the lease.
    private static let usualFraction = 0.1
    /// The default kill margin, as a fraction of the lease.
    private static let usualKillFraction = 0.03

    /// Calculates the margins.
    ///
    /// - Parameters:
    ///   - lease: The lease.
    ///   - killMargin: The kill margin, or `nil` for the default. The margin of the engine is at least twice as long.
    /// - Throws: ``CommandFailure`` if the kill margin is more than a quarter of the lease.
    package init(lease: Duration, killMargin: Duration?) throws {
        self.lease = lease
        self.fixed = killMargin
        guard let killMargin else {
            self.policy = LeaseTimeline.Policy(marginFraction: Self.usualFraction)
            return
        }
        guard killMargin * 4 <= lease else {
            let limit = DurationText.short(lease / 4)
            throw CommandFailure(
                ExitStatus.configuration,
                message: "--kill-margin must be at most a quarter of the lease (\(limit)); "
                    + "use a longer --lease (--at-most shortens the lease to its own length, or to 10s)"
            )
        }
        self.policy = LeaseTimeline.Policy(marginFraction: max(Self.usualFraction, 2 * (killMargin / lease)))
    }

    /// The kill margin of a lease.
    ///
    /// - Parameter lease: The granted lease; a store with sessions can grant less than was requested.
    /// - Returns: The time between KILL and the end of the lease.
    package func killMargin(of lease: Duration) -> Duration { self.fixed ?? lease * Self.usualKillFraction }

    /// The time between TERM and KILL for the requested lease.
    package var grace: Duration { self.lease * self.policy.marginFraction - self.killMargin(of: self.lease) }

    /// Checks that the store can grant the lease for which the kill margin was set.
    ///
    /// - Throws: ``CommandFailure`` if it grants a shorter lease.
    package func check(_ capabilities: StoreCapabilities) throws {
        guard self.fixed != nil, let longest = capabilities.sessionLease, longest < self.lease else { return }
        throw CommandFailure(
            ExitStatus.configuration,
            message:
                "the \(capabilities.name) store limits leases to its session of \(DurationText.short(longest)); to use "
                + "--kill-margin, shorten --lease to that, or set a longer session=DURATION in the URL of the store"
        )
    }
}
